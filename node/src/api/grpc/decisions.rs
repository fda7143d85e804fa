//! Handlers for reads about decisions: rules, pending approvals, unresolved intents, and facts.

use proofline_ledger::{
    ENGINE, EntryIndex, ListFilter, RuleSet, StoreFault, UnixNanos,
    listing::{self, UnresolvedPage, UnresolvedQuery},
};
use proofline_proto::{
    Reason,
    v1::{
        GetFactsRequest, GetFactsResponse, GetRulesRequest, GetRulesResponse, IncidentStage,
        IncidentSummary, ListApprovalsRequest, ListApprovalsResponse, ListHoldsRequest,
        ListHoldsResponse, ListIncidentsRequest, ListIncidentsResponse, ListPurposesRequest,
        ListPurposesResponse, ListServersRequest, ListServersResponse, ListToolsRequest,
        ListToolsResponse, ListUnresolvedRequest, ListUnresolvedResponse, RuleSetSummary,
    },
};
use prost::Message as _;
use tonic::{Request, Status};

use super::{
    NodeContext, OpenLog, authenticate,
    open_log::{CheckpointView, fault, next_cursor, page, tenant},
    status::unknown,
};
use crate::{
    api::access::{Rpc, TenantScope, check_collector},
    storage::state::StateDb,
};

/// Maximum activations in one response.
const ACTIVATIONS_MAX: usize = 100;
/// Length of a cursor in the list of tools.
const TOOL_CURSOR_BYTES: usize = 16;

impl OpenLog {
    pub(super) async fn get_facts(
        &self,
        request: Request<GetFactsRequest>,
    ) -> Result<GetFactsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let index = EntryIndex(request.index);
        let read = move |view: &CheckpointView| {
            Ok((
                view.entry(index)?,
                listing::facts(&*view.state, index).map_err(fault)?,
            ))
        };
        let (entry, facts) = self.read(read).await?;

        let tenant = tenant(&entry);
        self.check_role(
            &caller,
            Rpc::GetFacts,
            TenantScope::OwnerTenant(tenant.as_deref()),
        )?;

        let none = || {
            unknown(
                Reason::NoFacts,
                format!("entry {index} has no facts, because it has no findings"),
            )
        };
        let facts = facts.ok_or_else(none)?;
        Ok(GetFactsResponse {
            facts: facts.encode_to_vec(),
        })
    }
}

impl NodeContext {
    pub(super) async fn get_rules(
        &self,
        request: Request<GetRulesRequest>,
    ) -> Result<GetRulesResponse, Status> {
        let (caller, request) = authenticate(request)?;
        if !request.collector_id.is_empty() {
            self.check_begun()?;
            let collector = check_collector(&self.state.view(), &caller, &request.collector_id)?;
            let tenant = collector.registration.unwrap_or_default().tenant_id;
            let read = move |applied: &StateDb| {
                let mut rules = listing::active_rules(applied, request.known_index)?;
                rules.exceptions = Vec::from_iter(listing::exceptions_of(applied, &tenant)?);
                Ok(rules)
            };
            let mut rules = self.read_applied(read).await?;

            let activated = rules.rule_set.as_ref().map(|set| set.activated_index);
            if let Some(index) = activated.filter(|index| *index != request.known_index)
                && rules.entry.is_empty()
            {
                rules.entry = self.activation_in_ended_log(EntryIndex(index)).await;
            }
            return Ok(rules);
        }

        // Rules apply to the events of every tenant, so a role for any tenant suffices.
        self.check_role(&caller, Rpc::GetRules, TenantScope::AnyTenant)?;
        let sets = self
            .read_applied(|applied| listing::rule_sets(applied, ACTIVATIONS_MAX))
            .await?;
        let activations: Vec<RuleSetSummary> =
            sets.iter().map(|(summary, _)| summary.clone()).collect();

        let wanted = sets.into_iter().find(|(summary, _)| {
            request.activated_index == 0 || summary.activated_index == request.activated_index
        });
        if wanted.is_none() && request.activated_index != 0 {
            let message = format!(
                "entry {} did not activate rules, or is older than the newest {ACTIVATIONS_MAX} \
                 activations",
                request.activated_index
            );
            return Err(unknown(Reason::UnknownRuleSet, message));
        }
        let (rule_set, rules) = wanted.map_or((None, String::new()), |(summary, rules)| {
            (Some(summary), rules)
        });

        let index = EntryIndex(rule_set.as_ref().map_or(0, |set| set.activated_index));
        let read = move |applied: &StateDb| {
            Ok((
                listing::rule_bundle(applied, index)?,
                listing::apply_version(applied)?,
            ))
        };
        let (bundle, apply_version) = self.read_applied(read).await?;

        let read = move |applied: &StateDb| match request.exceptions_digest.as_slice() {
            [] if request.activated_index == 0 => listing::exceptions_in_force(applied),
            [] => Ok(Vec::new()),
            digest => listing::exceptions_by_digest(applied, digest).map(Vec::from_iter),
        };
        let mut exceptions = self.read_applied(read).await?;
        exceptions.retain(|it| {
            self.check_tenant(&caller, Rpc::GetRules, &it.tenant_id)
                .is_ok()
        });

        Ok(GetRulesResponse {
            rule_set,
            rules,
            schema: RuleSet::schema().to_owned(),
            engine: ENGINE.to_owned(),
            activations,
            bundle,
            entry: Vec::new(),
            apply_version,
            exceptions,
        })
    }

    pub(super) async fn list_approvals(
        &self,
        request: Request<ListApprovalsRequest>,
    ) -> Result<ListApprovalsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListApprovals, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let wanted = wanted(request.answered);
        let after = EntryIndex(request.after_intent_index);
        let read = move |applied: &StateDb| {
            let mut found = listing::approvals(applied, &request.tenant_id, wanted, after, limit)?;
            for approval in &mut found {
                approval.over_by_index =
                    listing::over_by(applied, approval)?.map_or(0, |index| index.0);
                approval.resolution =
                    listing::operator_decision(applied, EntryIndex(approval.resolved_index))?;
                approval.withdrawal =
                    listing::operator_decision(applied, EntryIndex(approval.withdrawn_index))?;
            }
            Ok(found)
        };
        let approvals = self.read_applied(read).await?;

        let next_after = next_cursor(&approvals, limit, |last| last.intent_index);
        Ok(ListApprovalsResponse {
            approvals,
            next_after,
        })
    }

    pub(super) async fn list_unresolved(
        &self,
        request: Request<ListUnresolvedRequest>,
    ) -> Result<ListUnresolvedResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let scope = TenantScope::from_name(&request.tenant_id);
        self.check_role(&caller, Rpc::ListUnresolved, scope)?;

        let limit = page(request.page_size)?;
        if request.tenant_id == "*" && request.after_index > 0 && request.after_tenant_id.is_empty()
        {
            return Err(Status::invalid_argument(
                "for all tenants, the next page needs both `next_after` and `next_after_tenant_id`",
            ));
        }

        // A follower may not have applied the containment yet.
        if request.containment_id != 0 {
            self.read_barrier().await?;
        }
        self.read_applied(move |applied| unresolved(applied, &request, limit))
            .await
    }

    pub(super) async fn list_servers(
        &self,
        request: Request<ListServersRequest>,
    ) -> Result<ListServersResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListServers, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let servers = self
            .read_applied(move |applied| {
                listing::servers(applied, &request.tenant_id, &request.after_server_id, limit)
            })
            .await?;

        let next_after = next_cursor(&servers, limit, |last| last.server_id.clone());
        Ok(ListServersResponse {
            next_after,
            servers,
        })
    }

    pub(super) async fn list_tools(
        &self,
        request: Request<ListToolsRequest>,
    ) -> Result<ListToolsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListTools, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        if !matches!(request.after.len(), 0 | TOOL_CURSOR_BYTES) {
            return Err(Status::invalid_argument(
                "`after` must be the `next_after` of the previous page",
            ));
        }

        let (tools, next_after) = self
            .read_applied(move |applied| {
                listing::tools(applied, &request.tenant_id, &request.after, limit)
            })
            .await?;
        Ok(ListToolsResponse { tools, next_after })
    }

    pub(super) async fn list_purposes(
        &self,
        request: Request<ListPurposesRequest>,
    ) -> Result<ListPurposesResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListPurposes, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let purposes = self
            .read_applied(move |applied| {
                listing::purposes(
                    applied,
                    &request.tenant_id,
                    &request.after_purpose_id,
                    limit,
                )
            })
            .await?;

        let next_after = next_cursor(&purposes, limit, |last| last.purpose_id.clone());
        Ok(ListPurposesResponse {
            next_after,
            purposes,
        })
    }

    pub(super) async fn list_incidents(
        &self,
        request: Request<ListIncidentsRequest>,
    ) -> Result<ListIncidentsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListIncidents, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let tenant = request.tenant_id.clone();
        let after = request.after_incident_id.clone();
        let found = self
            .read_applied(move |applied: &StateDb| {
                listing::incidents(applied, &tenant, &after, limit)
            })
            .await?;
        let next_after = next_cursor(&found, limit, |last| last.incident_id.clone());

        // Incidents that only containments have named are not open.
        let is_wanted = |incident: &IncidentSummary| {
            !incident.steps.is_empty()
                && (request.closed || incident.next() != IncidentStage::Unspecified)
        };
        Ok(ListIncidentsResponse {
            incidents: found.into_iter().filter(is_wanted).collect(),
            next_after,
        })
    }

    pub(super) async fn list_holds(
        &self,
        request: Request<ListHoldsRequest>,
    ) -> Result<ListHoldsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListHolds, &request.tenant_id)?;

        let limit = page(request.page_size)?;
        let wanted = wanted(request.released);
        let read = move |applied: &StateDb| {
            listing::holds(applied, &request.tenant_id, wanted, request.after_id, limit)
        };
        let holds = self.read_applied(read).await?;

        let next_after = next_cursor(&holds, limit, |last| last.hold_id);
        Ok(ListHoldsResponse { holds, next_after })
    }
}

/// Reads a page of unresolved intents of the requested age, for one tenant or all. A page may be
/// empty even though more follow.
fn unresolved(
    applied: &StateDb,
    request: &ListUnresolvedRequest,
    limit: usize,
) -> Result<ListUnresolvedResponse, StoreFault> {
    let tenant = (request.tenant_id != "*").then_some(request.tenant_id.as_str());
    if request.containment_id != 0 {
        return listing::open_calls(&applied.frozen(), tenant, request.containment_id, limit);
    }

    let query = UnresolvedQuery {
        tenant,
        // Entry 0 is the genesis, so 0 means no cursor.
        after: (request.after_index > 0).then(|| {
            (
                tenant.unwrap_or(&request.after_tenant_id),
                EntryIndex(request.after_index),
            )
        }),
        before: (request.before_unix_ns > 0).then_some(UnixNanos(request.before_unix_ns)),
        limit,
    };

    let UnresolvedPage { intents, next } = listing::unresolved(applied, &query)?;
    let (next_after_tenant_id, next_after) =
        next.map_or((String::new(), 0), |(tenant, index)| (tenant, index.0));
    Ok(ListUnresolvedResponse {
        intents,
        next_after,
        next_after_tenant_id,
        ..Default::default()
    })
}

fn wanted(everything: bool) -> ListFilter {
    if everything {
        ListFilter::Everything
    } else {
        ListFilter::Open
    }
}
