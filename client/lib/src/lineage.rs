//! Answers to questions, verified as they come: a node that leaves something out, or adds something, is refused by name.

use proofline_proto::{logs, v1};
use proofline_verifier::{
    AnswerError, AnswerSummary, KeyName, LogEntry, LogStretch, Policy, SpanVerifier, TrustError, VerifiedCheckpoint, VerifiedPage,
};
use thiserror::Error;
use tonic::Streaming;

use crate::{
    call::CallError,
    client::{Client, Link, timed},
    fault::Fault,
    known_logs::KnownLogs,
};

/// Why an answer is not believed, or does not come.
#[derive(Debug, Error)]
pub enum LineageError {
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The answer broke off.
    #[error("the answer broke off after {pages} pages: {fault}")]
    Broken {
        /// Pages that came.
        pages: u64,
        /// What happened.
        fault: Fault,
    },
    /// The checkpoint of the answer is not trusted under the policy.
    #[error("the answer's checkpoint is not trusted: {0}")]
    Untrusted(#[from] TrustError),
    /// A page is proven wrong, or cannot be read.
    #[error("the answer fails the check {check}: {0}", check = .0.check().as_str())]
    Refused(#[from] AnswerError),
}

/// One page of an answer, and what it adds.
#[derive(Clone, Debug, PartialEq)]
pub struct TracedPage {
    /// The page, as the node sent it. An answer over several logs has parts, and each numbers its pages from 0.
    pub page: v1::LineagePage,
    /// What it says.
    pub verified: VerifiedPage,
}

/// An answer that is coming in.
#[derive(Debug)]
pub struct Lineage {
    client: Client,
    policy: Policy,
    request: v1::TraceLineageRequest,
    /// The part that is coming in; `None` if the policy does not reach the logs of the question.
    stream: Option<Streaming<v1::LineagePage>>,
    verifier: SpanVerifier,
    /// The checkpoint of the part that is coming in.
    part: Option<VerifiedCheckpoint>,
    newest: Option<VerifiedCheckpoint>,
    untrusted: Option<TrustError>,
    pages: u64,
}

impl Client {
    /// Asks a question. The node records who asked before it answers; another is asked only as long as none answered.
    /// Every log of the window is asked, and asked again for whatever the others lead to.
    ///
    /// The entries that prove a window of time may be another tenant's. Who may not see them gets the answer for the window of indexes
    /// that the node says it has: [`AnswerSummary::question`] names no times then.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn trace(&self, policy: Policy, request: v1::TraceLineageRequest) -> Result<Lineage, CallError> {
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
                        && let Some(window) = window_in(&error) =>
                {
                    question = self.by_index(&request, question, window).await?;
                }
                asked => return asked.map(|()| lineage),
            }
        }
    }

    /// Returns the same question with indexes in the place of times. `window` is what they mean in the first log that was asked.
    async fn by_index(
        &self,
        request: &v1::TraceLineageRequest,
        question: v1::LineageQuestion,
        (from_index, mut to_index): (u64, u64),
    ) -> Result<v1::LineageQuestion, CallError> {
        let (known, first) = (self.known_logs(), logs::log_of(from_index));
        let last = log_at(&known, question.to_unix_ns);
        if question.to_unix_ns == 0 && first < known.newest() {
            to_index = question.to_index;
        } else if last > first {
            let request = v1::TraceLineageRequest { question: Some(question.clone()), ..request.clone() };
            match self.of_log(last).ask(&request).await {
                Err(error) => to_index = window_in(&error).ok_or(error)?.1,
                // That log names no index, so the window stays open: too wide rather than too narrow.
                Ok(_) => to_index = 0,
            }
        } else if let Some(loss) = known.end(first).and_then(v1::Predecessor::loss).filter(|loss| loss.size == to_index) {
            // Nothing shows that the lost entries came after the time.
            to_index = loss.lost().end;
        }
        Ok(v1::LineageQuestion { from_index, to_index, from_unix_ns: 0, to_unix_ns: 0, ..question })
    }

    async fn ask(&self, request: &v1::TraceLineageRequest) -> Result<Streaming<v1::LineagePage>, CallError> {
        let call = |link: Link| {
            let request = request.clone();
            async move { link.audit_api().trace_lineage(request).await }
        };
        self.call(call).await
    }
}

/// Returns the indexes that a refusal names in the place of times.
fn window_in(error: &CallError) -> Option<(u64, u64)> {
    let CallError::Refused(refusal) = error else { return None };
    refusal.number("from_index").zip(refusal.number("to_index"))
}

/// Returns the newest log that began before a time, by a node's word. An answer that starts too late verifies as incomplete.
fn log_at(known: &KnownLogs, unix_ns: u64) -> u32 {
    let ended_at = |log: &v1::LogSummary| match log.end.as_ref()?.loss() {
        Some(loss) => Some(loss.at_unix_ns),
        None => Some(LogEntry::parse(&log.last.as_ref()?.entry).ok()?.committed_unix_ns),
    };
    (1..).zip(known.summaries()).take_while(|(_, log)| ended_at(log).is_some_and(|at| at < unix_ns)).last().map_or(0, |(next, _)| next)
}

impl Lineage {
    fn new(client: &Client, policy: Policy, request: &v1::TraceLineageRequest, question: v1::LineageQuestion, known: &KnownLogs) -> Self {
        let origin = known.newest_origin();
        let trusted = policy.newest_log(origin);
        let newest = known.newest().max(trusted.unwrap_or(0));
        let first = logs::log_of(question.from_index).max(log_at(known, question.from_unix_ns)).min(newest);
        let last = question.to_index.checked_sub(1).map_or(newest, logs::log_of).min(newest);
        let untrusted = KeyName::parse(origin).ok().filter(|_| trusted.is_some_and(|trusted| trusted < newest));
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

    /// Asks for the next part of the answer, if one is due.
    async fn ask_next(&mut self) -> Result<(), CallError> {
        if let Some((log, question)) = self.verifier.next_question() {
            let request = v1::TraceLineageRequest { question: Some(question.clone()), ..self.request.clone() };
            self.client = self.client.of_log(log);
            (self.stream, self.part) = (Some(self.client.ask(&request).await?), None);
        }
        Ok(())
    }

    /// Returns the next page once it is verified; `None` behind the last one that came.
    ///
    /// # Errors
    /// [`LineageError`]. Nothing behind an error may be believed.
    pub async fn next(&mut self) -> Result<Option<TracedPage>, LineageError> {
        if let Some(error) = &self.untrusted {
            return Err(error.clone().into());
        }
        if self.part.is_some() {
            self.ask_next().await?;
        }
        let within = self.client.retry().within;
        let broken = |fault| LineageError::Broken { pages: self.pages, fault };
        let Some(stream) = &mut self.stream else { return Ok(None) };
        let Some(page) = timed(within, stream.message()).await.map_err(broken)? else { return Ok(None) };
        let checkpoint = match &mut self.part {
            Some(checkpoint) => checkpoint,
            none => none.insert(self.client.trusted(&self.policy, &page.checkpoint).await?),
        };
        let verified = self.verifier.push(&page, checkpoint, &page.checkpoint)?;
        if self.newest.as_ref().is_none_or(|newest| newest.size < checkpoint.size) {
            self.newest = Some(checkpoint.clone());
        }
        self.pages += 1;
        Ok(Some(TracedPage { page, verified }))
    }

    /// Returns the newest checkpoint of the answer, once a page came.
    #[must_use]
    pub fn checkpoint(&self) -> Option<&VerifiedCheckpoint> {
        self.newest.as_ref()
    }

    /// Returns what the answer covers of each log so far.
    #[must_use]
    pub fn stretches(&self) -> &[LogStretch] {
        self.verifier.stretches()
    }

    /// Ends the answer and tells how far it reaches; nothing without a page.
    #[must_use]
    pub fn finish(self) -> Option<AnswerSummary> {
        self.verifier.finish()
    }
}
