//! Warns of a containment that names something other than was meant.

use anyhow::{Context as _, Result};
use proofline_client::SessionName;
use proofline_proto::feature::Feature;
use proofline_proto::{relayed::product_of, v1};
use proofline_text::shell::quote_printable as quote;
use proofline_verifier::{
    escape,
    model::targets::{is_import_session, is_token_id},
};
use proofline_views::{
    self as views, Connection,
    command_names::are_new_instances,
    connection::Listing,
    incident::Incident,
    lineage::{Completeness, Window},
    report::admin::UncoveredCredentials,
};
use tonic::Code;

use super::LOOKUP_TIMEOUT;
use crate::command::suggestion;

const CREDENTIALS_SHOWN: usize = 20;

pub(super) enum TargetNote {
    /// It may stop nobody. The answer begins with this.
    Doubt(String),
    /// What else it stops.
    Coverage(&'static str),
}

/// Warns if the target is probably not what was meant.
pub(super) async fn unknown_target_warning(
    target: &v1::Target,
    connection: &Connection,
) -> Result<Option<TargetNote>> {
    let v1::Target { tenant_id, id, .. } = target;
    let doubt = match target.kind() {
        v1::TargetKind::Session if is_import_session(id) => Some(
            "this stops NO agent: an importer made this session for a target's records. `proofline \
             review unasked` shows the calls behind them\n",
        ),
        v1::TargetKind::Session => {
            let name = SessionName {
                tenant_id: tenant_id.clone(),
                session_id: id.clone(),
            };
            let separate = separate_sessions_of(&name, connection).await?;
            if !separate.is_empty() {
                return Ok(Some(TargetNote::Doubt(not_below(&separate))));
            }

            match connection.client.session_summary(&name).await {
                Ok(_) => None,
                Err(error)
                    if error
                        .refusal()
                        .is_some_and(|refusal| refusal.code == Code::NotFound) =>
                {
                    Some(
                        "no session with this id is in the log yet. Check that it is spelled right\n",
                    )
                }
                Err(error) => return Err(error.into()),
            }
        }
        v1::TargetKind::Agent | v1::TargetKind::AgentInstance => {
            let agents = views::agent::list(tenant_id, None, connection)
                .await?
                .value
                .agents;

            let family = format!("{id}~");
            if agents.iter().any(|it| it.agent_id.starts_with(&family)) {
                let has_products = Feature::Products.is_in(connection.apply_version().await?);
                return Ok(Some(if has_products {
                    TargetNote::Coverage("and every agent of this product, NAME~DIGEST\n")
                } else {
                    TargetNote::Doubt(
                        "this does NOT stop the agents of this name that claims admit: that needs apply \
                     version 5. Each has its own id, NAME~DIGEST. `proofline agent list` shows them\n".to_owned(),
                    )
                }));
            }

            if let Some(note) = product_instance_note(target, &agents, connection).await? {
                return Ok(Some(note));
            }

            // An agent id may itself contain a slash; the instance id follows another.
            let matches_id = |name: &str| {
                id.strip_prefix(name)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            };
            if !agents.iter().any(|agent| matches_id(&agent.agent_id)) {
                Some(
                    "no agent with this id is registered, or in the log yet. Check that it is \
                     spelled right\n",
                )
            } else if target.kind() == v1::TargetKind::AgentInstance {
                are_new_instances(std::slice::from_ref(target), connection).await?.then_some(
                    "no event has named this instance, so this may stop nobody. A relay names it \
                     only with `agent_claims`: contain the agent or its sessions instead\n",
                )
            } else {
                None
            }
        }
        v1::TargetKind::Server => {
            let servers = views::registry::servers(tenant_id, connection)
                .await?
                .value
                .servers;
            (!servers.iter().any(|server| server.0.server_id == *id)).then_some(
                "no server with this id is registered, or in the log yet. Check its spelling and \
                 case with `proofline agent server list`\n",
            )
        }
        v1::TargetKind::Person => is_new(target, v1::Dimension::Principal, connection)
            .await?
            .then_some(
                "no person with this name is in the log yet. Check the subject and the issuer\n",
            ),
        v1::TargetKind::Credential => is_new(target, v1::Dimension::Credential, connection)
            .await?
            .then_some(
                "no credential with this id is in the log yet. Check that it is spelled right\n",
            ),
        v1::TargetKind::Tenant if tenant_id != "*" => {
            let is_unknown = connection.client.sessions(tenant_id, 1).await?.0.is_empty();
            is_unknown.then_some(
                "this tenant has no sessions in the log yet. Check that it is spelled right\n",
            )
        }
        v1::TargetKind::Tenant | v1::TargetKind::Unspecified => None,
    };
    Ok(doubt.map(|it| TargetNote::Doubt(it.to_owned())))
}

/// Says what a containment of `PRODUCT/INSTANCE` covers; `None` for any other target.
async fn product_instance_note(
    target: &v1::Target,
    agents: &[views::agent::Agent],
    connection: &Connection,
) -> Result<Option<TargetNote>> {
    let named = target.id.rsplit_once('/');
    let Some((product, instance)) =
        named.filter(|_| target.kind() == v1::TargetKind::AgentInstance)
    else {
        return Ok(None);
    };
    let members = agents.iter().map(|it| &it.agent_id);
    let members = members.filter(|id| product_of(id) == Some(product));
    let instances = Vec::from_iter(members.map(|agent| v1::Target {
        id: format!("{agent}/{instance}"),
        ..target.clone()
    }));
    let Some(example) = instances.first() else {
        return Ok(None);
    };

    let version = connection.apply_version().await?;
    Ok(Some(if !Feature::ContainmentFollowsWork.is_in(version) {
        TargetNote::Doubt(format!(
            "this does NOT stop an instance under its product's name: that needs apply version 7. \
             Contain it under its agent's id, such as {}\n",
            quote(&example.id)
        ))
    } else if are_new_instances(&instances, connection).await? {
        TargetNote::Doubt(
            "no event has named this instance, so this may stop nobody. Check that it is spelled \
             right\n"
                .to_owned(),
        )
    } else {
        TargetNote::Coverage("under every agent of this product, NAME~DIGEST\n")
    }))
}

/// Returns the sessions `THREAD/NAME` that are not below the session `THREAD`. The packages of release
/// 0.5.0 gave such a session to each named agent of a conversation.
async fn separate_sessions_of(
    thread: &SessionName,
    connection: &Connection,
) -> Result<Vec<String>> {
    let lookup = connection.client.sessions(&thread.tenant_id, usize::MAX);
    let (sessions, _) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup)
        .await
        .context("the search for other sessions of its conversation took too long")??;

    let roots = sessions
        .into_iter()
        .filter(|it| it.parent_session_id.is_empty());
    Ok(roots
        .map(|it| it.session_id)
        .filter(|id| suggestion::is_of_thread(id, &thread.session_id))
        .collect())
}

fn not_below(sessions: &[String]) -> String {
    let names: Vec<_> = sessions.iter().map(|id| quote(id)).collect();
    format!(
        "this does NOT stop these sessions of the conversation, which are not below it: {}. Contain \
         each\n",
        names.join(", ")
    )
}

async fn is_new(target: &v1::Target, kind: v1::Dimension, connection: &Connection) -> Result<bool> {
    let key = views::lineage::key(&target.tenant_id, kind, &target.id);
    let counts = views::lineage::count(&[key], 0, connection).await?;

    // The command and its containment carry the key too.
    Ok(counts.iter().all(|count| count.entries <= 2))
}

/// Warns if the containment names an incident that is not open yet. It is linked once that is
/// opened.
pub(super) async fn unknown_incident_warning(
    id: &str,
    tenant: &str,
    connection: &Connection,
) -> Result<Option<String>> {
    if id.is_empty() || tenant == "*" {
        return Ok(None);
    }

    let known = views::incident::list(tenant, Listing::All, connection).await?;
    if known.get(id).is_some_and(|it| !it.is_open()) {
        return Ok(Some(format!(
            "incident {} is closed: open another for this containment\n",
            escape(id)
        )));
    }

    let is_unknown = known.get(id).and_then(Incident::opened).is_none();
    let id = escape(id);
    Ok(is_unknown.then(|| {
        format!(
            "incident {id} does not exist yet; it is linked to this containment when opened. \
             Check that it is spelled right\n"
        )
    }))
}

/// Finds the session's credentials that `--with-identities` has left out of `covered`. The
/// ledger ignores self-reported ones, or an agent could get anybody's credential stopped.
pub(super) async fn uncovered_credentials(
    session: &v1::Target,
    covered: &[v1::Target],
    connection: &Connection,
) -> UncoveredCredentials {
    let window = Window {
        purpose: "the credentials of a contained session".to_owned(),
        ..Window::default()
    };
    let lookup = views::review::authority(&session.id, &session.tenant_id, &window, connection);
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(lookup)).await;
    let (credentials, is_complete) = match found {
        Ok(Ok(found)) => {
            let is_complete = found.value.summary.completeness() == Completeness::Complete;
            (found.value.credentials, is_complete)
        }
        Ok(Err(_)) | Err(_) => (Vec::new(), false),
    };

    // An access token belongs to one call, so no other session asks with it.
    let is_covered = |id: &str| {
        is_token_id(id)
            || covered
                .iter()
                .any(|it| it.kind() == v1::TargetKind::Credential && it.id == id)
    };
    let ids = credentials.into_iter().map(|it| it.credential_id);
    UncoveredCredentials {
        ids: ids.filter(|id| !is_covered(id)).collect(),
        complete: is_complete,
    }
}

pub(super) fn uncovered_credentials_warning(
    session: &v1::Target,
    uncovered: &UncoveredCredentials,
) -> Option<String> {
    if uncovered.ids.is_empty() && uncovered.complete {
        return None;
    }

    let tenant = quote(&session.tenant_id);
    let mut lines = vec![
        "warning: --with-identities does NOT stop credentials that only the agent reported"
            .to_owned(),
    ];
    if !uncovered.ids.is_empty() {
        lines.push("to stop the session's credentials that are not covered:".to_owned());
    }
    lines.extend(uncovered.ids.iter().take(CREDENTIALS_SHOWN).map(|id| {
        format!(
            "  proofline contain credential --tenant {tenant} --reason REASON -- {}",
            quote(id)
        )
    }));
    if !uncovered.complete || uncovered.ids.len() > CREDENTIALS_SHOWN {
        lines.push(format!(
            "not all credentials are listed here. `proofline review authority --tenant {tenant} \
             -- {}` finds them, and `proofline contain credential` stops one",
            quote(&session.id)
        ));
    }
    Some(lines.join("\n"))
}
