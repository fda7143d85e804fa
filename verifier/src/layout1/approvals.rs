//! The table of approvals: one row for each decision, and for each request that got none in the
//! period.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, action_of};
use proofline_proto::v1::{self, FindingKind, Verdict, command::Action, event::Body};

use super::calls::{deciding_rules, rule_findings};
use super::table::{Call, Column, Signed, Style, Table, optional, time};

pub(super) const APPROVED: &str = "approved";
pub(super) const REFUSED: &str = "refused";
pub(super) const WITHDRAWN: &str = "withdrawn";
pub(super) const UNANSWERED: &str = "unanswered";
/// After this long a request has lapsed, and a repeated call is a new one.
const REQUEST_LIFETIME_NS: u64 = 24 * 3_600 * 1_000_000_000;

const COLUMNS: [Column; 14] = [
    ("request_entry", Style::Number),
    ("requested", Style::Time),
    ("agent", Style::Text),
    ("person", Style::Hidden),
    ("session", Style::Hidden),
    ("action", Style::Text),
    ("rules", Style::Hidden),
    ("decision", Style::Label),
    ("decided_by", Style::Text),
    ("decided", Style::Time),
    ("reason", Style::Text),
    ("decision_entry", Style::Hidden),
    ("used_by_entry", Style::Number),
    ("source", Style::Hidden),
];

#[derive(Clone, Debug)]
struct Approval {
    request: Call,
    requested_unix_ns: u64,
    rules: String,
    /// The collector's digest of the call, and its tool.
    call: (Vec<u8>, String),
    decision: &'static str,
    signed: Signed,
    used_by: Option<u64>,
    source: &'static str,
}

#[derive(Debug, Default)]
pub(super) struct Approvals {
    rows: Vec<Approval>,
    /// The latest row for each session and action digest.
    latest: BTreeMap<(String, Vec<u8>), usize>,
}

impl Approvals {
    pub(super) fn add(&mut self, entry: &LogEntry) {
        match (
            action_of(entry),
            entry.event.as_ref().and_then(|event| event.body.as_ref()),
        ) {
            (Some(Action::ResolveApproval(it)), _) => {
                let decision = if it.verdict() == Verdict::Allow {
                    APPROVED
                } else {
                    REFUSED
                };
                self.decide(
                    (it.session_id, it.action_digest),
                    it.intent_index,
                    decision,
                    Signed::from_entry(entry, &it.reason),
                );
            }
            (Some(Action::WithdrawApproval(it)), _) => {
                self.decide(
                    (it.session_id, it.action_digest),
                    it.intent_index,
                    WITHDRAWN,
                    Signed::from_entry(entry, &it.reason),
                );
            }
            (_, Some(Body::ApprovalResolved(it))) => {
                let by = format!(
                    "{} (reported, not signed)",
                    it.approver
                        .as_ref()
                        .map_or("unnamed", |approver| &approver.subject)
                );
                self.rows.push(Approval {
                    decision: if it.verdict() == Verdict::Allow {
                        APPROVED
                    } else {
                        REFUSED
                    },
                    signed: Signed {
                        by,
                        ..Signed::from_entry(entry, &it.reason)
                    },
                    source: "collector",
                    ..Approval::requested_by(entry)
                });
            }
            _ if entry.same_call_as().is_some() => (),
            _ if rule_findings(entry).any(|finding| finding.kind() == FindingKind::Approved) => {
                self.consume(entry)
            }
            _ => self.request(entry),
        }
    }

    fn request(&mut self, entry: &LogEntry) {
        let Some(digest) = entry
            .decision
            .as_ref()
            .map(|decision| decision.action_digest.clone())
            .filter(|it| !it.is_empty())
        else {
            return;
        };
        let row = Approval::requested_by(entry);
        let key = (row.request.session.clone(), digest);
        // A request that is dated later has ended with a repair of time.
        let age = |known: &Approval| row.requested_unix_ns.checked_sub(known.requested_unix_ns);
        let is_pending = |known: &Approval| {
            known.decision == UNANSWERED && age(known).is_some_and(|age| age <= REQUEST_LIFETIME_NS)
        };
        if !self
            .latest
            .get(&key)
            .and_then(|at| self.rows.get(*at))
            .is_some_and(is_pending)
        {
            self.latest.insert(key, self.rows.len());
            self.rows.push(row);
        }
    }

    fn decide(
        &mut self,
        key: (String, Vec<u8>),
        request_index: u64,
        decision: &'static str,
        signed: Signed,
    ) {
        let row = match self.latest.get(&key).and_then(|at| self.rows.get_mut(*at)) {
            Some(pending) if pending.decision == UNANSWERED => {
                (pending.decision, pending.signed) = (decision, signed);
                return;
            }
            Some(decided) => decided.clone(),
            None => {
                let action = "requested before the period".to_owned();
                Approval::from_request(Call {
                    index: request_index.to_string(),
                    session: key.0.clone(),
                    action,
                    ..Call::default()
                })
            }
        };
        self.latest.insert(key, self.rows.len());
        self.rows.push(Approval {
            decision,
            signed,
            used_by: None,
            ..row
        });
    }

    /// Links a call that used an approval to its row.
    fn consume(&mut self, entry: &LogEntry) {
        let used = Approval::requested_by(entry);
        let session = &used.request.session;
        let of_session = self
            .latest
            .range((session.clone(), Vec::new())..)
            .take_while(|((other, _), _)| other == session)
            .map(|(_, at)| *at);
        let is_it = |row: &Approval| {
            row.decision == APPROVED && row.used_by.is_none() && row.call == used.call
        };
        let found = of_session
            .into_iter()
            .find(|at| self.rows.get(*at).is_some_and(is_it));
        if let Some(row) = found.and_then(|at| self.rows.get_mut(at)) {
            row.used_by = Some(entry.index.0);
        }
    }

    pub(super) fn table(self) -> Table {
        let cells = |Approval {
                         request,
                         rules,
                         decision,
                         signed,
                         used_by,
                         source,
                         ..
                     }| {
            let Call {
                index,
                committed,
                agent,
                person,
                session,
                action,
                ..
            } = request;
            let (decision, decided, source) =
                (decision.to_owned(), time(signed.unix_ns), source.to_owned());
            let (decision_index, used_by) = (optional(signed.index), optional(used_by));
            [
                index,
                committed,
                agent,
                person,
                session,
                action,
                rules,
                decision,
                signed.by,
                decided,
                signed.reason,
                decision_index,
                used_by,
                source,
            ]
        };
        Table::new(
            "approvals",
            "Approvals",
            &COLUMNS,
            self.rows.into_iter().map(cells),
        )
    }
}

impl Approval {
    fn from_request(request: Call) -> Self {
        let (rules, call, signed) = Default::default();
        Self {
            request,
            requested_unix_ns: 0,
            rules,
            call,
            decision: UNANSWERED,
            signed,
            used_by: None,
            source: "ledger",
        }
    }

    fn requested_by(entry: &LogEntry) -> Self {
        let call = match entry.event.as_ref().and_then(|event| event.body.as_ref()) {
            Some(Body::ActionIntent(v1::ActionIntent {
                action_digest,
                tool,
                ..
            })) => (
                action_digest.clone(),
                optional(tool.as_ref().map(|tool| &tool.name)),
            ),
            _ => Default::default(),
        };
        Self {
            requested_unix_ns: entry.committed_unix_ns,
            rules: deciding_rules(entry),
            call,
            ..Self::from_request(Call::from_entry(entry))
        }
    }
}
