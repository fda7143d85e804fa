//! What the fold keeps of each entry. The parts are protobuf messages, so that an index can store them.

use std::cmp::Reverse;

use proofline_proofs::{LogEntry, RAN_DESPITE_BLOCK, action_of, is_unasked, signed_command};
use proofline_proto::v1::{self, CallResult, OutcomeStatus, Verdict, command::Action};
use prost::Message;

use crate::model::approvals::ApprovalAnswer;
use crate::model::call;
use crate::model::money::Currency;
use crate::model::quantity::Quantities;

/// What one entry says of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    /// Somebody reported the call.
    Report(Box<Report>),
    /// Somebody reported how it ended.
    End(End),
    /// A person answered its request.
    Answer(Answer),
    /// A forced seal gave up the open calls of its session. Each gets this end.
    Seal(End),
}

/// An intent, with the ledger's decision.
#[derive(Clone, PartialEq, Message)]
pub struct Report {
    /// Its entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// When that was committed.
    #[prost(fixed64, tag = "2")]
    pub committed_unix_ns: u64,
    /// The first report of its attempt, if that is another.
    #[prost(uint64, optional, tag = "3")]
    pub same_call_as: Option<u64>,
    /// The id by which outcomes name it.
    #[prost(bytes = "vec", tag = "4")]
    pub event_id: Vec<u8>,
    /// Who reported it.
    #[prost(enumeration = "v1::Vantage", tag = "5")]
    pub vantage: i32,
    /// Unspecified for history.
    #[prost(enumeration = "Verdict", tag = "6")]
    pub verdict: i32,
    /// It came after the call had run, so its verdict stopped nothing.
    #[prost(bool, tag = "7")]
    pub is_unasked: bool,
    /// The ledger left it to the agent to ask its own user.
    #[prost(bool, tag = "8")]
    pub awaits_confirmation: bool,
    /// It only tested the rules.
    #[prost(bool, tag = "9")]
    pub is_self_test: bool,
    /// It exceeds a purpose.
    #[prost(bool, tag = "10")]
    pub exceeds_purpose: bool,
    /// What an approval must name; empty unless it requests one.
    #[prost(bytes = "vec", tag = "11")]
    pub action_digest: Vec<u8>,
    /// The request whose approval allowed it.
    #[prost(uint64, optional, tag = "12")]
    pub used_request: Option<u64>,
    /// That approval was for another call, and its scope covers this one.
    #[prost(bool, tag = "13")]
    pub is_in_scope: bool,
    /// The ids of its findings.
    #[prost(string, repeated, tag = "14")]
    pub findings: Vec<String>,
    /// Those that may have given the verdict, the most severe first.
    #[prost(string, repeated, tag = "15")]
    pub deciding_rules: Vec<String>,
    /// The digest of the rules; empty without deciding rules.
    #[prost(bytes = "vec", tag = "16")]
    pub rule_set: Vec<u8>,
    /// The key of its request to a relay; empty if it has none.
    #[prost(bytes = "vec", tag = "17")]
    pub request_key: Vec<u8>,
    /// Equal for the attempts of one agent at one exact action; empty unless it was blocked.
    #[prost(bytes = "vec", tag = "18")]
    pub action_key: Vec<u8>,
    /// The id that its agent gave the call.
    #[prost(string, tag = "19")]
    pub call_id: String,
    /// By its collector's clock.
    #[prost(fixed64, tag = "20")]
    pub observed_unix_ns: u64,
    /// The server of its tool.
    #[prost(string, tag = "21")]
    pub server: String,
    /// The model that its agent reported.
    #[prost(string, tag = "22")]
    pub model: String,
    /// The minor units that it asked to move.
    #[prost(uint64, tag = "23")]
    pub amount_minor: u64,
    /// Their currency; empty if it is not named.
    #[prost(string, tag = "24")]
    pub currency: String,
    /// The rules that matched, and the built-in checks that deny.
    #[prost(string, repeated, tag = "25")]
    pub matched_rules: Vec<String>,
    /// In a whole call: it was denied because a person had refused the call's request.
    #[prost(bool, tag = "26")]
    pub learns_of_refusal: bool,
    /// In a whole call: its session, if telemetry reported it in another than the call's.
    #[prost(string, tag = "27")]
    pub other_session: String,
    /// The name of its tool.
    #[prost(string, tag = "28")]
    pub tool: String,
}

/// An outcome, or a target's report that a blocked call ran.
#[derive(Clone, PartialEq, Message)]
pub struct End {
    /// Its entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// When that was committed.
    #[prost(fixed64, tag = "2")]
    pub committed_unix_ns: u64,
    /// The first report of its attempt, if its decision states that.
    #[prost(uint64, optional, tag = "3")]
    pub stated_attempt: Option<u64>,
    /// The same, as the fold has found it.
    #[prost(uint64, optional, tag = "4")]
    pub attempt: Option<u64>,
    /// The id of the report that it names; empty for a target's report.
    #[prost(bytes = "vec", tag = "5")]
    pub report_id: Vec<u8>,
    /// Who reported it.
    #[prost(enumeration = "v1::Vantage", tag = "6")]
    pub vantage: i32,
    /// How the call ended.
    #[prost(enumeration = "OutcomeStatus", tag = "7")]
    pub status: i32,
    /// How much an outcome says; 0 for a target's report.
    #[prost(uint32, tag = "8")]
    pub rank: u32,
    /// It shows that the call ran.
    #[prost(bool, tag = "9")]
    pub shows_run: bool,
    /// The ledger found that a blocked call ran.
    #[prost(bool, tag = "10")]
    pub is_flagged: bool,
    /// The ledger found that an unblocked call was given up.
    #[prost(bool, tag = "11")]
    pub is_given_up: bool,
    /// Its payment exceeds a purpose.
    #[prost(bool, tag = "12")]
    pub exceeds_purpose: bool,
    /// Another reporter had ended the call before.
    #[prost(bool, tag = "13")]
    pub is_repeat: bool,
    /// It ends a request to a relay. Such a call runs once, however many successes it has.
    #[prost(bool, tag = "14")]
    pub runs_once: bool,
    /// The records that it touched.
    #[prost(uint64, tag = "15")]
    pub records: u64,
    /// The minor units that it paid, or may have paid.
    #[prost(uint64, tag = "16")]
    pub amount_minor: u64,
    /// Their currency; empty if it is not named.
    #[prost(string, tag = "17")]
    pub currency: String,
    /// The resources that an outcome names.
    #[prost(string, repeated, tag = "18")]
    pub resources: Vec<String>,
    /// It is no outcome that somebody reported, but a forced seal.
    #[prost(bool, tag = "19")]
    pub is_seal: bool,
    /// As for a report.
    #[prost(string, tag = "20")]
    pub other_session: String,
}

/// A signed answer to an approval request, or its withdrawal.
#[derive(Clone, PartialEq, Message)]
pub struct Answer {
    /// Its entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// When that was committed.
    #[prost(fixed64, tag = "2")]
    pub committed_unix_ns: u64,
    /// The entry of the request.
    #[prost(uint64, tag = "3")]
    pub request: u64,
    /// The action that it is for.
    #[prost(bytes = "vec", tag = "4")]
    pub action_digest: Vec<u8>,
    /// The operators who signed it.
    #[prost(string, repeated, tag = "5")]
    pub signers: Vec<String>,
    #[prost(bool, tag = "6")]
    is_granted: bool,
    #[prost(bool, tag = "7")]
    is_confirmation: bool,
    #[prost(bool, tag = "8")]
    pub(super) is_withdrawal: bool,
    #[prost(fixed64, tag = "9")]
    pub(super) expires_unix_ns: u64,
}

impl Part {
    /// Returns its entry.
    pub fn index(&self) -> u64 {
        match self {
            Self::Report(it) => it.index,
            Self::End(it) | Self::Seal(it) => it.index,
            Self::Answer(it) => it.index,
        }
    }

    /// Returns the session and the part of an entry; `None` if it is no part of a call.
    pub fn from_entry(entry: &LogEntry) -> Option<(String, Self)> {
        let Some(event) = &entry.event else {
            return match action_of(entry)? {
                Action::SealSession(seal) if seal.force => {
                    Some((seal.session_id, Self::Seal(End::from_seal(entry))))
                }
                action => Answer::from_entry(entry, action).map(|(id, it)| (id, Self::Answer(it))),
            };
        };

        let part = match call::intent(entry) {
            Some(intent) => Self::Report(Report::from_intent(entry, event, intent).into()),
            None => Self::End(End::from_event(entry, event)?),
        };
        Some((call::session_id(entry).to_owned(), part))
    }
}

impl Report {
    /// Returns the first report of its attempt.
    pub fn attempt(&self) -> u64 {
        self.same_call_as.unwrap_or(self.index)
    }

    /// Returns whether the ledger denied or held it before the call ran.
    pub fn is_blocked(&self) -> bool {
        self.is_refused() && !self.is_unasked
    }

    /// Returns whether it made or repeated a request that a person must answer.
    pub fn is_request(&self) -> bool {
        self.is_blocked() && !self.action_digest.is_empty()
    }

    /// Returns when it happened. No clock can move that past its commit.
    pub fn happened_unix_ns(&self) -> u64 {
        self.observed_unix_ns.min(self.committed_unix_ns)
    }

    /// If telemetry reported it in `CONVERSATION/AGENT`, returns where a guard may have.
    pub fn guards_session<'a>(&self, own: &'a str) -> Option<&'a str> {
        let (conversation, _) = own.rsplit_once('/')?;
        (self.is_unasked && !self.call_id.is_empty()).then_some(conversation)
    }

    pub(super) fn is_refused(&self) -> bool {
        !matches!(self.verdict(), Verdict::Allow | Verdict::Unspecified)
            && !self.awaits_confirmation
    }

    fn from_intent(entry: &LogEntry, event: &v1::Event, intent: &v1::ActionIntent) -> Self {
        let decision = entry.decision.as_ref();
        let relations = call::relations(entry);
        let deciding_rules = rules_that_may_decide(entry);
        let tool = intent.tool.as_ref();

        Self {
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            same_call_as: entry.same_call_as().map(|it| it.0),
            event_id: event.event_id.clone(),
            vantage: event.vantage,
            verdict: call::verdict(entry).into(),
            is_unasked: is_unasked(event),
            awaits_confirmation: call::awaits_confirmation(entry),
            is_self_test: call::is_self_test(entry),
            exceeds_purpose: relations.is_some_and(|it| it.exceeded != 0),
            action_digest: decision.map_or_else(Vec::new, |it| it.action_digest.clone()),
            used_request: relations.map(|it| it.approval_index).filter(|it| *it != 0),
            is_in_scope: relations.is_some_and(|it| it.by_scope),
            findings: call::findings(entry).map(|it| it.rule_id.clone()).collect(),
            rule_set: decision
                .filter(|_| !deciding_rules.is_empty())
                .map_or_else(Vec::new, |it| it.rule_set_digest.clone()),
            deciding_rules,
            request_key: event
                .request
                .as_ref()
                .map_or_else(Vec::new, |it| it.key.clone()),
            action_key: if call::was_blocked(entry) {
                action_key(entry.agent_id(), intent)
            } else {
                Vec::new()
            },
            call_id: tool.map_or_else(String::new, |it| it.call_id.clone()),
            observed_unix_ns: event.observed_unix_ns,
            server: tool.map_or_else(String::new, |it| it.server_id.clone()),
            model: call::model(entry).to_owned(),
            amount_minor: intent.amount_minor,
            currency: Currency::parse(&intent.currency)
                .map_or_else(String::new, |it| it.to_string()),
            matched_rules: call::deciding_rules(entry).map(str::to_owned).collect(),
            learns_of_refusal: false,
            other_session: String::new(),
            tool: tool.map_or_else(String::new, |it| it.name.clone()),
        }
    }
}

impl End {
    /// Returns whether it is an outcome, and not a target's report.
    pub fn is_outcome(&self) -> bool {
        self.rank > 0
    }

    pub(super) fn quantities(&self) -> Quantities {
        Quantities {
            records: self.records,
            amount_minor: self.amount_minor,
            currency: Currency::parse(&self.currency),
        }
    }

    fn from_seal(entry: &LogEntry) -> Self {
        Self {
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            status: OutcomeStatus::Unknown.into(),
            rank: 1,
            is_seal: true,
            ..Self::default()
        }
    }

    fn from_event(entry: &LogEntry, event: &v1::Event) -> Option<Self> {
        let is_flagged = call::has_built_in(entry, RAN_DESPITE_BLOCK);
        let outcome = call::outcome(entry);
        if outcome.is_none() && !is_flagged {
            return None;
        }

        let status = outcome.map_or(OutcomeStatus::Succeeded, v1::ActionOutcome::status);
        let body = event
            .body
            .as_ref()
            .filter(|_| status != OutcomeStatus::Denied);
        let quantities = body.map_or_else(Quantities::default, Quantities::from_body);
        let relations = call::relations(entry);
        let accesses = outcome.into_iter().flat_map(|it| &it.accesses);

        Some(Self {
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            stated_attempt: call::ended_call(entry),
            attempt: None,
            // One that contradicts its session ends only the call that its decision states.
            report_id: outcome
                .filter(|_| !call::is_mismatch(entry))
                .map_or_else(Vec::new, |it| it.intent_event_id.clone()),
            is_seal: false,
            other_session: String::new(),
            vantage: event.vantage,
            status: status.into(),
            rank: outcome.map_or(0, |it| call::outcome_rank(it).into()),
            shows_run: is_flagged || outcome.is_some_and(call::has_run),
            is_flagged,
            is_given_up: relations.is_some_and(|it| it.result() == CallResult::NotRun),
            exceeds_purpose: relations.is_some_and(|it| it.exceeded != 0),
            is_repeat: entry.same_call_as().is_some(),
            runs_once: event.request.is_some(),
            records: quantities.records,
            amount_minor: quantities.amount_minor,
            currency: quantities
                .currency
                .map_or_else(String::new, |it| it.to_string()),
            resources: accesses
                .filter_map(|it| Some(it.resource.as_ref()?.uri.clone()))
                .collect(),
        })
    }
}

impl Answer {
    /// Returns what was answered.
    pub fn kind(&self) -> ApprovalAnswer {
        match (self.is_withdrawal, self.is_confirmation, self.is_granted) {
            (true, ..) => ApprovalAnswer::Withdrawn,
            (_, true, _) => ApprovalAnswer::Confirmed,
            (.., true) => ApprovalAnswer::Approved,
            (.., false) => ApprovalAnswer::Refused,
        }
    }

    fn from_entry(entry: &LogEntry, action: Action) -> Option<(String, Self)> {
        let (request, kind) = ApprovalAnswer::from_command(&action)?;
        let (session, action_digest, expires_unix_ns) = match action {
            Action::ResolveApproval(it) => (it.session_id, it.action_digest, it.expires_unix_ns),
            Action::WithdrawApproval(it) => (it.session_id, it.action_digest, 0),
            _ => return None,
        };

        let signatures = &signed_command(entry)?.signatures;
        let answer = Self {
            index: entry.index.0,
            committed_unix_ns: entry.committed_unix_ns,
            request,
            action_digest,
            signers: signatures.iter().map(|it| it.operator_id.clone()).collect(),
            is_granted: kind == ApprovalAnswer::Approved,
            is_confirmation: kind == ApprovalAnswer::Confirmed,
            is_withdrawal: kind == ApprovalAnswer::Withdrawn,
            expires_unix_ns,
        };
        Some((session, answer))
    }
}

/// Identifies an action also in a denial, whose decision has no digest of it.
fn action_key(agent: &str, intent: &v1::ActionIntent) -> Vec<u8> {
    let mut exact = intent.clone();
    if let Some(tool) = &mut exact.tool {
        tool.call_id.clear();
    }

    let mut hasher = blake3::Hasher::new();
    hasher.update(&exact.encode_length_delimited_to_vec());
    hasher.update(agent.as_bytes());
    hasher.finalize().as_bytes().to_vec()
}

/// An entry does not tell a rule that stops calls from one that alerts.
fn rules_that_may_decide(entry: &LogEntry) -> Vec<String> {
    let mut findings: Vec<_> = call::findings(entry).collect();
    findings.retain(|finding| match call::verdict(entry) {
        Verdict::Allow | Verdict::Unspecified => finding.kind() == v1::FindingKind::Approved,
        _ => call::deciding_rules(entry).any(|id| id == finding.rule_id),
    });

    findings.sort_by_key(|finding| Reverse(finding.severity));
    findings.into_iter().map(|it| it.rule_id.clone()).collect()
}
