//! Reports on the erasure of a subject, a session or an entry, and builds the commands for the last
//! two.

use proofline_ledger::{
    CommittedPayload, EntryIndex, ErasureScope, StoreFault, Subject,
    limits::ERASED_SESSIONS_MAX,
    listing,
    payloads::{self, ScopeErasure},
};
use proofline_proto::{
    Reason,
    v1::{self, GetErasureRequest, GetErasureResponse, NodeErasure},
};
use tonic::{Request, Status};

use super::read::is_tenant;
use crate::{
    api::{
        access::{Caller, Rpc, TenantScope},
        grpc::{
            authenticate,
            status::{malformed, unknown},
            submitter::{tenant_of_containment, tenant_of_hold},
        },
    },
    context::NodeContext,
    payloads::{ErasureStatus, with_peer_timeout},
    storage::state::StateDb,
};

/// What a request names.
enum Target {
    Subject(Subject),
    Session {
        tenant: String,
        session: String,
    },
    /// The payloads of an entry; at least one.
    Entry(Vec<CommittedPayload>),
}

impl NodeContext {
    pub(super) async fn get_erasure(
        &self,
        request: Request<GetErasureRequest>,
    ) -> Result<GetErasureResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::GetErasure, &request.tenant_id)?;

        let target = self.target(&request).await?;
        let command = if request.with_command {
            self.command(&caller, &target).await?
        } else {
            None
        };
        let erasures = self
            .read_applied(move |state| target.erasures(state))
            .await?;

        let members = self.peers.members();
        let reports = members.iter().map(|(node, member)| {
            let request = request.clone();
            async move {
                let report = if *node == self.peers.node_id() {
                    self.own_erasure(&request).await
                } else {
                    with_peer_timeout(self.peers.node_erasure(*node, request)).await
                };

                let failed = |status: Status| NodeErasure {
                    error: status.message().to_owned(),
                    ..NodeErasure::default()
                };
                NodeErasure {
                    node_id: *node,
                    name: member.name.clone(),
                    ..report.unwrap_or_else(failed)
                }
            }
        });
        // A caller who prepares an erasure need not wait for a node that is down.
        let nodes = if request.with_command {
            Vec::new()
        } else {
            futures::future::join_all(reports).await
        };

        let (erased_by, erased_unix_ns) = erasures
            .iter()
            .map(|erasure| (erasure.index.0, erasure.committed.0))
            .max()
            .unwrap_or_default();
        Ok(GetErasureResponse {
            erased_by,
            erased_unix_ns,
            nodes,
            command,
        })
    }

    pub(super) async fn preview_release(
        &self,
        request: Request<v1::PreviewReleaseRequest>,
    ) -> Result<v1::PreviewReleaseResponse, Status> {
        let (caller, request) = authenticate(request)?;

        // A follower may not have the order that was signed a moment ago.
        self.read_barrier().await?;
        let owner = move |state: &StateDb| match request.containment_id {
            0 => tenant_of_hold(state, request.hold_id),
            id => tenant_of_containment(state, id),
        };
        let owner = self.read_applied(owner).await?;
        let scope = TenantScope::OwnerTenant(owner.as_deref());
        self.check_role(&caller, Rpc::PreviewRelease, scope)?;

        let read = move |state: &StateDb| {
            let state = state.frozen();
            let preview = payloads::preview_release(&state, request)?;
            let retentions = match owner.as_deref().filter(|_| preview.hold_id != 0) {
                None => Vec::new(),
                Some("*") => payloads::retentions(&state, "", usize::MAX)?,
                Some(tenant) => Vec::from_iter(payloads::retention(&state, tenant)?),
            };
            Ok((preview, retentions))
        };
        let (preview, retentions) = self.read_applied(read).await?;

        let expiring = retentions.into_iter().map(|it| v1::ExpiringPayloads {
            kept_by_holds: self.payloads.held(&it.tenant),
            days: it.days,
            tenant_id: it.tenant,
        });
        Ok(v1::PreviewReleaseResponse {
            expiring: expiring.collect(),
            ..preview
        })
    }

    /// Returns this node's progress. An erasure with several scopes is carried out when all of them
    /// are.
    pub(in crate::api::grpc) async fn own_erasure(
        &self,
        request: &GetErasureRequest,
    ) -> Result<NodeErasure, Status> {
        let target = self.target(request).await?;

        self.read_vault(move |vault, store| {
            let mut status = match &target {
                Target::Subject(subject) => vault.destroyed(subject)?,
                Target::Session { .. } | Target::Entry(_) => ErasureStatus {
                    is_rewritten: true,
                    ..ErasureStatus::default()
                },
            };

            for erasure in target.erasures(&store.view())? {
                let part = vault.erasure_status(&erasure.scope)?;
                if part.by < erasure.order.0 {
                    return Ok(NodeErasure {
                        keys: status.keys,
                        ..NodeErasure::default()
                    });
                }

                status.by = status.by.max(erasure.index.0);
                status.unix_ns = status.unix_ns.max(part.unix_ns);
                status.is_rewritten &= part.is_rewritten;
            }

            let ErasureStatus {
                by,
                unix_ns,
                keys,
                is_rewritten,
            } = status;
            Ok(NodeErasure {
                destroyed_by: by,
                destroyed_unix_ns: unix_ns,
                keys,
                rewritten: is_rewritten && by > 0,
                ..NodeErasure::default()
            })
        })
        .await
    }

    async fn target(&self, request: &GetErasureRequest) -> Result<Target, Status> {
        let GetErasureRequest {
            tenant_id: tenant,
            issuer,
            subject,
            session_id: session,
            entry_index,
            ..
        } = request.clone();

        let target = match (subject.is_empty(), session.is_empty(), entry_index) {
            (false, true, 0) => Subject::new(&tenant, &issuer, &subject).map(Target::Subject),
            (true, false, 0) if is_tenant(&tenant) => {
                let tenant_id = tenant.clone();
                let session_id = session.clone();
                let binding = self
                    .read_applied(move |state| {
                        listing::session_binding(state, &tenant_id, &session_id)
                    })
                    .await?;
                if !binding.known {
                    return Err(unknown(
                        Reason::UnknownSession,
                        format!("tenant {tenant:?} has no session {session:?}"),
                    ));
                }
                Some(Target::Session { tenant, session })
            }
            (true, true, 1..) => {
                let entry = self
                    .read_vault(move |vault, store| {
                        vault.entry_in_any_log(store, EntryIndex(entry_index))
                    })
                    .await?;
                let payloads = entry.map(|entry| {
                    CommittedPayload::all_of(&entry, |event, _| event.tenant_id == tenant)
                });

                let message = format!(
                    "this node has no entry {entry_index} that commits to a payload of tenant \
                     {tenant:?}"
                );
                let payloads = payloads
                    .filter(|payloads| !payloads.is_empty())
                    .ok_or_else(|| unknown(Reason::UnknownCommitment, message))?;
                Some(Target::Entry(payloads))
            }
            _ => None,
        };

        target.ok_or_else(|| {
            malformed(
                Reason::Malformed,
                "the request must name one tenant, and one of a subject, a session and an entry",
            )
        })
    }

    async fn command(
        &self,
        caller: &Caller,
        target: &Target,
    ) -> Result<Option<v1::ErasePayloads>, Status> {
        let (tenant_id, session) = match target {
            Target::Subject(_) => return Ok(None),
            Target::Entry(all) => {
                return Ok(all
                    .first()
                    .map(|payload| payloads::erasure_of_entry(payload.index, payload.event())));
            }
            Target::Session { tenant, session } => (tenant.clone(), session.clone()),
        };
        let _permit = self.lineage_limiter.admit(&caller.to_string())?;

        // A node that lags would leave out the newest sub-agents.
        self.covered(&v1::LineageQuestion::default()).await?;

        let tenant = tenant_id.clone();
        let sessions = self
            .read_applied(move |state| {
                payloads::with_sub_agents(&state.frozen(), &tenant, &session)
            })
            .await?;
        let message = format!(
            "with its sub-agents, it has more than {ERASED_SESSIONS_MAX} sessions: \
             erase the sessions one by one"
        );
        let session_ids = sessions
            .ok_or_else(|| malformed(Reason::TooLarge, message))?
            .into_iter()
            .collect();

        Ok(Some(v1::ErasePayloads {
            tenant_id,
            session_ids,
            ..Default::default()
        }))
    }
}

impl Target {
    /// Returns the erasures that must be carried out for it to be gone; none if it was not erased,
    /// or only in part.
    fn erasures(&self, state: &StateDb) -> Result<Vec<ScopeErasure>, StoreFault> {
        let scopes = match self {
            Self::Subject(subject) => vec![
                ErasureScope::Subject(subject.clone()),
                ErasureScope::Owner(subject.clone()),
            ],
            Self::Session { tenant, session } => vec![ErasureScope::Session {
                tenant: tenant.clone(),
                session: session.clone(),
            }],
            Self::Entry(all) => {
                let mut found = Vec::new();
                for payload in all {
                    let before = found.len();
                    for scope in payload.scopes() {
                        found.extend(
                            payloads::scope_erasure(state, scope)?
                                .filter(|erasure| erasure.entries.contains(&payload.index.0)),
                        );
                    }
                    if found.len() == before {
                        return Ok(Vec::new());
                    }
                }
                return Ok(found);
            }
        };

        scopes
            .into_iter()
            .filter_map(|scope| payloads::scope_erasure(state, scope).transpose())
            .collect()
    }
}
