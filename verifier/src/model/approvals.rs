//! Requests for a person's approval, each with its one state.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, Moment, action_of};
use proofline_proto::built_in::{CONFIRMED_IN_AGENT, CONFIRMED_WITH_PASSKEY};
use proofline_proto::v1::{self, FindingKind, Verdict, command::Action, event::Body};

use super::{HOUR_NS, call};

/// How long a request waits for an answer. After that, the same call is a new request.
pub const APPROVAL_WAIT_NS: u64 = 24 * HOUR_NS;

/// A session and an action digest.
type RequestKey = (String, Vec<u8>);

/// The state of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApprovalState {
    /// An agent may be waiting for the answer.
    Pending,
    /// It was never answered, and nothing waits for it.
    Stale(StaleReason),
    /// It was granted or refused, and that answer is unused.
    Resolved {
        /// The answer.
        verdict: Verdict,
        /// When the answer lapses.
        expires_unix_ns: u64,
    },
    /// Its answer was taken back.
    Withdrawn {
        /// The command that did so.
        by_index: u64,
    },
    /// It was granted, and allowed a call.
    Used {
        /// That call.
        by_index: u64,
    },
}

/// Why nothing waits for an unanswered request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaleReason {
    /// The event happened long before the ledger recorded it.
    Imported,
    /// It got no answer within a day.
    Expired,
    /// The action, its run or its session ended with this entry.
    Finished(u64),
}

/// What became of a request, as figures count it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ApprovalFate {
    /// Granted, and used by a call.
    Used,
    /// Granted, and not used.
    Unused,
    /// Confirmed by the person that the call is made for. No second person agreed.
    Confirmed,
    /// Refused.
    Refused,
    /// Answered, and then withdrawn.
    Withdrawn,
    /// Never answered.
    Expired,
    /// Not answered yet.
    Waiting,
}

impl ApprovalState {
    /// Returns the state of a request at a time: a pending one expires with time alone.
    pub fn at(request: &v1::Approval, now_ns: u64) -> Self {
        let waited_ns = now_ns.saturating_sub(request.asked_unix_ns);
        // Nodes of earlier releases do not report when the event happened.
        let is_imported = request.observed_unix_ns != 0
            && request
                .asked_unix_ns
                .saturating_sub(request.observed_unix_ns)
                > APPROVAL_WAIT_NS;

        match request.verdict() {
            Verdict::Unspecified if is_imported => Self::Stale(StaleReason::Imported),
            Verdict::Unspecified if request.over_by_index != 0 => {
                Self::Stale(StaleReason::Finished(request.over_by_index))
            }
            Verdict::Unspecified if waited_ns > APPROVAL_WAIT_NS => {
                Self::Stale(StaleReason::Expired)
            }
            Verdict::Unspecified => Self::Pending,
            _ if request.withdrawn_index != 0 => Self::Withdrawn {
                by_index: request.withdrawn_index,
            },
            _ if request.used_by_index != 0 => Self::Used {
                by_index: request.used_by_index,
            },
            verdict => Self::Resolved {
                verdict,
                expires_unix_ns: request.expires_unix_ns,
            },
        }
    }

    /// Returns what became of the request, whoever answered it.
    fn fate(self) -> ApprovalFate {
        match self {
            Self::Pending => ApprovalFate::Waiting,
            Self::Stale(_) => ApprovalFate::Expired,
            Self::Resolved {
                verdict: Verdict::Allow,
                ..
            } => ApprovalFate::Unused,
            Self::Resolved { .. } => ApprovalFate::Refused,
            Self::Withdrawn { .. } => ApprovalFate::Withdrawn,
            Self::Used { .. } => ApprovalFate::Used,
        }
    }
}

impl ApprovalFate {
    /// Returns what had become of a request at a time.
    pub fn at(request: &v1::Approval, now_ns: u64) -> Self {
        match ApprovalState::at(request, now_ns).fate() {
            Self::Used | Self::Unused if request.confirmation => Self::Confirmed,
            fate => fate,
        }
    }
}

/// A signed answer. The last one to a request is the one that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApprovalAnswer {
    /// The call may run once.
    Approved,
    /// It may, on the word of the person that it is made for.
    Confirmed,
    /// It may not.
    Refused,
    /// An earlier answer is void.
    Withdrawn,
}

impl ApprovalAnswer {
    /// Returns the entry of the request that a command answers, and the answer. A partial approval
    /// is none.
    pub fn from_command(command: &Action) -> Option<(u64, Self)> {
        match command {
            Action::ResolveApproval(answer) if answer.partial => None,
            Action::ResolveApproval(answer) if answer.confirmation => {
                Some((answer.intent_index, Self::Confirmed))
            }
            Action::ResolveApproval(answer) if answer.verdict() == Verdict::Allow => {
                Some((answer.intent_index, Self::Approved))
            }
            Action::ResolveApproval(answer) => Some((answer.intent_index, Self::Refused)),
            Action::WithdrawApproval(answer) => Some((answer.intent_index, Self::Withdrawn)),
            _ => None,
        }
    }

    /// Returns the answer as one word.
    pub fn label(self) -> &'static str {
        match self {
            Self::Approved => "approved",
            Self::Confirmed => "confirmed",
            Self::Refused => "refused",
            Self::Withdrawn => "withdrawn",
        }
    }
}

/// A call that ran after its agent had asked its own user. Only the agent says that it did.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AgentConfirmation {
    /// The entry of the call's outcome.
    pub at: Moment,
    /// The agent that asked.
    pub agent: String,
    /// The subject of the person that the call was made for.
    pub person: String,
    /// The session of the call.
    pub session: String,
}

/// A collector's report that somebody decided on a call. That person signed nothing.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ApprovalClaim {
    /// Its entry.
    pub at: Moment,
    /// The agent of the event.
    pub agent: String,
    /// The session of the event.
    pub session: String,
    /// What is claimed.
    pub claim: v1::ApprovalResolved,
}

/// The requests of a tenant, and apart from them the claims.
#[derive(Clone, Debug, Default)]
pub struct Approvals {
    /// Oldest first. One that only its answer shows has no `intent`.
    pub requests: Vec<v1::Approval>,
    /// Oldest first.
    pub claims: Vec<ApprovalClaim>,
    /// Oldest first.
    pub confirmations: Vec<AgentConfirmation>,
    /// The position of the newest request for each session and action digest.
    newest: BTreeMap<RequestKey, usize>,
    /// The calls that repeat a waiting request, by entry, each with the position of that request.
    repeats: BTreeMap<u64, (usize, v1::Approval)>,
}

impl Approvals {
    /// Adds the next entry.
    pub fn add(&mut self, entry: &LogEntry) {
        let uses_approval = call::findings(entry)
            .any(|finding| finding.kind() == FindingKind::Approved)
            || call::has_built_in(entry, CONFIRMED_WITH_PASSKEY);

        match (action_of(entry), call::event_body(entry)) {
            (Some(Action::ResolveApproval(answer)), _) => {
                let key = (answer.session_id, answer.action_digest);
                record_answer(self.resolved(key, answer.intent_index), entry);
            }
            (Some(Action::WithdrawApproval(answer)), _) => {
                let key = (answer.session_id, answer.action_digest);
                record_answer(self.withdrawn(key, answer.intent_index), entry);
            }
            (_, Some(Body::ApprovalResolved(claim))) => self.claims.push(ApprovalClaim {
                at: Moment::from_entry(entry),
                agent: entry.agent_id().to_owned(),
                session: call::session_id(entry).to_owned(),
                claim: claim.clone(),
            }),
            _ if call::has_built_in(entry, CONFIRMED_IN_AGENT) => self.confirm(entry),
            (_, Some(Body::ActionIntent(intent))) if uses_approval => self.consume(entry, intent),
            (_, Some(Body::ActionIntent(intent))) => self.ask(entry, intent),
            _ => (),
        }
    }

    /// Forgets the claims before a moment, and the requests that were over by then.
    pub fn forget_before(&mut self, start: Moment) {
        let lasts = |request: &v1::Approval| {
            let steps = [
                request.intent_index,
                request.resolved_index,
                request.withdrawn_index,
                request.used_by_index,
            ];
            let is_open = match ApprovalState::at(request, start.unix_ns) {
                ApprovalState::Pending => true,
                ApprovalState::Resolved {
                    verdict,
                    expires_unix_ns,
                } => verdict == Verdict::Allow && expires_unix_ns > start.unix_ns,
                ApprovalState::Stale(_)
                | ApprovalState::Withdrawn { .. }
                | ApprovalState::Used { .. } => false,
            };
            is_open || steps.iter().any(|index| *index >= start.index)
        };

        self.requests.retain(lasts);
        self.claims.retain(|claim| claim.at.index >= start.index);
        self.confirmations
            .retain(|confirmation| confirmation.at.index >= start.index);
        self.newest.clear();
        self.repeats.clear();
    }

    /// Returns the request that a call made, repeated or used.
    pub fn for_call(&self, entry: &LogEntry) -> Option<&v1::Approval> {
        let digest = &entry.decision.as_ref()?.action_digest;
        let stated = call::relations(entry).map(|it| it.approval_index);
        self.requests.iter().rfind(|request| {
            let is_asked =
                request.action_digest == *digest && request.intent_index <= entry.index.0;
            is_asked
                || request.used_by_index == entry.index.0
                || stated == Some(request.intent_index)
        })
    }

    pub(crate) fn confirm(&mut self, outcome: &LogEntry) {
        let attribution = outcome
            .event
            .as_ref()
            .and_then(|event| event.attribution.as_ref());
        let person = attribution.and_then(|attribution| attribution.initiator.as_ref());

        self.confirmations.push(AgentConfirmation {
            at: Moment::from_entry(outcome),
            agent: outcome.agent_id().to_owned(),
            person: person.map_or("", |person| &person.subject).to_owned(),
            session: call::session_id(outcome).to_owned(),
        });
    }

    fn ask(&mut self, entry: &LogEntry, intent: &v1::ActionIntent) {
        let (Some(event), Some(decision)) = (&entry.event, &entry.decision) else {
            return;
        };
        let key = (
            call::session_id(entry).to_owned(),
            decision.action_digest.clone(),
        );

        // A request that is dated later than this call has ended with a repair of time.
        let still_waits = |known: &v1::Approval| {
            let waited_ns = entry.committed_unix_ns.checked_sub(known.asked_unix_ns);
            known.verdict() == Verdict::Unspecified
                && waited_ns.is_some_and(|ns| ns <= APPROVAL_WAIT_NS)
        };
        if decision.action_digest.is_empty() {
            return;
        }

        let attribution = event.attribution.as_ref();
        let request = v1::Approval {
            tenant_id: event.tenant_id.clone(),
            session_id: key.0.clone(),
            agent_id: entry.agent_id().to_owned(),
            intent_index: entry.index.0,
            requester: attribution.and_then(|attribution| attribution.initiator.clone()),
            rules: call::deciding_rules(entry).map(str::to_owned).collect(),
            action_digest: key.1.clone(),
            asked_unix_ns: entry.committed_unix_ns,
            observed_unix_ns: event.observed_unix_ns,
            intent: Some(intent.clone()),
            ..Default::default()
        };

        let newest = self.newest.get(&key).copied();
        if let Some(at) = newest.filter(|at| self.requests.get(*at).is_some_and(still_waits)) {
            self.repeats.insert(entry.index.0, (at, request));
        } else {
            self.newest.insert(key, self.requests.len());
            self.requests.push(request);
        }
    }

    /// Returns the request that a grant or a refusal is for.
    fn resolved(&mut self, key: RequestKey, intent_index: u64) -> &mut v1::Approval {
        // The ledger moves a waiting request to a repeated call if other rules hold that one.
        if let Some((at, repeat)) = self.repeats.remove(&intent_index)
            && let Some(request) = self.requests.get_mut(at)
        {
            *request = repeat;
        }

        // If its own entry was not added, a repeat may have been.
        let unanswered = self.newest.get(&key).copied().filter(|at| {
            self.requests
                .get(*at)
                .is_some_and(|it| it.verdict() == Verdict::Unspecified)
        });
        let known = self.position_of(intent_index).or(unanswered);

        let at = known.unwrap_or(self.requests.len());
        self.newest.insert(key.clone(), at);
        self.get_or_insert(at, key, intent_index)
    }

    /// Returns the request that a withdrawal is for. Its action may have been requested again.
    fn withdrawn(&mut self, key: RequestKey, intent_index: u64) -> &mut v1::Approval {
        let at = self
            .position_of(intent_index)
            .unwrap_or(self.requests.len());
        self.get_or_insert(at, key, intent_index)
    }

    /// Returns the newest request for an action, and takes it as the one in this entry.
    pub(crate) fn newest_as(&mut self, key: RequestKey, intent_index: u64) -> &mut v1::Approval {
        let at = *self
            .newest
            .entry(key.clone())
            .or_insert(self.requests.len());
        self.get_or_insert(at, key, intent_index)
    }

    fn position_of(&self, intent_index: u64) -> Option<usize> {
        self.requests
            .iter()
            .rposition(|it| it.intent_index == intent_index)
    }

    fn get_or_insert(
        &mut self,
        at: usize,
        (session_id, action_digest): RequestKey,
        intent_index: u64,
    ) -> &mut v1::Approval {
        if at == self.requests.len() {
            self.requests.push(v1::Approval {
                session_id,
                action_digest,
                ..Default::default()
            });
        }

        let request = self
            .requests
            .get_mut(at)
            .expect("positions are those of the list");
        request.intent_index = intent_index;
        request
    }

    /// Links a call to the approval that it used. A call that only an approval's scope allows has
    /// none.
    fn consume(&mut self, entry: &LogEntry, intent: &v1::ActionIntent) {
        if let Some(relations) = call::relations(entry) {
            let used = self
                .requests
                .iter_mut()
                .rfind(|it| it.intent_index == relations.approval_index);
            if let Some(request) = used.filter(|_| !relations.by_scope) {
                request.used_by_index = entry.index.0;
            }
            return;
        }

        let session = call::session_id(entry);
        let is_for_call = |request: &v1::Approval| {
            let fate = ApprovalState::at(request, entry.committed_unix_ns).fate();
            fate == ApprovalFate::Unused
                && request.expires_unix_ns > entry.committed_unix_ns
                && request.agent_id == entry.agent_id()
                && request
                    .intent
                    .as_ref()
                    .is_some_and(|asked| is_same_call(asked, intent))
        };

        let found = self
            .newest
            .range((session.to_owned(), Vec::new())..)
            .take_while(|((other, _), _)| other == session)
            .map(|(_, at)| *at)
            .find(|at| self.requests.get(*at).is_some_and(is_for_call));
        if let Some(request) = found.and_then(|at| self.requests.get_mut(at)) {
            request.used_by_index = entry.index.0;
        }
    }
}

/// Notes the answer or the withdrawal in an entry.
pub(crate) fn record_answer(request: &mut v1::Approval, entry: &LogEntry) {
    let signed = v1::OperatorDecision::new(entry.index.0, entry.committed_unix_ns, &entry.body);
    if let Some(Action::ResolveApproval(answer)) = action_of(entry) {
        request
            .approvers
            .extend(answer.approvers.into_iter().map(|approver| v1::Approver {
                entry_index: entry.index.0,
                expires_unix_ns: answer.expires_unix_ns,
                ..approver
            }));
        if answer.partial {
            return;
        }

        request.verdict = answer.verdict;
        request.expires_unix_ns = answer.expires_unix_ns;
        request.confirmation = answer.confirmation;
        request.scope_until_unix_ns = answer.scope_until_unix_ns;
        request.resolved_index = entry.index.0;
        request.resolution = signed;
        return;
    }

    // The answer that it takes back may be in an entry that was not added.
    if request.verdict() == Verdict::Unspecified {
        request.set_verdict(Verdict::Allow);
    }
    request.withdrawn_index = entry.index.0;
    request.withdrawal = signed;
}

/// Each retry has a new call id.
fn is_same_call(one: &v1::ActionIntent, other: &v1::ActionIntent) -> bool {
    let without_id = |intent: &v1::ActionIntent| {
        let mut intent = intent.clone();
        intent.tool.iter_mut().for_each(|tool| tool.call_id.clear());
        intent
    };
    one.action_digest == other.action_digest && without_id(one) == without_id(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 2 * APPROVAL_WAIT_NS;

    fn request(observed_unix_ns: u64, over_by_index: u64) -> v1::Approval {
        v1::Approval {
            asked_unix_ns: NOW,
            observed_unix_ns,
            over_by_index,
            ..Default::default()
        }
    }

    #[test]
    fn unanswered_request_is_pending_until_stale() {
        let earlier_release = 0;
        for (request, now, expected) in [
            (request(NOW, 0), NOW, ApprovalState::Pending),
            (request(earlier_release, 0), NOW, ApprovalState::Pending),
            (
                request(1, 0),
                NOW,
                ApprovalState::Stale(StaleReason::Imported),
            ),
            (
                request(1, 7),
                NOW,
                ApprovalState::Stale(StaleReason::Imported),
            ),
            (
                request(NOW, 7),
                NOW,
                ApprovalState::Stale(StaleReason::Finished(7)),
            ),
            (
                request(NOW, 0),
                NOW + APPROVAL_WAIT_NS + 1,
                ApprovalState::Stale(StaleReason::Expired),
            ),
        ] {
            assert_eq!(ApprovalState::at(&request, now), expected, "{request:?}");
        }
    }

    #[test]
    fn withdrawal_leaves_a_newer_request_alone_after_layout_2() {
        type Lookup = fn(&mut Approvals, RequestKey, u64) -> &mut v1::Approval;
        let lookups: [(Lookup, _); 2] = [
            (Approvals::withdrawn, [9, 0]),
            (Approvals::newest_as, [0, 9]),
        ];
        for (find, expected) in lookups {
            let mut approvals = Approvals::default();
            approvals
                .requests
                .extend([3, 7].map(|intent_index| v1::Approval {
                    intent_index,
                    ..Default::default()
                }));
            approvals.newest.insert(RequestKey::default(), 1);

            find(&mut approvals, RequestKey::default(), 3).withdrawn_index = 9;

            let found: Vec<_> = approvals
                .requests
                .iter()
                .map(|it| it.withdrawn_index)
                .collect();
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn answered_request_is_never_stale() {
        let granted = v1::Approval {
            verdict: Verdict::Allow.into(),
            expires_unix_ns: 5,
            ..request(1, 0)
        };
        assert_eq!(
            ApprovalState::at(&granted, NOW),
            ApprovalState::Resolved {
                verdict: Verdict::Allow,
                expires_unix_ns: 5
            }
        );
        assert_eq!(
            ApprovalState::at(
                &v1::Approval {
                    used_by_index: 8,
                    ..granted.clone()
                },
                NOW
            ),
            ApprovalState::Used { by_index: 8 }
        );
        assert_eq!(
            ApprovalState::at(
                &v1::Approval {
                    withdrawn_index: 9,
                    ..granted
                },
                NOW
            ),
            ApprovalState::Withdrawn { by_index: 9 }
        );
    }
}
