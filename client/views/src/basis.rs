//! What a value rests on: a proof, or the report of one node.

use anyhow::{Context as _, Result};
use proofline_proto::logs;

use crate::connection::Connection;

/// Why a value can be believed. A size is the index after the last entry that the value covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Basis {
    /// This process verified it against the trust policy.
    Verified { size: u64 },
    /// One node reported it, without a proof. Most responses do not state a size: see
    /// [`Connection::with_known_size`].
    Reported { node: String, size: Option<u64> },
}

/// A value and its basis.
#[derive(Clone, Debug, PartialEq, derive_more::Deref, derive_more::DerefMut)]
pub struct WithBasis<T> {
    #[deref]
    #[deref_mut]
    pub value: T,
    pub basis: Basis,
}

impl Basis {
    pub fn is_verified(&self) -> bool {
        matches!(self, Self::Verified { .. })
    }

    pub fn size(&self) -> Option<u64> {
        match self {
            Self::Verified { size } => Some(*size),
            Self::Reported { size, .. } => *size,
        }
    }

    /// Records that a reported value now includes the streamed entry `index`. A stream never
    /// extends what a proof covers.
    pub fn advance(&mut self, index: u64) {
        if let Self::Reported { size, .. } = self {
            *size = (*size).max(Some(index.saturating_add(1)));
        }
    }
}

impl<T> WithBasis<T> {
    /// Derives another value that rests on the same basis.
    pub fn map<U>(self, derive: impl FnOnce(T) -> U) -> WithBasis<U> {
        WithBasis {
            value: derive(self.value),
            basis: self.basis,
        }
    }
}

impl Connection {
    /// Returns the endpoint of the node that answered last.
    pub fn node(&self) -> &str {
        self.client.link().endpoint()
    }

    /// Marks a value as reported by the node that answered last.
    pub fn reported<T>(&self, value: T) -> WithBasis<T> {
        self.reported_at(None, value)
    }

    /// The same for a response that states its size.
    pub fn reported_at<T>(&self, size: Option<u64>, value: T) -> WithBasis<T> {
        WithBasis {
            value,
            basis: Basis::Reported {
                node: self.node().to_owned(),
                size,
            },
        }
    }

    /// Returns the size of the node's newest checkpoint, unverified.
    pub async fn published_size(&self) -> Result<u64> {
        let note = self.with_short_timeout().client.checkpoint().await?;
        logs::note_size(&note).context("the node's checkpoint cannot be read")
    }

    /// Runs a read, and gives its basis a size if it has none: a response covers at least the
    /// checkpoint that the node had before it.
    pub async fn with_known_size<T>(
        &self,
        read: impl Future<Output = Result<WithBasis<T>>>,
    ) -> Result<WithBasis<T>> {
        let before = self.published_size().await?;
        let first_node = self.node();
        let mut result = read.await?;

        if let Basis::Reported {
            node,
            size: size @ None,
        } = &mut result.basis
        {
            // After a failover, the other node may be behind.
            *size = Some(if node == first_node {
                before
            } else {
                self.published_size().await?.min(before)
            });
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_extends_a_report_but_never_a_proof() {
        let (mut reported, mut verified) = (
            Basis::Reported {
                node: "node-1".to_owned(),
                size: Some(5),
            },
            Basis::Verified { size: 5 },
        );
        for index in [8, 2] {
            reported.advance(index);
            verified.advance(index);
        }
        assert_eq!((reported.size(), verified.size()), (Some(9), Some(5)));
    }
}
