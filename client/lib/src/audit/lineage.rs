//! Lineage queries, verified as the pages arrive. If a node omits or adds something, the error
//! names the failed check.

use proofline_proto::{logs, v1};
use proofline_verifier::{
    AnswerError, AnswerSummary, KeyName, LogEntry, LogSegment, Policy, SpanVerifier, TrustError,
    VerifiedCheckpoint, VerifiedPage,
};
use thiserror::Error;
use tonic::Streaming;

use crate::connection::{
    client::{Client, with_timeout},
    fault::Fault,
    known_logs::KnownLogs,
    retry::CallError,
};

/// An error fetching or verifying a lineage result.
#[derive(Debug, Error)]
pub enum LineageError {
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The stream broke.
    #[error("the answer broke off after {pages} pages: {fault}")]
    Broken {
        /// Number of pages received.
        pages: u64,
        /// The stream's error.
        fault: Fault,
    },
    /// The result's checkpoint is not trusted under the policy.
    #[error("the answer's checkpoint is not trusted: {0}")]
    Untrusted(#[from] TrustError),
    /// A page is proven wrong, or cannot be read.
    #[error("the answer fails the check {check}: {0}", check = .0.check().as_str())]
    Refused(#[from] AnswerError),
}

/// One page of a lineage result, with its verified content.
#[derive(Clone, Debug, PartialEq)]
pub struct TracedPage {
    /// The page, as the node sent it. A result over several logs has parts, and each numbers its
    /// pages from 0.
    pub page: v1::LineagePage,
    /// Its verified content.
    pub verified: VerifiedPage,
}

/// A streaming lineage result.
#[derive(Debug)]
pub struct Lineage {
    client: Client,
    policy: Policy,
    request: v1::TraceLineageRequest,
    /// The stream of the current part; `None` if the policy does not cover the logs of the query.
    stream: Option<Streaming<v1::LineagePage>>,
    verifier: SpanVerifier,
    /// The checkpoint of the current part.
    part: Option<VerifiedCheckpoint>,
    newest: Option<VerifiedCheckpoint>,
    untrusted: Option<TrustError>,
    pages: u64,
}

impl Client {
    /// Runs a lineage query. The node records the caller before it responds, and the client fails
    /// over only until a node has responded. Every log in the window is queried, and queried again
    /// for the keys that the other logs lead to.
    ///
    /// The entries that prove a time window may belong to another tenant. A caller who may not see
    /// them gets the result for the index window that the node reports: [`AnswerSummary::question`]
    /// then has no times.
    ///
    /// It follows only the keys that the entries of the window name. [`Self::walk`] also reads
    /// outcomes, inherited credentials, tokens and links from other times.
    pub async fn query(
        &self,
        policy: Policy,
        request: v1::TraceLineageRequest,
    ) -> Result<Lineage, CallError> {
        self.learn_logs().await?;
        let mut question = request.question.clone().unwrap_or_default();
        loop {
            let (known, policy) = (self.known_logs(), self.followed(&policy).await);
            let mut lineage = Lineage::new(self, policy, &request, question.clone(), &known);
            if lineage.untrusted.is_some() {
                return Ok(lineage);
            }
            match lineage.ask_next().await {
                // The log ended just now, or the node that listed the logs was behind.
                _ if self.newest_log() > known.newest() => {}
                Err(error)
                    if (question.from_unix_ns, question.to_unix_ns) != (0, 0)
                        && let Some((from, to)) = window_in(&error) =>
                {
                    question = self.by_index(&request, question, from, to).await?;
                }
                asked => return asked.map(|()| lineage),
            }
        }
    }

    /// Returns the same query with indexes instead of times. `window` is their index range in the
    /// first log queried.
    async fn by_index(
        &self,
        request: &v1::TraceLineageRequest,
        question: v1::LineageQuestion,
        from_index: u64,
        mut to_index: u64,
    ) -> Result<v1::LineageQuestion, CallError> {
        let (known, first) = (self.known_logs(), logs::log_of(from_index));
        let mut last = log_at(&known, question.to_unix_ns);
        while known
            .misdated(last)
            .is_some_and(|stretch| question.to_unix_ns > stretch.after_unix_ns)
        {
            last += 1;
        }

        if question.to_unix_ns == 0 && first < known.newest() {
            to_index = question.to_index;
        } else if last > first {
            let request = v1::TraceLineageRequest {
                question: Some(question.clone()),
                ..request.clone()
            };
            match self.for_log(last).send(&request).await {
                Err(error) => to_index = window_in(&error).ok_or(error)?.1,
                // That log names no index, so the window stays open: too wide rather than too
                // narrow.
                Ok(_) => to_index = 0,
            }
        } else if let Some(loss) = known
            .end(first)
            .and_then(v1::Predecessor::loss)
            .filter(|loss| loss.size == to_index)
        {
            // Nothing shows that the lost entries came after the time.
            to_index = loss.lost().end + u64::from(loss.from_backup);
        }
        Ok(v1::LineageQuestion {
            from_index,
            to_index,
            from_unix_ns: 0,
            to_unix_ns: 0,
            ..question
        })
    }
}

/// Returns the index window that a refusal gives instead of times.
fn window_in(error: &CallError) -> Option<(u64, u64)> {
    let CallError::Refused(refusal) = error else {
        return None;
    };
    refusal.number("from_index").zip(refusal.number("to_index"))
}

/// Returns the newest log that began before a time, from unverified data. A result that starts too
/// late verifies as incomplete.
pub(super) fn log_at(known: &KnownLogs, unix_ns: u64) -> u32 {
    let ended_at = |log: &v1::LogSummary| match log.end.as_ref()?.loss() {
        Some(loss) => Some(loss.at_unix_ns),
        None => Some(
            LogEntry::parse(&log.last.as_ref()?.entry)
                .ok()?
                .committed_unix_ns,
        ),
    };
    let has_ended = |(number, log): &(u32, &v1::LogSummary)| {
        let latest = |at| {
            known
                .misdated(*number)
                .map_or(at, |stretch| stretch.latest(at))
        };
        ended_at(log).is_some_and(|at| latest(at) < unix_ns)
    };
    (0..)
        .zip(known.summaries())
        .take_while(has_ended)
        .last()
        .map_or(0, |(number, _)| number + 1)
}

impl Lineage {
    fn new(
        client: &Client,
        policy: Policy,
        request: &v1::TraceLineageRequest,
        question: v1::LineageQuestion,
        known: &KnownLogs,
    ) -> Self {
        let origin = known.newest_origin();
        let trusted = policy.newest_log(origin);
        let newest = known.newest().max(trusted.unwrap_or(0));
        let first = logs::log_of(question.from_index)
            .max(log_at(known, question.from_unix_ns))
            .min(newest);
        let last = question
            .to_index
            .checked_sub(1)
            .map_or(newest, logs::log_of)
            .min(newest);
        let untrusted = KeyName::parse(origin)
            .ok()
            .filter(|_| trusted.is_some_and(|trusted| trusted < newest));
        Self {
            verifier: SpanVerifier::new(&policy, origin, question, first..=last),
            untrusted: untrusted.map(|origin| TrustError::UnknownSuccessor { origin }),
            client: client.clone(),
            policy,
            request: request.clone(),
            stream: None,
            part: None,
            newest: None,
            pages: 0,
        }
    }

    /// Requests the next part of the result, if there is one.
    async fn ask_next(&mut self) -> Result<(), CallError> {
        if let Some((log, question)) = self.verifier.next_question() {
            let request = v1::TraceLineageRequest {
                question: Some(question.clone()),
                ..self.request.clone()
            };
            self.client = self.client.for_log(log);
            (self.stream, self.part) = (Some(self.client.send(&request).await?), None);
        }
        Ok(())
    }

    /// Returns the next page once it is verified, or `None` after the last page received.
    ///
    /// # Errors
    /// [`LineageError`]. Nothing after an error may be trusted.
    pub async fn next(&mut self) -> Result<Option<TracedPage>, LineageError> {
        if let Some(error) = &self.untrusted {
            return Err(error.clone().into());
        }
        if self.part.is_some() {
            self.ask_next().await?;
        }
        let within = self.client.retry().within;
        let broken = |fault| LineageError::Broken {
            pages: self.pages,
            fault,
        };
        let Some(stream) = &mut self.stream else {
            return Ok(None);
        };
        let Some(page) = with_timeout(within, stream.message())
            .await
            .map_err(broken)?
        else {
            return Ok(None);
        };
        let checkpoint = match &mut self.part {
            Some(checkpoint) => checkpoint,
            none => none.insert(self.client.trusted(&self.policy, &page.checkpoint).await?),
        };
        let verified = self.verifier.push(&page, checkpoint, &page.checkpoint)?;
        if self
            .newest
            .as_ref()
            .is_none_or(|newest| newest.size < checkpoint.size)
        {
            self.newest = Some(checkpoint.clone());
        }
        self.pages += 1;
        Ok(Some(TracedPage { page, verified }))
    }

    /// Returns the newest checkpoint of the result, once a page has arrived.
    pub fn checkpoint(&self) -> Option<&VerifiedCheckpoint> {
        self.newest.as_ref()
    }

    /// Returns the checkpoint of the page that came last.
    pub(super) fn page_checkpoint(&self) -> Option<&VerifiedCheckpoint> {
        self.part.as_ref()
    }

    /// Returns the range of each log that the result covers so far.
    pub fn stretches(&self) -> &[LogSegment] {
        self.verifier.stretches()
    }

    /// Finishes the result and returns its summary, or `None` if no page arrived.
    pub fn finish(self) -> Option<AnswerSummary> {
        self.verifier.finish()
    }
}
