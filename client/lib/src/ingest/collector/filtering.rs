//! What happens to events on their way to being signed: the privacy filter, and the queue for their
//! content.

use bytes::Bytes;
use proofline_filter::truncate_event;
use proofline_proto::v1;
use prost::Message as _;

use super::Collector;
use crate::{
    connection::{refusal::Reason, retry::CallError},
    ingest::{append_error::AppendError, content::ContentQueue, source::SourceEvent},
    privacy::{Privacy, PrivacyError},
};

impl Collector {
    /// Replaces the privacy filter. The default has the built-in patterns, and the keys of the
    /// client's profile.
    pub fn with_privacy(self, privacy: Privacy) -> Self {
        Self {
            privacy: Some(privacy),
            ..self
        }
    }

    /// Signs events exactly as they are given. The leader rejects those with a password or an e-mail
    /// address; if its check is off, they stay in the log for ever. The digest of a proposal's
    /// arguments is their plain SHA-256, from which short secrets can be guessed.
    pub fn without_privacy_filter(self) -> Self {
        Self {
            privacy: None,
            ..self
        }
    }

    /// Signs events as they are given, which the caller has passed through this filter.
    pub fn filtered_by_caller(self, privacy: Privacy) -> Self {
        Self {
            privacy: None,
            callers_privacy: Some(privacy),
            ..self
        }
    }

    /// Uploads the content of this collector's events through a queue, and stores the arguments of
    /// every proposal in it.
    pub fn with_content(self, content: ContentQueue) -> Self {
        Self {
            content: Some(content),
            ..self
        }
    }

    pub(crate) fn privacy(&self) -> Option<&Privacy> {
        self.privacy.as_ref()
    }

    pub(crate) fn content(&self) -> Option<&ContentQueue> {
        self.content.as_ref()
    }

    /// Compares the filter's keys with the ledger's list, and returns the key to name in an opening.
    pub(super) async fn check_keys(&self) -> Result<Vec<u8>, AppendError> {
        let Some(privacy) = self.privacy.as_ref().or(self.callers_privacy.as_ref()) else {
            return Ok(Vec::new());
        };
        match privacy.fetch_key_list(self.collector_id()).await {
            Ok(()) => Ok(privacy.mark().unwrap_or_default().pseudonym_key),
            Err(PrivacyError::Call(error)) => Err(error.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Marks the first event of a filtered batch, so that the leader need not check the batch. An
    /// event at the size limit has no room for that.
    pub(super) fn mark(&self, first: &mut Bytes) {
        let Some(privacy) = self.privacy.as_ref().or(self.callers_privacy.as_ref()) else {
            return;
        };
        privacy.refresh_key_list(self.collector_id());

        // It was signed before, perhaps with another key or for a log that took marks.
        if v1::FilterMark::is_on(first)
            && let Ok(mut event) = v1::Event::decode(first.clone())
        {
            event.filtered = None;
            *first = event.encode_to_vec().into();
        }

        let marked = privacy.mark().map(|mark| mark.added_to(first));
        if let Some(marked) = marked.filter(|it| it.len() <= crate::EVENT_BYTES_MAX) {
            *first = marked.into();
        }
    }

    /// Filters the events that are not in the journal yet.
    pub(super) async fn filter_new(&self, events: &mut [SourceEvent]) -> Result<(), AppendError> {
        for event in events {
            if !event.source.is_some_and(|source| self.knows(&source)) {
                self.filter(&mut event.event).await?;
            }
        }
        Ok(())
    }

    /// Leaves the bytes of an event as they are unless the filter changes it.
    pub(super) async fn filter(&self, encoded: &mut Bytes) -> Result<(), AppendError> {
        let Some(privacy) = self
            .privacy
            .as_ref()
            .filter(|privacy| privacy.may_change(encoded))
        else {
            return Ok(());
        };
        // The ledger records only the rejection of what cannot be decoded.
        let Ok(mut event) = v1::Event::decode(encoded.clone()) else {
            return Ok(());
        };
        let was_within_limit = encoded.len() <= crate::EVENT_BYTES_MAX;

        privacy
            .prepare_keys(self.collector_id(), &event.tenant_id)
            .await?;
        let has_changed_text = privacy.filter(&mut event)?;
        // Boxed, so that this rare path does not enlarge the future of every append.
        let has_changed_names =
            Box::pin(privacy.filter_names(&self.signer.name().collector_id, &mut event)).await?;

        if has_changed_text || has_changed_names {
            // A pseudonym may be longer than its address.
            if was_within_limit {
                event = truncate_event(event);
            }
            *encoded = event.encode_to_vec().into();
        }
        Ok(())
    }

    /// Schedules the uploads of a batch. It precedes the journal's record of the receipt: after a
    /// crash between the two, both are repeated.
    pub(super) fn claim_content(&self, events: &[Bytes], receipt: &v1::AppendResponse) {
        if let Some(content) = &self.content {
            content.claim(events, receipt);
        }
    }

    /// Returns whether a batch was refused only for its payloads, and will be accepted once they
    /// are marked as dropped.
    pub(super) fn drop_refused_payloads(&self, error: &CallError) -> bool {
        let is_over_quota = |reason| matches!(reason, Reason::QuotaExceeded | Reason::BeyondQuota);
        // Released nodes name the quota only in the message.
        let is_for_payloads = error.refusal().is_some_and(|refusal| {
            is_over_quota(refusal.reason) && refusal.message.contains("bytes of payloads")
        });

        match &self.content {
            Some(content) if is_for_payloads => {
                content.mark_quota_exceeded();
                true
            }
            _ => false,
        }
    }
}
