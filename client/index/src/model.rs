//! What the writer and the readers of the file agree on.

use std::ops::{AddAssign, RangeInclusive};

use proofline_proto::v1::{Dimension, Severity};

/// The lengths of the periods that have totals, in hours.
pub(crate) const HOUR: u64 = 1;
pub(crate) const DAY: u64 = 24;

/// A stream of entries that the index follows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feed {
    /// The whole log, verified against a checkpoint.
    AllTenants,
    /// One tenant's entries, as a node reports them: a role for one tenant cannot read the others
    /// that a proof would need.
    Tenant(String),
}

impl Feed {
    pub(crate) fn new(tenant: &str) -> Self {
        if tenant == "*" {
            Self::AllTenants
        } else {
            Self::Tenant(tenant.to_owned())
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::AllTenants => "*",
            Self::Tenant(tenant) => tenant,
        }
    }
}

/// What a name in the index is the name of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum NameKind {
    /// A key of the log. Only these can be searched.
    Key(Dimension),
    /// One empty name, which has the totals of the whole tenant.
    Tenant,
    Issuer,
    Purpose,
    Operator,
    Outline,
    /// The digest of a rule set.
    RuleSet,
}

impl NameKind {
    pub(crate) fn code(self) -> i32 {
        match self {
            Self::Key(dimension) => dimension.into(),
            Self::Tenant => -1,
            Self::Issuer => -2,
            Self::Purpose => -3,
            Self::Operator => -4,
            Self::Outline => -5,
            Self::RuleSet => -6,
        }
    }
}

/// The names of one kind in one tenant. Their ids are one range, so a search or a scan never visits
/// another tenant's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope {
    pub(crate) id: u64,
    pub(crate) names: u64,
}

impl Scope {
    /// Returns the id of the scope that has a name.
    pub(crate) fn id_of(name: u64) -> u64 {
        name >> 40
    }

    pub(crate) fn ids(self) -> RangeInclusive<u64> {
        (self.id << 40) + 1..=(self.id << 40) + self.names
    }
}

/// What happened in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Calls, whatever their verdict. One that several sources report counts once.
    pub actions: u64,
    /// The actions that were denied.
    pub denied: u64,
    /// The actions that were held for an approval or a sign-in.
    pub held: u64,
    pub findings: u64,
    /// The incidents that were opened.
    pub incidents: u64,
    /// Of the most severe finding.
    pub severity: Severity,
    /// The newest entry that is counted.
    pub last_index: u64,
    pub last_unix_ns: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        *self = Self {
            actions: self.actions + other.actions,
            denied: self.denied + other.denied,
            held: self.held + other.held,
            findings: self.findings + other.findings,
            incidents: self.incidents + other.incidents,
            severity: self.severity.max(other.severity),
            last_index: self.last_index.max(other.last_index),
            last_unix_ns: self.last_unix_ns.max(other.last_unix_ns),
        };
    }
}

/// What an operator did with an approval request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Approved = 1,
    Denied = 2,
    Withdrawn = 3,
    /// By the person that the call is made for.
    Confirmed = 4,
}

/// Reads a column that holds a protobuf message.
pub(crate) fn decoded<M: prost::Message + Default>(
    row: &rusqlite::Row<'_>,
    column: usize,
) -> rusqlite::Result<M> {
    M::decode(row.get_ref(column)?.as_blob()?).map_err(|error| {
        rusqlite::Error::FromSqlConversionFailure(column, rusqlite::types::Type::Blob, error.into())
    })
}
