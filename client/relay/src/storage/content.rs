//! A tenant's privacy filter and content queue: what the relay stores of prompts, arguments and
//! results.

use std::{path::Path, time::Duration};

use anyhow::{Result, anyhow};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use proofline_client::{
    ArgumentStorage, Client, Collector, Content, ContentError, ContentLimits, ContentPolicy,
    ContentQueue, KeyError, Privacy, PrivacyError, QueueMark,
};
use proofline_proto::{
    content::{ARGUMENTS, ContentKind, RESULT},
    v1::{self, event::Body},
};
use serde_json::Value;
use tokio::time::Instant;

use crate::{
    config::{ContentLevel, TenantConfig, redactor},
    protocol::{
        request::{EventReport, Payload},
        response::ApiError,
    },
    storage::fault::{Fault, FaultCause},
};

const PAYLOADS_MAX: usize = 16;
/// Content whose event was never sent is destroyed after this time, or up to twice as long.
const UNCLAIMED_TIMEOUT: Duration = Duration::from_mins(4);

#[derive(Clone, Debug)]
pub(crate) struct TenantContent {
    pub(crate) privacy: Privacy,
    pub(crate) policy: ContentPolicy,
    pub(crate) queue: ContentQueue,
    level: ContentLevel,
}

impl TenantContent {
    pub(crate) fn open(
        config: &TenantConfig,
        callers: usize,
        client: &Client,
        collector_id: &str,
        directory: &Path,
    ) -> Result<Self> {
        let privacy = Privacy::new(client, directory).with_redactor(redactor(config)?);

        let mut limits = ContentLimits::default();
        limits.bytes = config.content_max_mib.saturating_mul(1 << 20);
        limits.callers = callers;
        // `UnclaimedSweep` decides instead, because it knows what has been delivered.
        limits.unclaimed_timeout = None;

        let path = directory.join("content");
        let open_error = |error: std::io::Error| match error.kind() {
            std::io::ErrorKind::WouldBlock => anyhow!(
                "{} is in use by another process: stop the relay first",
                directory.display()
            ),
            _ => anyhow!("cannot open {}: {error}", path.display()),
        };
        let queue = ContentQueue::open(client, collector_id, &path, limits).map_err(open_error)?;

        Ok(Self {
            policy: ContentPolicy::new(privacy.clone()),
            privacy,
            queue,
            level: config.content.unwrap_or(ContentLevel::None),
        })
    }

    /// Gives a lane the tenant's filter and queue.
    pub(crate) fn configure(&self, collector: Collector) -> Collector {
        collector
            .with_privacy(self.privacy.clone())
            .with_content(self.queue.clone())
    }

    /// Returns whether the configuration stores this kind of content. The arguments of a call that
    /// needs approval are stored regardless.
    pub(crate) fn stores(&self, kind: ContentKind) -> bool {
        match self.level {
            ContentLevel::None => false,
            ContentLevel::Arguments => kind == ContentKind::Arguments,
            ContentLevel::All => true,
        }
    }

    pub(crate) fn argument_storage(&self) -> ArgumentStorage {
        if self.stores(ContentKind::Arguments) {
            ArgumentStorage::Always
        } else {
            ArgumentStorage::ForApproval
        }
    }

    /// Digests a prompt, so that it is recognized when it is sent again.
    pub(crate) fn prompt_digest(&self, tenant: &str, text: &str) -> Result<Vec<u8>, Fault> {
        Ok(self
            .policy
            .keyed_digest(tenant, &["prompt", text])?
            .to_vec())
    }

    /// Queues the beginning of a result if results are stored, and returns its commitment.
    pub(crate) fn push_result(
        &self,
        caller: &str,
        result: Option<&Value>,
    ) -> Result<Option<v1::Commitment>, Fault> {
        match result {
            Some(result) if self.stores(ContentKind::Result) => {
                Ok(Some(self.queue.push(caller, self.policy.result(result)?)))
            }
            _ => Ok(None),
        }
    }

    /// Filters the event of a report, and returns the content to attach to it. Payloads are stored
    /// at every level, since the caller has asked for that.
    pub(crate) fn prepare_report(
        &self,
        report: &EventReport,
        event: &mut v1::Event,
    ) -> Result<Vec<Content>, ApiError> {
        if report.payloads.len() > PAYLOADS_MAX {
            return Err(ApiError::invalid(
                "payloads",
                format!("at most {PAYLOADS_MAX}"),
            ));
        }
        self.privacy.filter(event).map_err(Fault::from)?;

        let mut contents = Vec::new();
        for payload in &report.payloads {
            let (bytes, media_type) = read(payload)?;
            let media_type = if payload.media_type.is_empty() {
                media_type
            } else {
                &payload.media_type
            };

            let content = match (
                &event.body,
                payload.name.as_str(),
                std::str::from_utf8(&bytes),
            ) {
                (Some(Body::ActionIntent(_)), ARGUMENTS, Ok(text)) => {
                    self.policy.bind_arguments(event, &canonical(text))
                }
                _ => self.policy.payload(&payload.name, media_type, &bytes),
            };
            contents.push(content.map_err(Fault::from)?);
        }

        let is_given = |name: &str| report.payloads.iter().any(|payload| payload.name == name);
        let (kind, content) = match (
            &event.body,
            &report.prompt,
            &report.arguments,
            &report.result,
        ) {
            (_, None, None, None) => return Ok(contents),
            (Some(Body::IntentDeclared(_)), Some(prompt), None, None) => {
                (ContentKind::Prompt, self.policy.prompt(prompt))
            }
            (Some(Body::ActionIntent(_)), None, Some(arguments), None) if !is_given(ARGUMENTS) => (
                ContentKind::Arguments,
                self.policy
                    .bind_arguments(event, &canonical_json(arguments.clone())),
            ),
            (Some(Body::ActionOutcome(_)), None, None, Some(result)) if !is_given(RESULT) => {
                (ContentKind::Result, self.policy.result(result))
            }
            _ => {
                let rule = "`prompt` belongs to `intent_declared`, `arguments` to `action_intent` \
                            and `result` to `action_outcome`, each once";
                return Err(ApiError::invalid("events", rule));
            }
        };
        let content = content.map_err(Fault::from)?;

        // Binding the arguments has added their commitment to the event. It must not stay if they
        // are not stored.
        if self.stores(kind) {
            contents.push(content);
        } else {
            event
                .payloads
                .retain(|commitment| commitment.digest != content.commitment().digest);
        }
        Ok(contents)
    }

    /// Schedules the uploads of an event whose entry is known, although its receipt is not.
    pub(crate) fn claim(&self, event: &Bytes, index: u64) {
        let receipt = v1::AppendResponse {
            first_index: index,
            events: vec![v1::EventReceipt::default()],
            ..Default::default()
        };
        self.queue.claim(std::slice::from_ref(event), &receipt);
    }
}

/// Finds the content of events that were never sent, such as those of a request that timed out
/// before it was signed.
pub(crate) struct UnclaimedSweep {
    mark: QueueMark,
    since: Instant,
    /// The queue position that must be delivered first. It is read one timeout after the mark, when
    /// those events have long been queued.
    position: Option<u64>,
}

impl UnclaimedSweep {
    pub(crate) fn new(queue: &ContentQueue) -> Self {
        Self {
            mark: queue.mark(),
            since: Instant::now(),
            position: None,
        }
    }

    /// `settled` is `None` while the lanes may still hold events from before the mark.
    pub(crate) fn tick(&mut self, queue: &ContentQueue, newest: u64, settled: Option<u64>) {
        let Some(settled) = settled else {
            // The lanes get a whole timeout to deliver their backlog.
            self.since = Instant::now();
            return;
        };

        if self.since.elapsed() >= UNCLAIMED_TIMEOUT
            && settled >= *self.position.get_or_insert(newest)
        {
            queue.discard_unclaimed(self.mark);
            *self = Self::new(queue);
        }
    }
}

impl From<PrivacyError> for Fault {
    fn from(error: PrivacyError) -> Self {
        match error {
            PrivacyError::Call(error) => error.into(),
            other => Self::new(FaultCause::DiskError, other.to_string()),
        }
    }
}

impl From<KeyError> for Fault {
    fn from(error: KeyError) -> Self {
        PrivacyError::Key(error).into()
    }
}

impl From<ContentError> for Fault {
    fn from(error: ContentError) -> Self {
        Self::new(FaultCause::DiskError, error.to_string())
    }
}

/// Writes arguments as a tool map does, so that one call has one digest through every entry point.
fn canonical_json(mut arguments: Value) -> String {
    arguments.sort_all_objects();
    arguments.to_string()
}

fn canonical(text: &str) -> String {
    proofline_tools::parse_exact(text.as_bytes()).map_or_else(|_| text.to_owned(), canonical_json)
}

fn read(payload: &Payload) -> Result<(Vec<u8>, &'static str), ApiError> {
    match (&payload.text, &payload.json, &payload.base64) {
        (Some(text), None, None) => Ok((text.clone().into_bytes(), "text/plain")),
        (None, Some(json), None) => Ok((json.to_string().into_bytes(), "application/json")),
        (None, None, Some(base64)) => {
            let content = BASE64_STANDARD
                .decode(base64)
                .map_err(|error| ApiError::invalid("base64", error.to_string()))?;
            Ok((content, "application/octet-stream"))
        }
        _ => Err(ApiError::invalid(
            "payloads",
            format!(
                "{:?} needs exactly one of `text`, `json` and `base64`",
                payload.name
            ),
        )),
    }
}
