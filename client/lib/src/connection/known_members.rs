//! What a client has learned about a cluster's members and log servers, and the file in which it
//! keeps that.
//!
//! These are only addresses. Whoever answers at one still needs a server certificate under the
//! profile's roots, and no checkpoint is trusted because of them. Invariant: there is at least one
//! node, and every endpoint is valid.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use proofline_proto::v1;
use proofline_util::durable::{IfExists, write_file};
use serde::{Deserialize, Serialize};

use crate::connection::profile::{Endpoint, Profile};

/// Far more than a cluster has.
const VOTERS_MAX: usize = 32;
const SERVERS_MAX: usize = 1_024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownMembers {
    origin: String,
    /// The endpoints of the profile. An edit there discards everything that was learned.
    profile: Vec<String>,
    /// In the order in which they are tried.
    nodes: Vec<String>,
    /// The voters' own addresses, as last listed. Empty while nothing is learned.
    voters: BTreeSet<String>,
    /// The endpoints of the profile that were never listed as voters, such as a machine that is
    /// kept for a restore.
    spares: BTreeSet<String>,
    /// The spares are among the nodes again, until the next list says which of them stay.
    #[serde(default)]
    is_trying_spares: bool,
    servers: BTreeSet<(u32, String)>,
}

/// One node's response, as endpoints.
#[derive(Clone, Debug)]
pub(crate) struct MemberList {
    from: String,
    version: u64,
    voters: BTreeSet<String>,
    servers: BTreeSet<(u32, String)>,
}

impl MemberList {
    /// Returns `None` for a list that cannot be used. Members have the scheme of the endpoint that
    /// lists them.
    pub(crate) fn parse(from: &str, response: &v1::ListMembersResponse) -> Option<Self> {
        let scheme = from.split_once("://")?.0;
        let endpoint = |address: &str| {
            Endpoint::parse(&format!("{scheme}://{address}"))
                .ok()
                .map(|endpoint| endpoint.to_string())
        };
        let voters: BTreeSet<_> = response
            .voters
            .iter()
            .map(|voter| endpoint(&voter.client_address))
            .collect::<Option<_>>()?;
        let servers = response
            .log_servers
            .iter()
            .take(SERVERS_MAX)
            .filter_map(|server| Some((server.log, endpoint(&server.client_address)?)))
            .collect();
        (1..=VOTERS_MAX).contains(&voters.len()).then(|| Self {
            from: from.to_owned(),
            version: response.version,
            voters,
            servers,
        })
    }

    pub(crate) fn is_from(&self, endpoint: &str) -> bool {
        self.from == endpoint
    }

    /// Returns how many of the lists name the same voters.
    pub(crate) fn largest_agreement(lists: &[Self]) -> usize {
        lists
            .iter()
            .map(|one| {
                lists
                    .iter()
                    .filter(|other| other.voters == one.voters)
                    .count()
            })
            .max()
            .unwrap_or(0)
    }
}

fn names(profile: &Profile) -> Vec<String> {
    profile.endpoints.iter().map(ToString::to_string).collect()
}

impl KnownMembers {
    /// What the profile alone says.
    pub(crate) fn from_profile(profile: &Profile) -> Self {
        let voters = BTreeSet::new();
        let spares = names(profile).into_iter().collect();
        let servers = BTreeSet::new();
        Self {
            origin: profile.origin.clone(),
            profile: names(profile),
            nodes: names(profile),
            voters,
            spares,
            is_trying_spares: false,
            servers,
        }
    }

    pub(crate) fn beside(profile: &Profile) -> PathBuf {
        profile.path.with_extension("members")
    }

    /// Returns `None` if the file is missing or damaged, or belongs to other endpoints: the nodes
    /// then list the members again.
    pub(crate) fn read(file: &Path, profile: &Profile) -> Option<Self> {
        let kept: Self = serde_json::from_slice(&fs::read(file).ok()?).ok()?;
        (kept.is_of(profile) && !kept.nodes.is_empty() && kept.nodes().len() == kept.nodes.len())
            .then_some(kept)
    }

    pub(crate) fn write(&self, file: &Path) {
        let written = serde_json::to_vec_pretty(self)
            .map_err(Into::into)
            .and_then(|text| write_file(file, &text, IfExists::Replaced));
        if let Err(error) = written {
            tracing::warn!(%error, file = %file.display(), "cannot keep the list of members: the next start knows only the profile's");
        }
    }

    pub(crate) fn is_of(&self, profile: &Profile) -> bool {
        self.origin == profile.origin && self.profile == names(profile)
    }

    pub(crate) fn nodes(&self) -> Vec<Endpoint> {
        self.nodes
            .iter()
            .filter_map(|node| Endpoint::parse(node).ok())
            .collect()
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = (u32, Endpoint)> {
        self.servers
            .iter()
            .filter_map(|(log, server)| Some((*log, Endpoint::parse(server).ok()?)))
    }

    /// Returns whether a list holds no news, so that the other nodes need not be asked.
    pub(crate) fn agrees_with(&self, list: &MemberList) -> bool {
        let is_same =
            list.voters == self.voters || list.voters == self.nodes.iter().cloned().collect();
        !self.reaches_directly(list)
            || (is_same && list.servers == self.servers && !self.is_trying_spares)
    }

    /// A client that knows no member by its own address goes through a proxy, and may have no route
    /// to the members.
    fn reaches_directly(&self, list: &MemberList) -> bool {
        !self.voters.is_empty() || self.nodes.iter().any(|node| list.voters.contains(node))
    }

    /// Adopts the voters that most nodes list, or else the newest. Another endpoint stays only if
    /// it gave that list: it is an alias.
    pub(crate) fn weigh(&self, lists: &[MemberList]) -> Self {
        let agreeing = |chosen: &MemberList| {
            lists
                .iter()
                .filter(|list| list.voters == chosen.voters)
                .collect::<Vec<_>>()
        };
        let best = lists
            .iter()
            .max_by_key(|list| (agreeing(list).len(), list.version));
        let Some(best) = best.filter(|best| self.reaches_directly(best)) else {
            return self.clone();
        };

        let agreeing = agreeing(best);
        let is_alias = |node: &String| {
            !self.voters.contains(node) && agreeing.iter().any(|list| list.from == *node)
        };
        let staying = self
            .nodes
            .iter()
            .filter(|node| best.voters.contains(*node) || is_alias(node));
        let nodes = staying
            .chain(
                best.voters
                    .iter()
                    .filter(|voter| !self.nodes.contains(voter)),
            )
            .cloned()
            .collect();

        let servers = agreeing
            .iter()
            .flat_map(|list| list.servers.iter().cloned())
            .collect();

        Self {
            nodes,
            voters: best.voters.clone(),
            spares: &self.spares - &best.voters,
            is_trying_spares: false,
            servers,
            ..self.clone()
        }
    }

    /// Adds the spare endpoints again, for when no member responds.
    pub(crate) fn with_spares(&self) -> Self {
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .chain(
                self.spares
                    .iter()
                    .filter(|spare| !self.nodes.contains(spare)),
            )
            .cloned()
            .collect();
        Self {
            is_trying_spares: self.is_trying_spares || nodes != self.nodes,
            nodes,
            ..self.clone()
        }
    }
}

impl Profile {
    /// Returns the profile with the members that its clients have learned, too. Use it with
    /// [`Self::only`].
    pub fn with_learned_members(&self) -> Self {
        let learned = KnownMembers::read(&KnownMembers::beside(self), self)
            .map(|known| known.nodes())
            .unwrap_or_default();
        let new = learned
            .into_iter()
            .filter(|node| !self.endpoints.contains(node));
        Self {
            endpoints: self.endpoints.iter().cloned().chain(new).collect(),
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(host: &str) -> String {
        format!("https://{host}:7443")
    }

    fn known(hosts: &[&str]) -> KnownMembers {
        let endpoints = hosts
            .iter()
            .map(|host| Endpoint::parse(&endpoint(host)).unwrap())
            .collect();
        KnownMembers::from_profile(&Profile {
            path: PathBuf::new(),
            origin: "ledger".to_owned(),
            endpoints,
            policy: PathBuf::new(),
            tls: None,
        })
    }

    fn list(from: &str, version: u64, voters: &[&str]) -> MemberList {
        let voters = voters
            .iter()
            .map(|host| v1::Member {
                client_address: format!("{host}:7443"),
                ..Default::default()
            })
            .collect();
        MemberList::parse(
            &endpoint(from),
            &v1::ListMembersResponse {
                voters,
                version,
                ..Default::default()
            },
        )
        .unwrap()
    }

    #[test]
    fn replacement_node_is_tried_last_old_dropped() {
        let learned = known(&["c", "b", "a"]).weigh(&[
            list("a", 9, &["a", "b", "d"]),
            list("c", 1, &["a", "b", "c"]),
        ]);
        assert_eq!(learned.nodes, ["b", "a", "d"].map(endpoint));
        assert!(learned.agrees_with(&list("d", 9, &["a", "b", "d"])));
        assert!(!learned.agrees_with(&list("d", 12, &["a", "e", "d"])));
    }

    #[test]
    fn fallback_tries_spares_not_former_members() {
        let first = known(&["a", "b", "spare"]).weigh(&[list("a", 1, &["a", "b"])]);
        let learned = first.weigh(&[list("a", 2, &["a", "c"])]);
        assert_eq!(learned.nodes, ["a", "c"].map(endpoint));
        assert_eq!(
            learned.with_spares().nodes,
            ["a", "c", "spare"].map(endpoint)
        );

        // Once the members answer again, the spare goes.
        let members = list("a", 2, &["a", "c"]);
        assert!(!learned.with_spares().agrees_with(&members));
        assert_eq!(learned.with_spares().weigh(&[members]), learned);
    }

    #[test]
    fn one_node_cannot_outvote_two() {
        let lists = [
            list("a", 99, &["a", "x", "y"]),
            list("b", 1, &["a", "b", "c"]),
            list("c", 1, &["a", "b", "c"]),
        ];
        assert_eq!(
            known(&["a", "b", "c"]).weigh(&lists).nodes,
            ["a", "b", "c"].map(endpoint)
        );
    }

    #[test]
    fn proxied_client_learns_nothing_keeps_alias() {
        let (proxied, members) = (known(&["proxy"]), list("proxy", 1, &["a", "b", "c"]));
        assert!(proxied.agrees_with(&members));
        assert_eq!(proxied.weigh(std::slice::from_ref(&members)), proxied);
        assert_eq!(
            known(&["proxy", "a"]).weigh(&[members]).nodes,
            ["proxy", "a", "b", "c"].map(endpoint)
        );
    }

    #[test]
    fn member_list_cannot_add_remote_plaintext() {
        let voters = vec![v1::Member {
            client_address: "elsewhere.example:7443".to_owned(),
            ..Default::default()
        }];
        assert!(
            MemberList::parse(
                "http://127.0.0.1:7443",
                &v1::ListMembersResponse {
                    voters,
                    ..Default::default()
                }
            )
            .is_none()
        );
    }
}
