//! Builds lineage queries.

use std::str::FromStr;

use proofline_proto::v1::{self, Dimension, LineageDirection, TargetKind};

use crate::period::Period;

/// The part of the log that a query covers, and the purpose that the log records with it.
#[derive(Clone, Debug, Default)]
pub struct Window {
    pub from: Option<WindowBound>,
    /// Exclusive. The default is the present end of the log.
    pub to: Option<WindowBound>,
    pub purpose: String,
}

/// One end of a window: an entry index, or a commit time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowBound {
    Index(u64),
    UnixNs(u64),
}

impl FromStr for WindowBound {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bound = text
            .parse()
            .map(Self::Index)
            .ok()
            .or_else(|| crate::clock::parse_time(text).map(Self::UnixNs));
        bound.ok_or(
            "expected an entry index or a time, such as 2026-07-01T00:00:00Z, 2026-07-01, \
             yesterday or 24h",
        )
    }
}

impl From<Period> for Window {
    fn from(
        Period {
            from_unix_ns,
            to_unix_ns,
        }: Period,
    ) -> Self {
        Self {
            from: Some(WindowBound::UnixNs(from_unix_ns)),
            to: Some(WindowBound::UnixNs(to_unix_ns)),
            purpose: String::new(),
        }
    }
}

impl Window {
    /// The window as the period of a tenant's record.
    pub fn tenant_query(&self, tenant: &str) -> v1::TenantQuery {
        let query = self.entries_of(Vec::new());
        v1::TenantQuery {
            tenant_id: tenant.to_owned(),
            from_index: query.from_index,
            to_index: query.to_index,
            from_unix_ns: query.from_unix_ns,
            to_unix_ns: query.to_unix_ns,
            ..Default::default()
        }
    }

    /// The query that follows keys for at most `depth` steps.
    pub fn query(
        &self,
        starts: Vec<v1::Key>,
        direction: LineageDirection,
        depth: u32,
    ) -> v1::LineageQuestion {
        let split = |bound: Option<WindowBound>| match bound {
            None => (0, 0),
            Some(WindowBound::Index(index)) => (index, 0),
            Some(WindowBound::UnixNs(unix_ns)) => (0, unix_ns),
        };
        let (from_index, from_unix_ns) = split(self.from);
        let (to_index, to_unix_ns) = split(self.to);

        v1::LineageQuestion {
            starts,
            direction: direction.into(),
            depth,
            kinds: Vec::new(),
            from_index,
            to_index,
            from_unix_ns,
            to_unix_ns,
        }
    }

    /// The query for the entries of the keys themselves. Without keys, for every entry.
    pub fn entries_of(&self, keys: Vec<v1::Key>) -> v1::LineageQuestion {
        self.query(keys, LineageDirection::Unspecified, 0)
    }
}

/// Narrows an export that names no direction to its sessions and those below them. Both ways,
/// sessions lead to their siblings, and a credential that one hands on may have other users.
pub fn default_export_scope(query: &mut v1::LineageQuestion) {
    if query
        .starts
        .iter()
        .all(|start| start.dimension() == Dimension::Session)
    {
        query.set_direction(LineageDirection::Down);
        if query.kinds.is_empty() {
            use Dimension::{Resource, Server, Session, System, Tool};
            query.kinds = [Session, Resource, Tool, Server, System]
                .map(i32::from)
                .into();
        }
    }
}

/// Returns a key of a tenant. Collectors belong to no tenant's key space.
pub fn key(tenant: &str, dimension: Dimension, value: &str) -> v1::Key {
    let tenant = if dimension == Dimension::Collector {
        ""
    } else {
        tenant
    };
    v1::Key {
        dimension: dimension.into(),
        tenant_id: tenant.to_owned(),
        value: value.to_owned(),
    }
}

/// Returns the lineage key of a target. A tenant has none.
pub fn target_key(target: &v1::Target) -> Option<(Dimension, &str)> {
    match target.kind() {
        TargetKind::Session => Some((Dimension::Session, &target.id)),
        TargetKind::Agent => Some((Dimension::Agent, &target.id)),
        TargetKind::AgentInstance => Some((Dimension::Agent, target.id.split('/').next()?)),
        TargetKind::Credential => Some((Dimension::Credential, &target.id)),
        TargetKind::Server => Some((Dimension::Server, &target.id)),
        TargetKind::Person => Some((Dimension::Principal, &target.id)),
        TargetKind::Tenant | TargetKind::Unspecified => None,
    }
}

/// Returns the value of a person's key.
pub fn principal_key(principal: &v1::Principal) -> String {
    principal.key()
}
