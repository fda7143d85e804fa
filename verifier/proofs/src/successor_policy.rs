//! Updates a policy after a planned succession: its trusted witnesses have cosigned the entry that
//! names the successor log.

use proofline_proto::logs;
use proofline_proto::v1::entry_core::Body;

use crate::entry::LogEntry;
use crate::key::{KeyName, SignatureType, VerifierKey};
use crate::policy::{EndedLog, Policy};
use crate::tlog_proof::TlogProof;

impl Policy {
    /// Returns the policy for the successor of a log: the old log is pinned, witnesses and quorum
    /// stay.
    ///
    /// `None` unless the proof shows `LogEnded` as the last entry under a trusted checkpoint of a
    /// log that has not ended yet.
    pub fn follow(&self, proof: &TlogProof) -> Option<Self> {
        let last = self
            .verify_checkpoint(proof.checkpoint.as_bytes())
            .ok()
            .filter(|checkpoint| checkpoint.end.is_none())?;
        let exact = proof.entry.as_ref()?;
        last.verify_inclusion(exact, proof.index, &proof.path)
            .ok()?;

        let Body::LogEnded(next) = LogEntry::parse_known_at(exact, proof.index).ok()?.body else {
            return None;
        };

        // The log must end with this entry, and the successor's origin must follow from the key
        // that it names.
        if proof.index.0 + 1 != last.size.0
            || next.successor_origin != logs::successor(last.origin.as_str(), &next.log_public_key)
        {
            return None;
        }

        let key = VerifierKey::new(
            KeyName::parse(&next.successor_origin).ok()?,
            SignatureType::Ed25519,
            &next.log_public_key,
        )
        .ok()?;
        let ended = EndedLog::new(last.log_key.clone(), last.to_checkpoint())
            .ok()?
            .with_misdated(next.misdated);
        Some(self.clone().with_successor(ended, key))
    }
}
