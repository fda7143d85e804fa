//! The `.cose-receipt` format: the inclusion of one entry, attested by the log key alone.

use proofline_proto::logs;

use crate::check::{CheckName, Checklist, EvidenceKind, NotProven};
use crate::checkpoint::Checkpoint;
use crate::consistency::HeldCheckpoint;
use crate::coordinate::{EntryIndex, TreeSize};
use crate::cose_receipt::{CoseReceipt, CoseReceiptError};
use crate::entry::LogEntry;
use crate::evidence::{Checked, not_shown_by};
use crate::hash::LogHash;
use crate::key::KeyName;
use crate::policy::{Policy, Quorum};

/// An entry under a root that the log key signed.
#[derive(Clone, Debug)]
pub struct ProvenReceipt {
    /// The log.
    pub origin: KeyName,
    /// The signed root.
    pub root: LogHash,
    /// The entry.
    pub entry: LogEntry,
}

/// Checks a `.cose-receipt` file about the exact bytes of an entry.
///
/// If `held` gives a checkpoint at least as new as the receipt's tree, it authenticates the tree
/// size and adds its cosignatures.
pub fn check_cose_receipt(
    file: &[u8],
    entry: Option<&[u8]>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Checked<ProvenReceipt> {
    let mut names = vec![
        CheckName::Format,
        CheckName::LogInclusion,
        CheckName::LogSignature,
    ];
    names.extend(held.map(|_| CheckName::Consistency));
    names.push(CheckName::Entries);
    let mut checklist = Checklist::new(Some(EvidenceKind::CoseReceipt), &names);

    let (proven, authority) = run_checks(&mut checklist, file, entry, policy, held).unzip();

    let requires_quorum = policy.quorum() != &Quorum::NotAsked;
    checklist
        .not_proven
        .extend(match (authority, requires_quorum) {
            (Some(SizeAuthority::ByCheckpoint), true) => None,
            (Some(SizeAuthority::ByCheckpoint), false) => Some(NotProven::NoQuorumAsked),
            (Some(SizeAuthority::ByLogKey) | None, _) => Some(NotProven::TreeSizeAndQuorum),
        });
    checklist
        .not_proven
        .extend(held.is_none().then_some(NotProven::SingleView));
    (checklist, proven)
}

/// The source of trust in the tree size.
enum SizeAuthority {
    /// A trusted checkpoint that covers it.
    ByCheckpoint,
    /// Nothing but the log key's signature over a root.
    ByLogKey,
}

fn run_checks(
    checklist: &mut Checklist,
    file: &[u8],
    entry: Option<&[u8]>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<(ProvenReceipt, SizeAuthority)> {
    let parsed = CoseReceipt::parse(file)
        .and_then(|receipt| Ok((entry.ok_or(CoseReceiptError::NoEntry)?, receipt)));
    let describe = |(_, receipt): &(&[u8], CoseReceipt)| {
        format!(
            "COSE receipt of entry {}, {} bytes",
            receipt.subject,
            file.len()
        )
    };
    let (entry, receipt) = checklist.record(CheckName::Format, describe, parsed)?;

    // A receipt counts from the start of its log.
    let first = logs::first(logs::number(receipt.origin.as_str()));
    let index = EntryIndex(first + receipt.index.0.min(logs::SPAN - 1));
    let size = TreeSize(first + receipt.size.0.min(logs::SPAN - 1));

    // A receipt holds no root. The root is computed from the entry and the path, so a wrong entry
    // or path shows as a signature that does not verify.
    let root = checklist.record(
        CheckName::LogInclusion,
        |root| format!("entry {index} of {size}, root {root}"),
        receipt.root_over(entry),
    )?;

    let tree = Checkpoint {
        origin: receipt.origin.clone(),
        size,
        root,
    };
    let key = receipt
        .verify_signature(&root, policy)
        .and_then(|key| policy.check_end(&tree).map(|()| key));
    checklist.record(
        CheckName::LogSignature,
        |key| format!("{} signed the root with key {}", key.name(), key.id()),
        key,
    )?;

    // The signature does not cover the size. Only a trusted checkpoint that covers this tree
    // vouches for it.
    let mut authority = SizeAuthority::ByLogKey;
    if let Some(held) = held {
        let consistent = held.verify_with_head(&tree, policy);
        let describe = |size: &_| format!("one log with the checkpoint of size {size}");
        if checklist.record(CheckName::Consistency, describe, consistent)? >= size {
            authority = SizeAuthority::ByCheckpoint;
        }
    }

    let parsed = checklist.record(
        CheckName::Entries,
        |entry| format!("canonical, and names index {}", entry.index),
        LogEntry::parse_at(entry, index),
    )?;

    checklist.not_proven.extend(not_shown_by(&parsed));
    let proven = ProvenReceipt {
        origin: tree.origin,
        root,
        entry: parsed,
    };
    Some((proven, authority))
}
