//! Searches a tenant's prompts, arguments and results, by decrypting them one by one. There is no
//! index, so nothing outlives an erasure.
//!
//! It walks the entries, not the stored payloads, so that it can count what it could not search. Of
//! an ended log that this node does not serve, it walks the entries that are kept with the payloads.
//! The text stays in this module: it is in no entry, error or log line.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::stream;
use proofline_ledger::{CommittedPayload, EntryIndex, Refusal, first_at, listing};
use proofline_proto::{
    Reason,
    content::{self, ContentKind, DroppedPayload},
    logs,
    v1::{
        self, AccessKind, AccessRecorded, SearchEnd, SearchPayloadsResponse, SearchScope,
        event::Body,
    },
};
use prost::Message as _;
use tonic::{Request, Status};

use super::{
    ResponseStream,
    matcher::{Case, Matcher},
    paced,
    read::is_tenant,
};
use crate::{
    api::{
        access::Rpc,
        grpc::{
            authenticate,
            status::{log_ended, malformed, refusal_status},
        },
    },
    context::NodeContext,
    payloads::{KeyCache, Vault, VaultError},
    storage::state::{EndedLog, EndedLogs, StateDb},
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
    source: Source,
    /// The next response. Its indexes are those of the log that is being searched.
    progress: SearchPayloadsResponse,
}

/// Where the entries of a log are.
enum Source {
    Newest,
    Ended(Arc<EndedLog>),
    Vault,
}

impl NodeContext {
    pub(super) async fn search_payloads(
        &self,
        request: Request<v1::SearchPayloadsRequest>,
    ) -> Result<ResponseStream<SearchPayloadsResponse>, Status> {
        let (caller, request) = authenticate(request)?;
        let scope = request.scope.clone().unwrap_or_default();
        self.check_tenant(&caller, Rpc::SearchPayloads, &scope.tenant_id)?;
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
        let (log, range) = self
            .read_applied(move |state| Ok((state.log(), range_in(state, &period)?)))
            .await?;
        let case = if request.case_sensitive {
            Case::Sensitive
        } else {
            Case::Insensitive
        };
        let matcher = Matcher::new(&request.text, case);
        let mut search = Search {
            scope,
            matcher,
            matches_left: request.limit as usize,
            deadline: Instant::now() + SEARCH_TIMEOUT,
            source: Source::Newest,
            progress: SearchPayloadsResponse::default(),
        };
        search.begin(range);

        let node = self.clone();
        let step = move |mut search: Search| {
            let node = node.clone();
            let caller = caller.clone();
            async move {
                if search.progress.end() != SearchEnd::Unspecified {
                    return Ok(None);
                }

                // Between two steps, the role may have been revoked or the log may have ended.
                node.check_tenant(&caller, Rpc::SearchPayloads, &search.scope.tenant_id)?;
                let state = node.state.view();
                if state.log() != log {
                    return Err(log_ended(&node.newest_origin()));
                }

                node.read_vault(move |vault, store| {
                    Ok(Some((search.step(vault, &state, store.ended())?, search)))
                })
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

/// Resolves the period to entries of one log.
fn range_in(
    state: &StateDb,
    scope: &SearchScope,
) -> Result<Range<u64>, proofline_ledger::StoreFault> {
    let size = listing::head(state)?.size;
    let first_index = first_at(state, scope.from_unix_ns, size)?;
    let end = if scope.to_unix_ns == 0 {
        size.0
    } else {
        first_at(state, scope.to_unix_ns, size)?
    };
    Ok(first_index..end)
}

impl Search {
    /// Turns to the entries of one log. The search runs backwards, so it begins at their end.
    fn begin(&mut self, range: Range<u64>) {
        let end = match self.scope.before_index {
            0 => range.end,
            before => range.end.min(before),
        };
        self.progress.first_index = range.start;
        self.progress.end_index = end.max(range.start);
        self.progress.reached_index = self.progress.end_index;
    }

    fn is_at_start_of_log(&self) -> bool {
        self.progress.reached_index == self.progress.first_index
    }

    /// Returns the log before this one, if the period may begin there.
    fn earlier_log(&self) -> Option<u32> {
        let first = self.progress.first_index;
        logs::log_of(first)
            .checked_sub(1)
            .filter(|_| logs::within(first) == 0)
    }

    fn begin_log(
        &mut self,
        log: u32,
        state: &StateDb,
        ended: &EndedLogs,
    ) -> Result<(), VaultError> {
        let whole = logs::first(log)..logs::first(log + 1);
        if (1..=whole.start).contains(&self.scope.before_index) {
            self.begin(whole);
        } else if let Ok(Some(ended)) = ended.get(state, log) {
            self.begin(range_in(&ended.state, &self.scope)?);
            self.source = Source::Ended(ended);
        } else {
            self.begin(whole);
            self.source = Source::Vault;
            self.progress.ended_logs_skipped = true;
        }
        Ok(())
    }

    /// Returns some entries before those that were searched, the last first, each with its index.
    fn next_entries(
        &self,
        vault: &Vault,
        newest: &StateDb,
    ) -> Result<Vec<(u64, Vec<u8>)>, VaultError> {
        let (first, to) = (self.progress.first_index, self.progress.reached_index);
        let state = match &self.source {
            Source::Newest => newest,
            Source::Ended(ended) => &ended.state,
            Source::Vault => {
                let copy = vault.copy_before(to)?.filter(|(index, _)| *index >= first);
                return Ok(Vec::from_iter(copy));
            }
        };

        let from = to.saturating_sub(ENTRIES_AT_ONCE as u64).max(first);
        let entries = listing::entries(state, EntryIndex(from), EntryIndex(to), ENTRIES_AT_ONCE)?;
        if entries.len() as u64 != to - from {
            return Err(VaultError::Database {
                action: "searching",
                reason: format!("some of the entries {from} to {to} are missing"),
            });
        }
        Ok((from..to).rev().zip(entries.into_iter().rev()).collect())
    }

    /// Searches for a short while, and returns the response.
    fn step(
        &mut self,
        vault: &Vault,
        state: &StateDb,
        ended: &EndedLogs,
    ) -> Result<SearchPayloadsResponse, VaultError> {
        let until = Instant::now() + STEP_TIME;
        let mut keys = KeyCache::default();
        let is_due = |search: &Self| search.matches_left == 0 || Instant::now() >= until;
        let period = match self.scope.to_unix_ns {
            0 => self.scope.from_unix_ns..u64::MAX,
            to => self.scope.from_unix_ns..to,
        };

        while !is_due(self) {
            if self.is_at_start_of_log() {
                let Some(log) = self.earlier_log() else {
                    break;
                };
                self.begin_log(log, state, ended)?;
                continue;
            }

            let entries = self.next_entries(vault, state)?;
            if entries.is_empty() {
                self.progress.reached_index = self.progress.first_index;
            }
            for (index, entry) in entries {
                let mut payloads =
                    CommittedPayload::all_of(&entry, |event, _| self.is_in_scope(event));
                payloads.retain(|it| period.contains(&it.committed.0));
                for payload in payloads {
                    self.visit(vault, state, &mut keys, &payload)?;
                }

                self.progress.reached_index = index;
                if is_due(self) {
                    break;
                }
            }
        }

        self.progress.counts.get_or_insert_default();
        if self.is_at_start_of_log() && self.earlier_log().is_none() {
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
            None if DroppedPayload::from_commitment(&payload.commitment).is_some()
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
                    let own_log = match &self.source {
                        Source::Ended(ended) => &ended.state,
                        Source::Newest | Source::Vault => state,
                    };
                    self.progress
                        .matches
                        .push(found(own_log, payload, excerpt)?);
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
        session_id: event.session_id().to_owned(),
        agent_id: event.agent_id().to_owned(),
        tool: payload.tool(state)?.map_or_else(String::new, name),
        verdict: payload.verdict().into(),
        name: searched_kind(event).name().to_owned(),
        excerpt,
    })
}
