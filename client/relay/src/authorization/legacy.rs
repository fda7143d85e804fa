//! Requests that an earlier release of the relay answered, and that are retried after the upgrade.

use std::{collections::HashSet, sync::Arc};

use proofline_proto::v1::{self, event::Body};
use prost::Message as _;

use super::{
    dependencies::Dependencies,
    intent::{ClassifiedCall, Intent, ValidRequest},
};
use crate::{
    delivery::registration::Registration,
    recording::event::fingerprint,
    storage::{
        TenantStorage,
        fault::Fault,
        upgrade::{LEGACY, call_key},
    },
};

/// Recognizes the retries of such requests.
#[derive(Debug)]
pub(super) struct LegacyRequests {
    /// The calls whose approval release 0.2.0 requested.
    approvals: HashSet<String>,
    registration: Arc<Registration>,
    storage: TenantStorage,
}

impl LegacyRequests {
    pub(super) fn load(tenant: &Dependencies) -> Result<Self, Fault> {
        Ok(Self {
            approvals: tenant
                .storage
                .store
                .idempotency_keys(LEGACY)?
                .into_iter()
                .collect(),
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
        })
    }

    /// Gives a retry the intent that release 0.2.0 proposed: as the old tool maps read it,
    /// unfiltered, and with the plain digest. An approval binds exactly that, and the log has it
    /// already.
    pub(super) fn restore_intent(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
        intent: &mut Intent,
    ) -> Result<(), Fault> {
        let original = self.original_body(request, call)?;

        // Such an approval binds only the text of the arguments, and no digest that the caller
        // adds.
        if original.is_some() && request.body.arguments_digest.is_none() {
            intent.event.body = original;
        }
        Ok(())
    }

    /// Returns whether an earlier release would have stored this fingerprint for the request. It
    /// hashed the intent, and not the call as it was made.
    pub(super) async fn has_fingerprint(
        &self,
        stored: [u8; 32],
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
        intent: &Intent,
    ) -> Result<bool, Fault> {
        let mut unredacted = call.event.clone();
        unredacted.body = self.original_body(request, call)?.or(unredacted.body);
        if stored == fingerprint(&unredacted) {
            return Ok(true);
        }

        // After a crash, the fingerprint may be that of the intent as the lane's journal has it.
        let mut signed = intent.event.clone();
        let privacy = &self.storage.content.privacy;
        privacy
            .filter_names(&self.registration.collector_id, &mut signed)
            .await?;
        Ok(stored == fingerprint(&signed))
    }

    /// Returns the body that release 0.2.0 proposed for this call, if it requested an approval.
    fn original_body(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
    ) -> Result<Option<Body>, Fault> {
        if self.approvals.is_empty() {
            return Ok(None);
        }
        let Some(Body::ActionIntent(current)) = &call.event.body else {
            return Ok(None);
        };

        let key = format!("{LEGACY}{}", call_key(&call.event));
        let Some(record) = self.storage.store.idempotency_record(&key)? else {
            // A hook's or a proxy's record of the approval request outlasts the request's own.
            let action_key = request.body.action_key.as_ref();
            let was_requested = action_key.is_some_and(|key| self.approvals.contains(key));
            return Ok(was_requested.then(|| Body::ActionIntent(current.clone())));
        };

        let stored = v1::Event::decode(record.as_slice())
            .map_err(|error| Fault::from_disk_error(&error, None))?;
        let Some(Body::ActionIntent(mut original)) = stored.body else {
            return Ok(None);
        };

        if let Some((tool, retried)) = original.tool.as_mut().zip(current.tool.as_ref()) {
            tool.call_id.clone_from(&retried.call_id);
        }
        Ok(Some(Body::ActionIntent(original)))
    }
}
