//! The result of a reconciliation, as documents and in words.

use std::{cmp::Reverse, collections::BTreeMap, fmt};

use proofline_verifier::model::targets::{self as model, AccessClass, ReconciledAccess, Source};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use crate::{
    describe,
    json::{Decimal, nonzero},
    lineage::{Completeness, QueryResult},
};

/// What the targets' own logs say.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct TargetReport {
    /// An access is not seen until its source has delivered it.
    pub sources: Vec<TargetSource>,
    pub accesses: Vec<TargetAccess>,
    /// Only for an incident. No containment ends these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub created_credentials: Vec<CreatedCredential>,
    /// Why records or calls may be missing, so that a class may be wrong. Null if none are.
    pub gap: Option<String>,
    /// One for each query, that for the records first.
    #[serde(skip)]
    pub(crate) summaries: Vec<QueryResult>,
    /// Whether the call of a record may be among entries that could not be read.
    #[serde(skip)]
    pub(crate) lacks_calls: bool,
}

/// One target's log.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TargetSource {
    pub collector: String,
    /// `kubernetes`, `vault`, `cloudtrail`, `ocsf`, or what another collector calls its protocol.
    pub format: String,
    pub system: String,
    /// By the target's clock. Null if no record of the collector was found.
    pub newest_unix_ns: Option<Decimal>,
}

/// An access that a target recorded.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TargetAccess {
    /// The entry of the target's report.
    pub index: Decimal,
    /// When it happened, by the target's clock.
    pub happened_unix_ns: Decimal,
    /// Present if that was the end of a request that stayed open, such as a watch: when it began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_since_unix_ns: Option<Decimal>,
    /// `refused`, `unknown-token`, `never-asked`, `after-containment`, `confirmed`, `after-denial`
    /// or `beyond-call`.
    #[serde(serialize_with = "class_name")]
    #[schemars(with = "String")]
    pub class: AccessClass,

    /// Empty if the report names no agent.
    pub agent_id: String,
    /// The user, role or service account that the target names.
    pub subject: String,
    pub issuer: String,
    pub credential_id: String,
    pub session_id: String,

    /// The URI of the resource.
    pub resource: String,
    /// False if no resource was compared: the target names only an operation, or a shell call made
    /// the access.
    pub names_resource: bool,
    /// The kind of access, in lower case.
    pub verb: String,
    /// How the access ended at the target, in lower case.
    pub status: String,

    /// The allowed call that it leads to.
    pub call_index: Option<Decimal>,
    /// A matching intent that the ledger did not allow.
    pub refused_intent: Option<RefusedIntent>,
    /// The session of either call.
    pub call_session: String,
    /// The containments that covered it, whatever its class.
    pub containments: Vec<Decimal>,
    /// Those that began or ended within a minute of it, which clocks may not tell apart.
    pub uncertain: Vec<Decimal>,
    /// Whether the allowed call named it.
    #[serde(skip)]
    pub(crate) is_named: bool,
    #[serde(skip)]
    is_served: bool,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RefusedIntent {
    pub index: Decimal,
    pub verdict: &'static str,
    pub tool: String,
}

/// A credential that a target issued.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CreatedCredential {
    /// The entry of the target's report.
    pub index: Decimal,
    pub happened_unix_ns: Decimal,
    pub credential_id: String,
    /// The role, the service account or the path that it came from.
    pub source: String,
    /// Finds its creation in the target's own log.
    pub request_id: String,
    /// Null if the target does not say.
    pub expires_unix_ns: Option<Decimal>,
    /// Null if no use was seen.
    pub last_used_unix_ns: Option<Decimal>,
    /// The call that it derives from.
    pub call_index: Option<Decimal>,
}

impl TargetReport {
    pub fn unchecked(reason: String) -> Self {
        Self {
            gap: Some(reason),
            ..Self::default()
        }
    }

    /// Returns whether a query ran and lacks entries, as when nobody serves an ended log.
    pub fn lacks_entries(&self) -> bool {
        self.lacks_calls
            || self
                .summaries
                .first()
                .is_some_and(|it| it.completeness() == Completeness::Incomplete)
    }

    /// Returns the first reports of the blocked calls that a target has served.
    pub fn blocked_runs(&self) -> impl Iterator<Item = u64> {
        self.accesses.iter().filter_map(TargetAccess::blocked_run)
    }

    /// Counts the accesses of each class that has any, the gravest first: "2 after-denial, 1
    /// confirmed".
    pub fn classes_in_words(&self) -> String {
        let mut counts = BTreeMap::<_, u64>::new();
        for TargetAccess { class, .. } in &self.accesses {
            *counts
                .entry((Reverse(class.severity()), class.name()))
                .or_default() += 1;
        }

        let parts: Vec<_> = counts
            .iter()
            .map(|((_, name), count)| format!("{count} {name}"))
            .collect();
        match (parts.is_empty(), &self.gap) {
            (true, None) => "not seen".to_owned(),
            (true, Some(_)) => "unknown".to_owned(),
            (false, _) => parts.join(", "),
        }
    }

    /// Says how far the logs reach. The lines may hold any text that a collector sent.
    pub fn notes(&self) -> Vec<String> {
        let gap = self
            .gap
            .iter()
            .map(|gap| format!("the targets' records are incomplete: {gap}"));
        gap.chain(self.sources.iter().map(ToString::to_string))
            .collect()
    }
}

impl TargetSource {
    pub(super) fn new((source, newest_ns): (Source, u64)) -> Self {
        Self {
            collector: source.collector,
            format: source.format,
            system: source.system,
            newest_unix_ns: nonzero(newest_ns).map(Decimal),
        }
    }
}

impl fmt::Display for TargetSource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!(
            "{} {} (collector {})",
            self.format, self.system, self.collector
        );
        let name = name.split_whitespace().collect::<Vec<_>>().join(" ");

        match self.newest_unix_ns {
            Some(newest) => write!(out, "newest record of {name}: {}", describe::time(newest.0)),
            None => write!(out, "no record from collector {}", self.collector),
        }
    }
}

impl TargetAccess {
    /// Says what was done, as in "read k8s://prod/shop/secrets/db".
    pub fn what(&self) -> String {
        let verb = match self.verb.trim_start_matches("resource_") {
            "unspecified" => "use",
            "credential_request" => "log in at",
            other => other,
        };
        let since = self.open_since_unix_ns.map_or_else(String::new, |since| {
            format!(", open since {}", describe::time(since.0))
        });
        format!("{verb} {}{since}", self.resource)
    }

    /// Says what limits the certainty of its class.
    pub fn caveat(&self) -> Option<&'static str> {
        match self.class {
            AccessClass::Refused => None,
            _ if !self.uncertain.is_empty() => Some("time uncertain"),
            AccessClass::Confirmed if !self.names_resource => Some("resource not compared"),
            _ => None,
        }
    }

    /// Returns the first report of the blocked call that asked for it, if the target served it.
    pub fn blocked_run(&self) -> Option<u64> {
        let blocked = self.refused_intent.as_ref().filter(|_| self.is_served);
        blocked.map(|it| it.index.0)
    }

    /// Returns the allowed call that it leads to, and the blocked one that asked for it.
    pub fn calls(&self) -> impl Iterator<Item = Decimal> {
        self.call_index
            .into_iter()
            .chain(self.refused_intent.as_ref().map(|it| it.index))
    }

    pub(super) fn new(access: ReconciledAccess) -> Self {
        let record = access.record;
        Self {
            is_served: record.is_served(),
            index: record.index.into(),
            happened_unix_ns: record.unix_ns.into(),
            open_since_unix_ns: record.open_since_unix_ns.map(Decimal),
            class: access.class,
            agent_id: record.agent,
            subject: record.identity.subject,
            issuer: record.identity.issuer,
            credential_id: record.credential,
            session_id: record.session,
            resource: record.resource,
            names_resource: record.names_resource,
            verb: record.verb.label().to_ascii_lowercase(),
            status: record.status.label().to_ascii_lowercase(),
            call_index: access.call.map(Decimal),
            refused_intent: access.blocked.map(|(index, verdict, tool)| RefusedIntent {
                index: index.into(),
                verdict: describe::verdict(verdict),
                tool,
            }),
            call_session: access.call_session,
            containments: access.containments.into_iter().map(Decimal).collect(),
            uncertain: access.uncertain.into_iter().map(Decimal).collect(),
            is_named: access.is_named,
        }
    }
}

impl CreatedCredential {
    pub(super) fn new(created: model::CreatedCredential) -> Self {
        let record = created.exchange.record;
        let issued = record.issued.expect("an exchange issues a credential");

        Self {
            index: record.index.into(),
            happened_unix_ns: record.unix_ns.into(),
            credential_id: issued.credential_id,
            source: record.resource,
            request_id: record.request_id,
            expires_unix_ns: nonzero(issued.not_after_unix_ns).map(Decimal),
            last_used_unix_ns: created.last_used_unix_ns.map(Decimal),
            call_index: created.exchange.call.map(Decimal),
        }
    }
}

fn class_name<S: Serializer>(class: &AccessClass, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(class.name())
}
