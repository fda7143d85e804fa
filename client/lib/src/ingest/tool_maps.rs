//! Reads proposals with the tool maps in force, from apply version 7.
//!
//! The maps need no proof here: a proposal names their digest, and the ledger rejects any other.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use proofline_proto::{
    built_in::{self, NOT_READ_BY_TOOL_MAPS},
    feature::Feature,
    v1::{self, event::Body},
};
use proofline_tools::{CallClassifier, MapSelection, Pseudonyms, UNREADABLE, needs_refusal};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
    connection::{client::Client, retry::CallError},
    ingest::{
        append_error::AppendError,
        proposal::{Proposal, ProposalDecision, ProposalResult, ProposeError},
    },
};

/// How often a collector asks whether an earlier apply version has been raised.
const UPGRADE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before it asks again, if a node that lags has sent the stale maps once more.
const LAG_PAUSE: Duration = Duration::from_millis(25);

/// The maps as a node last reported them. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ToolMapCache(Arc<Mutex<Option<Arc<FetchedMaps>>>>);

#[derive(Debug)]
struct FetchedMaps {
    /// `None` below apply version 7.
    selection: Option<MapSelection>,
    apply_version: u32,
    /// The newest log at that time. A successor may have an earlier version, after a restore.
    origin: String,
    fetched: Instant,
}

impl ToolMapCache {
    /// Returns a proposal with what the maps read in it. One whose caller has applied them stays.
    pub(crate) async fn read(
        &self,
        proposal: &Proposal,
        client: &Client,
        collector_id: &str,
        until: Instant,
    ) -> Result<Proposal, ProposeError> {
        let mut read = proposal.clone();
        if !proposal.needs_maps {
            return Ok(read);
        }

        let maps = timeout_at(until, self.current(client, collector_id)).await;
        let maps = maps.map_err(|_| ProposeError::Late(proposal.within))??;
        let Some(selection) = &maps.selection else {
            return Ok(read);
        };

        read.event.tool_maps_digest.clone_from(&selection.digest);
        if selection.sources.is_empty() {
            return Ok(read);
        }

        // The privacy filter gives people their pseudonyms afterwards.
        let classifier = CallClassifier::new(&selection.tools, "", &Pseudonyms::AsGiven);
        let arguments = proposal.exact_arguments().map(str::as_bytes);
        match selection.add_to_stated(&mut read.event, arguments, maps.apply_version, |_| {
            classifier.lacking_records()
        }) {
            Err(problem @ proofline_tools::UnreadCall::NotJson) => {
                Err(ProposeError::Unreadable(problem.to_string()))
            }
            Ok(()) | Err(_) => Ok(read),
        }
    }

    /// Returns whether the ledger wants the proposal read by other maps. Those in the cache are then
    /// forgotten.
    pub(crate) async fn is_stale<P>(&self, read: &Proposal, result: &ProposalResult<P>) -> bool {
        let ProposalResult::Rejected(ProposalDecision { receipt, .. }) = result else {
            return false;
        };
        let is_stale = receipt.rejection() == v1::RejectionReason::StaleToolMaps
            || built_in::is_among(NOT_READ_BY_TOOL_MAPS, &receipt.findings);
        if !is_stale || !read.needs_maps {
            return false;
        }

        let forgotten = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        if forgotten.is_some_and(|maps| maps.fetched.elapsed() < UPGRADE_CHECK_INTERVAL) {
            sleep(LAG_PAUSE).await;
        }
        true
    }

    async fn current(
        &self,
        client: &Client,
        collector_id: &str,
    ) -> Result<Arc<FetchedMaps>, ProposeError> {
        let cached = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let known = client.known_logs();
        let is_fresh = |maps: &Arc<FetchedMaps>| {
            maps.origin == known.newest_origin()
                && (maps.selection.is_some() || maps.fetched.elapsed() < UPGRADE_CHECK_INTERVAL)
        };
        if let Some(maps) = cached.filter(is_fresh) {
            return Ok(maps);
        }

        // A refusal has the same cause as that of the proposal, which says it better.
        let rules = match client.active_rules(collector_id, 0).await {
            Err(CallError::Refused(_)) => None,
            rules => rules.map_err(AppendError::from)?,
        };
        let rules = rules.unwrap_or_default();

        let version = rules.apply_version;
        let index = rules.rule_set.map_or(0, |set| set.activated_index);
        let selection = Feature::MapsInForce
            .is_in(version)
            .then(|| MapSelection::in_force(&[], rules.bundle.as_ref(), index, version))
            .transpose()
            .map_err(|error| ProposeError::Unreadable(error.to_string()))?;

        let maps = Arc::new(FetchedMaps {
            selection,
            apply_version: version,
            origin: known.newest_origin().to_owned(),
            fetched: Instant::now(),
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&maps));
        Ok(maps)
    }
}

impl Proposal {
    /// Returns the outcome to report if an allowed call must not run: the maps could not read it,
    /// and nobody has approved it.
    pub(crate) fn refusal(&self, decision: &ProposalDecision) -> Option<v1::ActionOutcome> {
        let is_unreadable = matches!(&self.event.body, Some(Body::ActionIntent(intent))
            if needs_refusal(intent, &decision.receipt.findings));
        (self.needs_maps && is_unreadable).then(|| v1::ActionOutcome {
            status: v1::OutcomeStatus::Denied.into(),
            error_type: UNREADABLE.to_owned(),
            ..Default::default()
        })
    }
}
