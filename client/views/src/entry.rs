//! Entries: decoded for display, fetched with a proof, or streamed.

use std::cmp::Reverse;

use anyhow::{Result, anyhow, bail};
use proofline_client::ProvenEntry;
use proofline_proto::{
    logs,
    v1::{self, entry_core::Body},
};
use proofline_verifier::{EntryIndex, LogEntry, LogHash, TreeHash as _, describe as words};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::{Basis, WithBasis},
    connection::Connection,
    describe,
    json::{Decimal, Proto},
};

/// One entry of the log.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct DecodedEntry {
    core: Proto<v1::EntryCore>,
    /// The root of its session's tree after this entry, in hex. Empty outside a session.
    session_root: String,
    /// The size of the checkpoint that proves it. Only `proofline log show` adds this.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    checkpoint_size: Option<Decimal>,
    /// Only `proofline log show` adds this.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    leaf_hash: Option<String>,
    #[serde(skip)]
    event: Option<v1::Event>,
}

impl DecodedEntry {
    /// Decodes the exact bytes of an entry.
    pub fn new(bytes: &[u8]) -> Result<Self, prost::DecodeError> {
        let entry = v1::Entry::decode(bytes)?;
        let core = v1::EntryCore::decode(entry.core)?;
        let event = match &core.body {
            Some(Body::Event(recorded)) => Some(recorded.decode_event()?),
            _ => None,
        };

        Ok(Self {
            core: Proto(core),
            session_root: hex::encode(entry.session_root),
            checkpoint_size: None,
            leaf_hash: None,
            event,
        })
    }

    /// Converts a parsed entry in order to describe it. Its position in a session is left out.
    pub fn from_entry(entry: &LogEntry) -> Self {
        let core = v1::EntryCore {
            tenant_id: String::new(),
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            session: None,
            decision: entry.decision.clone(),
            body: Some(entry.body.clone()),
        };
        Self {
            core: Proto(core),
            session_root: String::new(),
            checkpoint_size: None,
            leaf_hash: None,
            event: entry.event.clone(),
        }
    }

    /// Adds the members that say what proves the entry.
    pub fn with_proof(self, proven: &ProvenEntry) -> Self {
        Self {
            checkpoint_size: Some(proven.checkpoint.size.into()),
            leaf_hash: Some(LogHash::leaf(&proven.exact).to_string()),
            ..self
        }
    }

    pub fn index(&self) -> u64 {
        self.core.index
    }

    pub fn body(&self) -> Option<&Body> {
        self.core.body.as_ref()
    }

    pub fn attribution(&self) -> Option<&v1::Attribution> {
        self.event.as_ref()?.attribution.as_ref()
    }

    pub fn session_id(&self) -> Option<&str> {
        self.core
            .session
            .as_ref()
            .map(|session| session.session_id.as_str())
    }

    /// Returns when an event happened by its collector's clock, or when any other entry was
    /// committed.
    pub fn happened_unix_ns(&self) -> u64 {
        self.event
            .as_ref()
            .map_or(u64::MAX, |event| event.observed_unix_ns)
            .min(self.core.committed_unix_ns)
    }

    pub fn verdict(&self) -> Option<v1::Verdict> {
        self.core.decision.as_ref().map(v1::Decision::verdict)
    }

    /// Returns the first report of the call that it ends, if its decision states that.
    pub(crate) fn ended_call(&self) -> Option<u64> {
        let relations = self.core.decision.as_ref()?.relations.as_ref()?;
        (relations.call_index != 0).then_some(relations.call_index)
    }

    /// Returns whether it is a target's report, on which a verdict decides nothing.
    pub fn is_target_report(&self) -> bool {
        self.event
            .as_ref()
            .is_some_and(proofline_verifier::model::targets::is_report)
    }

    /// Names the verdict.
    pub fn verdict_label(&self) -> Option<&'static str> {
        if self.is_target_report() {
            Some(match self.event_body() {
                Some(v1::event::Body::DataAccess(it))
                    if it.status() == v1::OutcomeStatus::Denied =>
                {
                    "REFUSED BY TARGET"
                }
                _ => "SEEN BY TARGET",
            })
        } else {
            self.verdict()
                .map(|it| describe::decision_with(it, self.findings()))
        }
    }

    pub fn findings(&self) -> &[v1::Finding] {
        self.core
            .decision
            .as_ref()
            .map_or(&[][..], |decision| decision.findings.as_slice())
    }

    pub fn most_severe_finding(&self) -> Option<&v1::Finding> {
        self.findings()
            .iter()
            .min_by_key(|finding| Reverse(finding.severity))
    }

    /// Returns the first report of the same call, which has the findings.
    pub fn same_call_as(&self) -> Option<u64> {
        self.core
            .decision
            .as_ref()
            .map(|decision| decision.same_call_as)
            .filter(|index| *index != 0)
    }

    /// Formats the commit time.
    pub fn time(&self) -> String {
        describe::time(self.core.committed_unix_ns)
    }

    /// Names the type of the entry, or of its event.
    pub fn kind(&self) -> &'static str {
        match (self.body(), &self.event) {
            (_, Some(event)) => event.body.as_ref().map_or("empty event", words::event_kind),
            (Some(body), None) => words::entry_kind(body),
            (None, None) => "empty",
        }
    }

    /// Formats the session and the position in it.
    pub fn session_position(&self) -> String {
        self.core.session.as_ref().map_or_else(String::new, |at| {
            format!("{}#{}", at.session_id, at.position)
        })
    }

    /// Names the access token that a call was granted, or says that it was refused one.
    pub fn token(&self) -> Option<String> {
        let grant = self.core.decision.as_ref()?.token.as_ref()?;
        Some(if grant.is_granted() {
            format!("token {}", grant.token_id)
        } else {
            format!("no token: {}", grant.refusal().in_words())
        })
    }

    /// Formats the verdict, all findings and the access token.
    pub fn decision(&self) -> String {
        let verdict = self.verdict_label().into_iter();
        let text = verdict
            .chain(
                self.findings()
                    .iter()
                    .map(|finding| finding.rule_id.as_str()),
            )
            .collect::<Vec<_>>()
            .join(" ");

        let text = match self.same_call_as() {
            Some(first) => format!("{text} (the call of entry {first})"),
            None => text,
        };
        match self.token() {
            Some(token) => format!("{text}, {token}"),
            None => text,
        }
    }

    /// Formats the agent and for whom it acted, or the operators who signed a command.
    pub fn actor(&self) -> String {
        if let Some(Body::Command(signed)) = self.body() {
            return signed
                .signatures
                .iter()
                .map(|signature| signature.operator_id.as_str())
                .collect::<Vec<_>>()
                .join(", ");
        }

        let Some(attribution) = self.attribution() else {
            return String::new();
        };
        let agent = attribution
            .agent
            .as_ref()
            .map_or("?", |agent| agent.agent_id.as_str());
        let initiator = attribution
            .initiator
            .as_ref()
            .map_or("?", |initiator| initiator.subject.as_str());
        if self.is_target_report() && attribution.agent.is_none() {
            return initiator.to_owned();
        }
        format!("{agent} for {initiator}")
    }

    /// Returns the detail that goes with [`Self::kind`].
    pub fn what(&self) -> String {
        match (self.body(), self.event_body()) {
            (_, Some(body)) => words::event_detail(body),
            (Some(body), None) => describe::body_detail(body),
            (None, None) => String::new(),
        }
    }

    /// Says in one short phrase what was done, to which resource, and how much money it moves.
    pub fn action(&self) -> String {
        // Its detail begins with the kind already.
        if matches!(self.body(), Some(Body::Containment(_))) {
            return self.what();
        }

        self.event_body().map_or_else(
            || {
                format!("{} {}", self.kind(), self.what())
                    .trim_end()
                    .to_owned()
            },
            words::event_summary,
        )
    }

    /// Returns index, commit time, kind, detail, actor and decision.
    pub fn row(&self) -> [String; 6] {
        [
            self.index().to_string(),
            self.time(),
            self.kind().to_owned(),
            self.what(),
            self.actor(),
            self.decision(),
        ]
    }

    fn event_body(&self) -> Option<&v1::event::Body> {
        self.event.as_ref()?.body.as_ref()
    }
}

/// Fetches an entry with its proof, under a checkpoint that is consistent with the stored one.
pub async fn verified(index: u64, connection: &Connection) -> Result<WithBasis<ProvenEntry>> {
    let proven = connection
        .client
        .proven_entry(&connection.policy()?, EntryIndex(index))
        .await?;
    connection.compare(&proven.note).await?;
    Ok(WithBasis {
        basis: Basis::Verified {
            size: proven.checkpoint.size.0,
        },
        value: proven,
    })
}

/// Decodes the command in an entry.
pub fn command_of(entry: &LogEntry) -> Option<v1::command::Action> {
    let v1::entry_core::Body::Command(signed) = &entry.body else {
        return None;
    };
    <v1::Command as prost::Message>::decode(signed.command.as_slice())
        .ok()?
        .action
}

/// Returns who signed the command in an entry.
pub fn operator_decision(entry: &LogEntry) -> Option<v1::OperatorDecision> {
    v1::OperatorDecision::new(entry.index.0, entry.committed_unix_ns, &entry.body)
}

/// Reads who signed a command of an ended log, which the lists of its successor name only by its
/// entry. If no node serves that log, the decision stays absent, and views name the entry.
pub(crate) async fn fill_inherited(
    decision: &mut Option<v1::OperatorDecision>,
    index: u64,
    connection: &Connection,
) {
    if decision.is_none() && index != 0 {
        let exact = connection.client.entry(EntryIndex(index)).await.ok();
        *decision = exact.and_then(|exact| operator_decision(&LogEntry::parse(&exact).ok()?));
    }
}

/// Returns the id of an entry's session, or the empty string.
pub fn session_of(entry: &LogEntry) -> &str {
    entry
        .session
        .as_ref()
        .map_or("", |session| &session.session_id)
}

/// Returns when an event happened by its collector's clock, or when any other entry was committed.
/// No clock can move an event past its commit, where no period would show it.
pub fn happened(entry: &LogEntry) -> u64 {
    entry
        .event
        .as_ref()
        .map_or(u64::MAX, |event| event.observed_unix_ns)
        .min(entry.committed_unix_ns)
}

/// The entries of a tenant within one log, unverified, as a node publishes them. Read-audit entries
/// are never among them.
#[derive(Debug)]
pub struct TenantStream {
    pub node: String,
    /// Where to resume: after the last batch, or after the end of a log at the start of the next.
    pub next_index: u64,
    log: u32,
    responses: tonic::Streaming<v1::FollowTenantResponse>,
}

impl TenantStream {
    pub async fn open(tenant: &str, from_index: u64, connection: &Connection) -> Result<Self> {
        let request = v1::FollowTenantRequest {
            tenant_id: tenant.to_owned(),
            from_index,
        };
        let log = logs::log_of(from_index);
        let client = connection.client.for_log(log);
        let responses = client.send(&request).await?;

        Ok(Self {
            node: client.link().endpoint().to_owned(),
            next_index: from_index,
            log,
            responses,
        })
    }

    /// Returns the next batch, which may be empty, or `None` at the end of the log.
    pub async fn next(&mut self, connection: &Connection) -> Result<Option<Vec<LogEntry>>> {
        let parse = |all: Vec<Vec<u8>>| {
            all.iter()
                .map(|it| LogEntry::parse(it))
                .collect::<Result<_, _>>()
        };
        Ok(self.next_exact(connection).await?.map(parse).transpose()?)
    }

    pub(crate) async fn next_exact(
        &mut self,
        connection: &Connection,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        let response = self
            .responses
            .message()
            .await
            .map_err(|status| anyhow!("{}", status.message()))?;
        if let Some(response) = response {
            self.next_index = response.next_index;
            return Ok(Some(response.entries));
        }

        // A stream may end only where its log ends.
        if connection
            .client
            .learn_logs()
            .await?
            .end(self.log)
            .is_none_or(|end| self.next_index < end.size)
        {
            bail!("the node ended the stream");
        }

        self.next_index = logs::first(self.log + 1);
        Ok(None)
    }
}
