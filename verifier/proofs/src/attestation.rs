//! What outsiders attest about time: that a checkpoint, and so every entry under it, existed.

use crate::checkpoint::Checkpoint;
use crate::policy::Policy;
use crate::registry::Registry;

/// Somebody outside the ledger whom the reader trusts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attester {
    /// A timestamp authority, by the subject of its certificate.
    Authority(String),
    /// A witness, by its name in the policy.
    Witness(String),
}

/// A verified statement that some entries existed at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attestation {
    /// Who says so.
    pub attester: Attester,
    /// It covers the entries from this index up to the size of the checkpoint.
    pub first_index: u64,
    /// A prefix of a checkpoint of the file.
    pub checkpoint: Checkpoint,
    /// The latest time at which it may have been made.
    pub unix_ns: u64,
    /// An authority's token over the text of the checkpoint; empty for a witness.
    pub token: Vec<u8>,
}

/// The attestations of a file.
#[derive(Clone, Debug, Default)]
pub struct Attestations {
    /// Those of attesters whom the reader trusts.
    pub trusted: Vec<Attestation>,
    /// The number of timestamps whose certificates lead to none of the reader's roots.
    pub untrusted_timestamps: u64,
}

/// Returns whether a cosigner of the policy is a node of the ledger itself: the policy lists it in
/// its group `nodes`, or a registry has its key.
pub fn is_own_node<'a>(
    name: &str,
    policy: &Policy,
    registries: impl IntoIterator<Item = &'a Registry>,
) -> bool {
    let is_listed = policy
        .group("nodes")
        .is_some_and(|(_, members)| members.iter().any(|member| member == name));
    let key = policy.witnesses().find(|(known, _)| *known == name);

    is_listed
        || key.is_some_and(|(_, cosigner)| {
            let mut registries = registries.into_iter();
            registries.any(|registry| registry.has_node_key(cosigner.key.public_key()))
        })
}
