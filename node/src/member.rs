use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

/// The addresses of a cluster member, as stored in the replicated membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{name} ({peer_address})")]
pub struct Member {
    /// Name of the node, as in its certificate.
    pub name: String,
    /// `host:port` of its peer listener.
    pub peer_address: String,
    /// `host:port` of its client listener, given to clients that are redirected.
    pub client_address: String,
}

/// The members of this node's configuration. Their addresses replace those of the replicated
/// membership, which never change.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(Arc<BTreeMap<u64, Member>>);

impl AddressBook {
    /// Returns a member with its configured addresses, if the configuration lists it under this id
    /// and name.
    pub(crate) fn locate(&self, node_id: u64, member: &Member) -> Member {
        self.0
            .get(&node_id)
            .filter(|configured| configured.name == member.name)
            .unwrap_or(member)
            .clone()
    }
}

impl FromIterator<(u64, Member)> for AddressBook {
    fn from_iter<T: IntoIterator<Item = (u64, Member)>>(members: T) -> Self {
        Self(Arc::new(members.into_iter().collect()))
    }
}
