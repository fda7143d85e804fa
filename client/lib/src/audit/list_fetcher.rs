//! Fetches the lists that a walk or an audit lacks, many keys in each query.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proofline_proto::{
    Reason, logs,
    test_limits::Limit,
    v1::{self, Dimension, LineageDirection},
};
use proofline_verifier::{
    AnswerVerifier, EntryKey, Policy, STARTS_MAX,
    internal::{MissingList, ProvenLists},
};
use prost::Message as _;
use tonic::Streaming;

use super::lineage::{LineageError, TracedPage};
use crate::connection::{
    client::{Client, with_timeout},
    fault::Fault,
    retry::CallError,
};

/// The bytes of the keys in one query. A node records each query, and accepts 16 KiB.
const KEY_BYTES_MAX: usize = 15 * 1024;

/// Asks for lists, one query after the other.
#[derive(Debug)]
pub(super) struct ListFetcher {
    client: Client,
    policy: Policy,
    request: v1::TraceLineageRequest,
    queries: VecDeque<v1::LineageQuestion>,
    /// No query is sent twice, so that a node cannot keep a walk going.
    planned: BTreeSet<Vec<u8>>,
    answer: Option<OpenAnswer>,
    /// The ended logs that nobody serves.
    pub(super) unserved: BTreeSet<u32>,
    /// How many more entries and lists it may read.
    pub(super) budget: u64,
    pub(super) pages: u64,
}

#[derive(Debug)]
struct OpenAnswer {
    query: v1::LineageQuestion,
    stream: Streaming<v1::LineagePage>,
    verifier: Option<AnswerVerifier>,
}

impl ListFetcher {
    /// `request` gives the kind and the purpose of each query.
    pub(super) fn new(
        client: &Client,
        policy: Policy,
        request: v1::TraceLineageRequest,
        budget: u64,
    ) -> Self {
        Self {
            client: client.clone(),
            policy,
            request,
            queries: VecDeque::new(),
            planned: BTreeSet::new(),
            answer: None,
            unserved: BTreeSet::new(),
            budget: Limit::WalkEntries.or(budget),
            pages: 0,
        }
    }

    /// Plans the queries for missing lists. Returns whether there are any.
    pub(super) async fn plan(&mut self, missing: &[MissingList]) -> bool {
        self.policy = self.client.followed(&self.policy).await;
        for is_for_outcomes in [false, true] {
            if self.budget > 0 && self.queries.is_empty() {
                self.plan_lists(
                    missing
                        .iter()
                        .filter(|list| list.is_for_outcomes == is_for_outcomes),
                );
            }
        }
        !self.queries.is_empty()
    }

    /// Plans a query that shows how far the newest log has lists. No session has its id.
    pub(super) fn plan_probe(&mut self, tenant: &str) {
        let key = v1::Key {
            dimension: Dimension::Session.into(),
            tenant_id: tenant.to_owned(),
            value: "\n".to_owned(),
        };
        self.queries.push_back(v1::LineageQuestion {
            starts: vec![key],
            from_index: logs::first(self.client.newest_log()),
            ..Default::default()
        });
    }

    fn plan_lists<'a>(&mut self, missing: impl Iterator<Item = &'a MissingList> + Clone) {
        // The query for a session's children also gives the session's own list.
        let place = |list: &'a MissingList| (&list.subject, list.window.start, list.window.end);
        let with_children: BTreeSet<_> = missing
            .clone()
            .filter(|it| it.key.dimension == Dimension::ParentSession)
            .map(place)
            .collect();

        // The keys of one query share a window. Its start is the earliest that one of them needs.
        let mut groups = BTreeMap::<(Dimension, u64), BTreeMap<&EntryKey, u64>>::new();
        for list in missing {
            let is_included =
                list.key.dimension == Dimension::Session && with_children.contains(&place(list));
            let can_be_asked = (1..KEY_BYTES_MAX).contains(&list.key.value.len())
                && !self.unserved.contains(&logs::log_of(list.window.start));
            if can_be_asked && !is_included {
                let start = groups
                    .entry((list.key.dimension, list.window.end))
                    .or_default()
                    .entry(&list.key)
                    .or_insert(u64::MAX);
                *start = list.window.start.min(*start);
            }
        }

        for ((dimension, end), keys) in groups {
            let mut keys = Vec::from_iter(keys);
            keys.sort_by_key(|(_, start)| *start);

            let mut rest = keys.as_slice();
            while let Some((_, start)) = rest.first() {
                let starts = starts_that_fit(rest.iter().map(|(key, _)| key.to_message()));
                rest = rest.split_at(starts.len()).1;

                let query = self.query(dimension, starts, *start..end);
                if self.planned.insert(query.encode_to_vec()) {
                    self.queries.push_back(query);
                }
            }
        }
    }

    fn query(
        &self,
        dimension: Dimension,
        starts: Vec<v1::Key>,
        window: std::ops::Range<u64>,
    ) -> v1::LineageQuestion {
        let known = self.client.known_logs();
        let ended = self
            .policy
            .ended_logs(known.newest_origin())
            .find(|it| it.number() == logs::log_of(window.start));
        let to_index = ended.map_or(window.end, |it| it.end().window_end(true).min(window.end));

        let mut query = v1::LineageQuestion {
            starts,
            from_index: window.start.min(to_index),
            to_index,
            ..Default::default()
        };
        if dimension == Dimension::ParentSession {
            query.set_direction(LineageDirection::Down);
            query
                .starts
                .iter_mut()
                .for_each(|key| key.set_dimension(Dimension::Session));
        }
        query
    }

    /// Verifies the next page of the planned queries, and adds it to `lists`. `None` after the last,
    /// or once the budget is used up.
    pub(super) async fn next(
        &mut self,
        lists: &mut ProvenLists,
    ) -> Result<Option<TracedPage>, LineageError> {
        if self.budget == 0 {
            self.answer = None;
            self.queries.clear();
        }
        let Some(mut answer) = self.open_answer().await? else {
            return Ok(None);
        };

        let broken = |fault| LineageError::Broken {
            pages: self.pages,
            fault,
        };
        let page = with_timeout(self.client.retry().within, answer.stream.message())
            .await
            .map_err(broken)?;
        let page = page.ok_or_else(|| {
            broken(Fault::from_status(&tonic::Status::unavailable(
                "the last page is missing",
            )))
        })?;

        let verifier = match &mut answer.verifier {
            Some(verifier) => verifier,
            none => {
                let checkpoint = self.client.trusted(&self.policy, &page.checkpoint).await?;
                none.insert(
                    AnswerVerifier::new(checkpoint, &page.checkpoint).asking(answer.query.clone()),
                )
            }
        };
        let verified = verifier.push(&page)?;
        lists.add(&page, &verified, verifier.checkpoint());

        self.pages += 1;
        self.budget = self
            .budget
            .saturating_sub((verified.found.len() + page.ranges.len()) as u64);
        self.answer = (!page.last).then_some(answer);
        Ok(Some(TracedPage { page, verified }))
    }

    async fn open_answer(&mut self) -> Result<Option<OpenAnswer>, CallError> {
        if self.answer.is_some() {
            return Ok(self.answer.take());
        }

        while let Some(query) = self.queries.pop_front() {
            let log = logs::log_of(query.from_index);
            if self.unserved.contains(&log) {
                continue;
            }

            let request = v1::TraceLineageRequest {
                question: Some(query.clone()),
                ..self.request.clone()
            };
            match self.client.for_log(log).send(&request).await {
                Err(error) if is_unserved(&error) => drop(self.unserved.insert(log)),
                stream => {
                    return Ok(Some(OpenAnswer {
                        query,
                        stream: stream?,
                        verifier: None,
                    }));
                }
            }
        }
        Ok(None)
    }
}

pub(super) fn is_unserved(error: &CallError) -> bool {
    error.has_reason(Reason::LogNotHere)
}

/// Returns the first keys, as many as one query takes, and at least one.
pub(super) fn starts_that_fit(keys: impl Iterator<Item = v1::Key>) -> Vec<v1::Key> {
    let mut starts = Vec::new();
    let mut bytes = 0;
    for key in keys.take(STARTS_MAX) {
        bytes += key.encoded_len();
        if bytes > KEY_BYTES_MAX && !starts.is_empty() {
            break;
        }
        starts.push(key);
    }
    starts
}
