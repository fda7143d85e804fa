//! Searches a tenant's prompts, arguments and results, by decrypting them one by one. There is no
//! index, so nothing outlives an erasure.
//!
//! It walks the entries, not the stored payloads, so that it can count what it could not search.
//! The text stays in this module: it is in no entry, error or log line.

use std::time::{Duration, Instant};

use futures::stream;
use proofline_ledger::{CommittedPayload, EntryIndex, Refusal, first_at, listing};
use proofline_proto::{
    Reason,
    content::{self, ContentKind, DroppedPayload},
    v1::{
        self, AccessKind, AccessRecorded, SearchEnd, SearchPayloadsResponse, SearchScope,
        event::Body,
    },
};
use prost::Message as _;
use tonic::Status;

use super::{
    ResponseStream,
    matcher::{Case, Matcher},
    paced,
    read::is_tenant,
};
use crate::{
    api::{
        access::{Caller, Rpc, TenantScope},
        grpc::status::{log_ended, malformed, refusal_status},
    },
    context::NodeContext,
    payloads::{KeyCache, Vault, VaultError},
    storage::state::StateDb,
};

const TEXT_BYTES_MAX: usize = 1_024;
const MATCHES_MAX: u32 = 1_000;
/// Time limit of one request.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between responses, which report progress.
const STEP_TIME: Duration = Duration::from_millis(200);
const ENTRIES_AT_ONCE: usize = 128;

/// A search in progress.
struct Search {
    scope: SearchScope,
    matcher: Matcher,
    matches_left: usize,
    deadline: Instant,
    /// The next response.
    progress: SearchPayloadsResponse,
}

impl NodeContext {
    pub(super) async fn search(
        &self,
        caller: Caller,
        request: v1::SearchPayloadsRequest,
    ) -> Result<ResponseStream<SearchPayloadsResponse>, Status> {
        let scope = request.scope.clone().unwrap_or_default();
        self.check_role(
            &caller,
            Rpc::SearchPayloads,
            TenantScope::Tenant(&scope.tenant_id),
        )?;
        check_request(&request, &scope).map_err(|problem| malformed(Reason::Malformed, problem))?;

        let in_force = self.progress.borrow().apply_version;
        if in_force < 3 {
            return Err(refusal_status(&Refusal::LaterVersion {
                needed: 3,
                in_force,
            }));
        }

        let access = self.access(&caller, AccessKind::PayloadSearch, &request.purpose)?;
        let permit = self.lineage_limiter.admit(&caller.to_string())?;
        self.record(AccessRecorded {
            question: scope.encode_to_vec(),
            ..access
        })
        .await?;

        let period = scope.clone();
        let (log, progress) = self
            .read_applied(move |state| Ok((state.log(), start(state, &period)?)))
            .await?;
        let case = if request.case_sensitive {
            Case::Sensitive
        } else {
            Case::Insensitive
        };
        let matcher = Matcher::new(&request.text, case);
        let search = Search {
            scope,
            matcher,
            matches_left: request.limit as usize,
            deadline: Instant::now() + SEARCH_TIMEOUT,
            progress,
        };

        let node = self.clone();
        let step = move |mut search: Search| {
            let node = node.clone();
            let caller = caller.clone();
            async move {
                if search.progress.end() != SearchEnd::Unspecified {
                    return Ok(None);
                }

                // Between two steps, the role may have been revoked or the log may have ended.
                node.check_role(
                    &caller,
                    Rpc::SearchPayloads,
                    TenantScope::Tenant(&search.scope.tenant_id),
                )?;
                let state = node.state.view();
                if state.log() != log {
                    return Err(log_ended(&node.newest_origin()));
                }

                node.read_vault(move |vault, _| Ok(Some((search.step(vault, &state)?, search))))
                    .await
            }
        };
        Ok(paced(stream::try_unfold(search, step), permit))
    }
}

fn check_request(request: &v1::SearchPayloadsRequest, scope: &SearchScope) -> Result<(), String> {
    let kinds = [content::PROMPT, content::ARGUMENTS, content::RESULT];

    if !is_tenant(&scope.tenant_id) {
        Err(format!("{:?} is not one tenant", scope.tenant_id))
    } else if !(1..=TEXT_BYTES_MAX).contains(&request.text.len()) {
        Err(format!(
            "the text has {} bytes: give 1 to {TEXT_BYTES_MAX}",
            request.text.len()
        ))
    } else if !(1..=MATCHES_MAX).contains(&request.limit) {
        Err(format!(
            "the limit is {}: give 1 to {MATCHES_MAX}",
            request.limit
        ))
    } else if !(1..=kinds.len()).contains(&scope.names.len())
        || !scope
            .names
            .iter()
            .all(|name| kinds.contains(&name.as_str()))
    {
        Err(format!(
            "the names must be one or more of {}",
            kinds.join(", ")
        ))
    } else if (1..=scope.from_unix_ns).contains(&scope.to_unix_ns) {
        Err("the period ends before it begins".to_owned())
    } else {
        Ok(())
    }
}

/// Resolves the period to entries of the newest log.
fn start(
    state: &StateDb,
    scope: &SearchScope,
) -> Result<SearchPayloadsResponse, proofline_ledger::StoreFault> {
    let size = listing::head(state)?.size;
    let first_index = first_at(state, scope.from_unix_ns, size)?;
    let end = if scope.to_unix_ns == 0 {
        size.0
    } else {
        first_at(state, scope.to_unix_ns, size)?
    };
    let end_index = if scope.before_index == 0 {
        end
    } else {
        end.min(scope.before_index)
    }
    .max(first_index);

    let ended_logs_skipped = size.log() > 0 && first_index == size.start().0;
    Ok(SearchPayloadsResponse {
        first_index,
        end_index,
        // The search runs backwards, so it begins at the end.
        reached_index: end_index,
        ended_logs_skipped,
        ..Default::default()
    })
}

impl Search {
    /// Searches for a short while, and returns the response.
    fn step(
        &mut self,
        vault: &Vault,
        state: &StateDb,
    ) -> Result<SearchPayloadsResponse, VaultError> {
        let until = Instant::now() + STEP_TIME;
        let mut keys = KeyCache::default();
        let is_due = |search: &Self| search.matches_left == 0 || Instant::now() >= until;

        while self.progress.reached_index > self.progress.first_index && !is_due(self) {
            let to = self.progress.reached_index;
            let from = to
                .saturating_sub(ENTRIES_AT_ONCE as u64)
                .max(self.progress.first_index);
            let entries =
                listing::entries(state, EntryIndex(from), EntryIndex(to), ENTRIES_AT_ONCE)?;
            if entries.len() as u64 != to - from {
                return Err(VaultError::Database {
                    action: "searching",
                    reason: format!("some of the entries {from} to {to} are missing"),
                });
            }

            for entry in entries.iter().rev() {
                let payloads = CommittedPayload::all_of(entry, |event, _| self.is_in_scope(event));
                for payload in payloads {
                    self.visit(vault, state, &mut keys, &payload)?;
                }

                self.progress.reached_index -= 1;
                if is_due(self) {
                    break;
                }
            }
        }

        self.progress.counts.get_or_insert_default();
        if self.progress.reached_index == self.progress.first_index {
            self.progress.set_end(SearchEnd::PeriodSearched);
        } else if self.matches_left == 0 {
            self.progress.set_end(SearchEnd::LimitReached);
        } else if Instant::now() >= self.deadline {
            self.progress.set_end(SearchEnd::TimedOut);
        }

        Ok(SearchPayloadsResponse {
            matches: std::mem::take(&mut self.progress.matches),
            ..self.progress.clone()
        })
    }

    fn is_in_scope(&self, event: &v1::Event) -> bool {
        let kind = searched_kind(event).name();

        event.tenant_id == self.scope.tenant_id && self.scope.names.iter().any(|name| name == kind)
    }

    fn visit(
        &mut self,
        vault: &Vault,
        state: &StateDb,
        keys: &mut KeyCache,
        payload: &CommittedPayload,
    ) -> Result<(), VaultError> {
        let counts = self.progress.counts.get_or_insert_default();
        let plain = match vault.get_with(keys, payload) {
            Err(error) if error.is_damage() => None,
            other => other?,
        };

        let count = match &plain {
            None if DroppedPayload::of(&payload.commitment).is_some()
                && payload.erased_by(state)?.is_none() =>
            {
                &mut counts.dropped
            }
            _ if payload.erased_by(state)?.is_some() => &mut counts.erased,
            _ if vault.is_expired(state, payload)? => &mut counts.expired,
            None => &mut counts.missing,
            Some(plain) => {
                counts.cut += u64::from(content::cut_from(&plain.content).is_some());

                // The untrusted targets quote the call's own arguments too.
                let last = self.progress.matches.last();
                let is_listed = payload.commitment.name == content::UNTRUSTED_TARGETS
                    && last.is_some_and(|it| it.index == payload.index.0);
                if let Some(excerpt) = self.matcher.excerpt(&plain.content).filter(|_| !is_listed) {
                    self.progress.matches.push(found(state, payload, excerpt)?);
                    self.matches_left = self.matches_left.saturating_sub(1);
                }
                &mut counts.searched
            }
        };
        *count += 1;
        Ok(())
    }
}

/// Returns the kind as which an event's payloads are searched. Their own names are the collector's
/// choice, so they must not hide a payload.
fn searched_kind(event: &v1::Event) -> ContentKind {
    match event.body {
        Some(Body::ActionIntent(_)) => ContentKind::Arguments,
        Some(Body::ActionOutcome(_)) => ContentKind::Result,
        _ => ContentKind::Prompt,
    }
}

fn found(
    state: &StateDb,
    payload: &CommittedPayload,
    excerpt: String,
) -> Result<v1::SearchMatch, VaultError> {
    let event = payload.event();
    let agent = event
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.agent.as_ref());
    let name = |tool: v1::Tool| {
        if tool.server_id.is_empty() {
            tool.name
        } else {
            format!("{}/{}", tool.server_id, tool.name)
        }
    };

    Ok(v1::SearchMatch {
        index: payload.index.0,
        committed_unix_ns: payload.committed.0,
        session_id: event
            .session
            .as_ref()
            .map_or_else(String::new, |session| session.session_id.clone()),
        agent_id: agent.map_or_else(String::new, |agent| agent.agent_id.clone()),
        tool: payload.tool(state)?.map_or_else(String::new, name),
        verdict: payload.verdict().into(),
        name: searched_kind(event).name().to_owned(),
        excerpt,
    })
}
