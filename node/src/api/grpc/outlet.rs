//! Handlers for outlet status, deliveries, and what happened after a containment.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use proofline_ledger::{
    Direction, EntryIndex, OutletAt, Store, StoreFault, entry, listing, outlets,
};
use proofline_proto::{
    Reason,
    peer::OutletProblem,
    v1::{
        ActionIntent, AfterContainmentRequest, AfterContainmentResponse, AfterEntry,
        ContainmentSummary, DeniedAction, ListDeliveriesRequest, ListDeliveriesResponse,
        ListOutletsRequest, ListOutletsResponse, Outlet, OutletReadiness, OutletStatus,
        PendingDelivery, RecordedDelivery, entry_core::Body,
    },
};
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate,
    open_log::{names_rejected, next_cursor, page, tenant},
    status::unknown,
};
use crate::api::access::Rpc;

/// Timeout for a member's report of outlet problems.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Pending messages on the first page of an outlet.
const PENDING_MAX: usize = 100;
/// Entries on a page: each may have 64 KiB.
const AFTER_MAX: usize = 50;

impl NodeContext {
    pub(super) async fn list_outlets(
        &self,
        request: Request<ListOutletsRequest>,
    ) -> Result<ListOutletsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListOutlets, &request.tenant_id)?;
        let limit = page(request.page_size)?;

        let known = self.read_applied(outlets::all).await?;
        let is_visible = |row: &OutletAt| {
            let tenant = row.outlet.tenant_id.as_str();
            request.tenant_id == "*" || tenant == "*" || tenant == request.tenant_id
        };
        // Rows are in key order, which differs from id order.
        let by_id: BTreeMap<String, OutletAt> = known
            .into_iter()
            .filter(is_visible)
            .map(|row| (row.outlet.outlet_id.clone(), row))
            .collect();

        // One row more than the limit shows whether another page follows.
        let mut found: Vec<OutletAt> = by_id
            .into_values()
            .filter(|row| row.outlet.outlet_id > request.after_outlet_id)
            .take(limit + 1)
            .collect();
        let is_last = found.len() <= limit;
        found.truncate(limit);
        let next_after = match found.last() {
            Some(last) if !is_last => last.outlet.outlet_id.clone(),
            _ => String::new(),
        };

        let problems = self.problems_of_members().await;
        let outlets = self
            .read_applied(move |applied| {
                found
                    .into_iter()
                    .map(|row| status(applied, row, &problems))
                    .collect()
            })
            .await?;
        Ok(ListOutletsResponse {
            outlets,
            next_after,
        })
    }

    /// Returns this node's problems with outlets.
    pub(super) async fn outlet_problems(&self) -> Result<Vec<OutletProblem>, Status> {
        let settings = Arc::clone(&self.outlets);
        self.read_applied(move |applied| {
            let known: Vec<Outlet> = outlets::all(applied)?
                .into_iter()
                .map(|row| row.outlet)
                .collect();
            let problems = settings.problems(&known).into_iter();
            Ok(problems
                .map(|(outlet_id, problem)| OutletProblem { outlet_id, problem })
                .collect())
        })
        .await
    }

    /// Fetches every member's outlet problems. An unreachable member yields an error.
    async fn problems_of_members(&self) -> BTreeMap<u64, Result<Vec<OutletProblem>, String>> {
        let calls = self.peers.members().into_keys().map(|node_id| async move {
            if node_id == self.peers.node_id() {
                let problems = self.outlet_problems().await;
                return (
                    node_id,
                    problems.map_err(|status| status.message().to_owned()),
                );
            }

            let response =
                tokio::time::timeout(PEER_TIMEOUT, self.peers.outlet_problems(node_id)).await;
            let problems = match response {
                Ok(Ok(problems)) => Ok(problems),
                Ok(Err(status)) => Err(status.message().to_owned()),
                Err(_) => Err(format!("no answer within {} s", PEER_TIMEOUT.as_secs())),
            };
            (node_id, problems)
        });
        futures::future::join_all(calls).await.into_iter().collect()
    }

    pub(super) async fn list_deliveries(
        &self,
        request: Request<ListDeliveriesRequest>,
    ) -> Result<ListDeliveriesResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListDeliveries, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let origin = Arc::clone(&self.origin);
        if (request.containment_id == 0) == request.outlet_id.is_empty() {
            return Err(Status::invalid_argument(
                "ask for the deliveries of one containment or of one outlet",
            ));
        }

        let missing = format!(
            "containment {} or outlet {:?} is not known for this tenant",
            request.containment_id, request.outlet_id
        );
        let found = if request.outlet_id.is_empty() {
            self.read_applied(move |applied| deliveries_of_containment(applied, &request, limit))
                .await?
        } else {
            self.read_applied(move |applied| {
                deliveries_of_outlet(applied, &origin, &request, limit)
            })
            .await?
        };
        found.ok_or_else(|| unknown(Reason::UnknownSubject, missing))
    }

    pub(super) async fn after_containment(
        &self,
        request: Request<AfterContainmentRequest>,
    ) -> Result<AfterContainmentResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::AfterContainment, &request.tenant_id)?;
        let limit = page(request.page_size)?.min(AFTER_MAX);

        let missing = format!(
            "containment {} is not known for this tenant",
            request.containment_id
        );
        let found = self
            .read_applied(move |applied| after_containment(applied, &request, limit))
            .await?;
        found.ok_or_else(|| unknown(Reason::UnknownSubject, missing))
    }
}

fn status(
    store: &impl Store,
    outlet: OutletAt,
    problems: &BTreeMap<u64, Result<Vec<OutletProblem>, String>>,
) -> Result<OutletStatus, StoreFault> {
    let id = outlet.outlet.outlet_id.clone();
    let readiness = |(node_id, reported): (&u64, &Result<Vec<OutletProblem>, String>)| {
        let problem = match reported {
            Ok(problems) => problems
                .iter()
                .find(|outlet| outlet.outlet_id == id)
                .map(|outlet| outlet.problem.clone())
                .unwrap_or_default(),
            Err(failure) => failure.clone(),
        };
        OutletReadiness {
            node_id: *node_id,
            problem,
        }
    };

    let last = outlet
        .last
        .map(|index| delivery(store, index))
        .transpose()?
        .flatten();
    Ok(OutletStatus {
        state: outlet.state.into(),
        state_by_index: outlet.state_by.0,
        pending: outlet.pending,
        dropped: outlet.dropped,
        not_addressable: outlet.not_addressable,
        last_index: outlet.last.map_or(0, |index| index.0),
        last: last.and_then(|outlet| outlet.delivery),
        nodes: problems.iter().map(readiness).collect(),
        outlet: Some(outlet.outlet),
    })
}

fn deliveries_of_containment(
    store: &impl Store,
    request: &ListDeliveriesRequest,
    limit: usize,
) -> Result<Option<ListDeliveriesResponse>, StoreFault> {
    if containment_of(store, request.containment_id, &request.tenant_id)?.is_none() {
        return Ok(None);
    }

    let mut deliveries = Vec::new();
    let mut after = EntryIndex(request.after_index);
    // The index mixes events with deliveries, so scan several pages of it.
    'scan: for _ in 0..10 {
        let indexes = outlets::after_containment(store, request.containment_id, after, 1_000)?;
        let is_last = indexes.len() < 1_000;
        for index in indexes {
            if deliveries.len() >= limit {
                break 'scan;
            }
            deliveries.extend(delivery(store, index)?);
            after = index;
        }

        if is_last {
            after = EntryIndex(0);
            break;
        }
    }

    Ok(Some(ListDeliveriesResponse {
        deliveries,
        next_after: after.0,
        pending: Vec::new(),
    }))
}

fn deliveries_of_outlet(
    store: &impl Store,
    origin: &str,
    request: &ListDeliveriesRequest,
    limit: usize,
) -> Result<Option<ListDeliveriesResponse>, StoreFault> {
    let known = outlets::all(store)?
        .into_iter()
        .find(|row| row.outlet.outlet_id == request.outlet_id);
    let is_visible =
        |row: &OutletAt| request.tenant_id == "*" || row.outlet.tenant_id == request.tenant_id;
    let Some(outlet) = known.filter(is_visible).map(|row| row.outlet) else {
        return Ok(None);
    };

    let indexes = outlets::deliveries_of_outlet(
        store,
        &request.outlet_id,
        EntryIndex(request.after_index),
        limit,
    )?;
    let next_after = next_cursor(&indexes, limit, |last| last.0);
    let deliveries = indexes
        .into_iter()
        .filter_map(|index| delivery(store, index).transpose())
        .collect::<Result<_, _>>()?;

    // Pending messages are listed on the first page only.
    let waiting = if request.after_index == 0 {
        outlets::waiting(store, origin, &outlet, Direction::Ascending, PENDING_MAX)?
    } else {
        Vec::new()
    };
    let pending = waiting.into_iter().map(|message| PendingDelivery {
        entry_index: message.entry.0,
        ordinal: message.ordinal,
        jti: message.jti,
        change_unix_ns: message.committed.0,
        containment_id: message.containment,
        signal: Some(message.signal),
        escalated: message.is_escalated,
    });

    Ok(Some(ListDeliveriesResponse {
        deliveries,
        next_after,
        pending: pending.collect(),
    }))
}

fn delivery(store: &impl Store, index: EntryIndex) -> Result<Option<RecordedDelivery>, StoreFault> {
    let Some(core) = outlets::core(store, index)? else {
        return Ok(None);
    };
    let Some(Body::OutletDelivery(delivery)) = core.body else {
        return Ok(None);
    };

    let about = outlets::core(store, EntryIndex(delivery.entry_index))?.unwrap_or_default();
    Ok(Some(RecordedDelivery {
        index: index.0,
        committed_unix_ns: core.committed_unix_ns,
        change_unix_ns: about.committed_unix_ns,
        delivery: Some(delivery),
        of_event: matches!(about.body, Some(Body::Event(_))),
    }))
}

/// A containment of all tenants is visible to each tenant's auditor.
fn containment_of(
    store: &impl Store,
    id: u64,
    tenant: &str,
) -> Result<Option<ContainmentSummary>, StoreFault> {
    let is_visible = |containment: &ContainmentSummary| {
        containment.targets.first().is_some_and(|target| {
            tenant == "*" || target.tenant_id == "*" || target.tenant_id == tenant
        })
    };
    Ok(outlets::containment(store, id)?.filter(is_visible))
}

fn after_containment(
    store: &impl Store,
    request: &AfterContainmentRequest,
    limit: usize,
) -> Result<Option<AfterContainmentResponse>, StoreFault> {
    let Some(mut containment) = containment_of(store, request.containment_id, &request.tenant_id)?
    else {
        return Ok(None);
    };
    containment.order = listing::operator_decision(store, EntryIndex(containment.cause_index))?;
    containment.release =
        listing::operator_decision(store, EntryIndex(containment.released_by_index))?;

    let indexes = outlets::after_containment(
        store,
        request.containment_id,
        EntryIndex(request.after_index),
        limit,
    )?;
    let next_after = next_cursor(&indexes, limit, |last| last.0);

    let mut entries = Vec::new();
    for index in indexes {
        let Some(exact) = listing::entry(store, index)? else {
            continue;
        };

        // A tenant must not see what another tenant's agents did under the kill switch. Deliveries
        // belong to no tenant.
        let is_visible = request.tenant_id == "*"
            || tenant(&exact).is_none_or(|owner| owner == request.tenant_id);
        if !is_visible {
            continue;
        }

        let Some((_, core)) = entry::parse(&exact) else {
            continue;
        };
        let carried_out = listing::carried_out(store, &core)?.map(denied);
        let delay_ns = core
            .committed_unix_ns
            .saturating_sub(containment.began_unix_ns);
        entries.push(AfterEntry {
            index: index.0,
            delay_ns,
            entry: exact,
            carried_out,
            ended: listing::ended_call(store, &core)?.map(denied),
        });
    }

    let rejected_unknown = !names_rejected(store)?;
    Ok(Some(AfterContainmentResponse {
        containment: Some(containment),
        entries,
        next_after,
        rejected_unknown,
    }))
}

fn denied((index, intent): (EntryIndex, ActionIntent)) -> DeniedAction {
    DeniedAction {
        intent_index: index.0,
        tool: intent.tool.map(|tool| tool.name).unwrap_or_default(),
        resource: intent
            .resources
            .into_iter()
            .next()
            .map(|resource| resource.uri)
            .unwrap_or_default(),
    }
}
