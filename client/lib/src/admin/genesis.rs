//! Derives the initial trust policy from a ledger's genesis: whose signatures make a checkpoint
//! valid.

use proofline_proto::v1;
use proofline_verifier::{
    KeyError, KeyName, Policy, PolicyLineError, SignatureType, Threshold, VerifierKey,
};
use thiserror::Error;

/// An error deriving a policy from keys.
#[derive(Debug, Error)]
pub enum GenesisPolicyError {
    /// A key name is invalid, or a key is malformed or weak.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Names or keys conflict.
    #[error(transparent)]
    Line(#[from] PolicyLineError),
}

/// Returns the trust policy for a genesis: the log key, and a majority of its nodes.
pub fn policy_of(genesis: &v1::Genesis) -> Result<Policy, GenesisPolicyError> {
    policy_of_nodes(genesis, &genesis.nodes)
}

/// Like [`policy_of`], with a different set of nodes.
pub(crate) fn policy_of_nodes<'a>(
    genesis: &v1::Genesis,
    nodes: impl IntoIterator<Item = &'a v1::NodeKey>,
) -> Result<Policy, GenesisPolicyError> {
    let log = VerifierKey::new(
        KeyName::parse(&genesis.origin)?,
        SignatureType::Ed25519,
        &genesis.log_public_key,
    )?;
    let key = |node: &v1::NodeKey| {
        Ok(VerifierKey::new(
            KeyName::parse(&node.name)?,
            SignatureType::CosignatureV1,
            &node.public_key,
        )?)
    };
    let nodes = nodes
        .into_iter()
        .map(key)
        .collect::<Result<Vec<_>, GenesisPolicyError>>()?;
    let majority = Threshold::Of(nodes.len() / 2 + 1);
    Ok(Policy::for_cluster(log, nodes, majority)?)
}
