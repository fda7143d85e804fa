//! Warns of a containment that names something other than was meant.

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::feature::Feature;
use proofline_proto::v1;
use proofline_verifier::escape;
use proofline_views::{self as views, Connection, connection::Listing, incident::Incident};
use tonic::Code;

pub(super) enum TargetNote {
    /// It may stop nobody. The answer begins with this.
    Doubt(&'static str),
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
        v1::TargetKind::Session => {
            let name = SessionName {
                tenant_id: tenant_id.clone(),
                session_id: id.clone(),
            };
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
                let has_products =
                    Feature::Products.is_in(views::rules::apply_version(connection).await?);
                return Ok(Some(if has_products {
                    TargetNote::Coverage("and every agent of this product, NAME~DIGEST\n")
                } else {
                    TargetNote::Doubt(
                        "this does NOT stop the agents of this name that claims admit: that needs apply \
                     version 5. Each has its own id, NAME~DIGEST. `proofline agent list` shows them\n",
                    )
                }));
            }

            // An agent id may itself contain a slash; the instance id follows another.
            let matches_id = |name: &str| {
                id.strip_prefix(name)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            };
            (!agents.iter().any(|agent| matches_id(&agent.agent_id))).then_some(
                "no agent with this id is registered, or in the log yet. Check that it is spelled \
                 right\n",
            )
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
    Ok(doubt.map(TargetNote::Doubt))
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
    let is_unknown = known.get(id).and_then(Incident::opened).is_none();
    let id = escape(id);
    Ok(is_unknown.then(|| {
        format!(
            "incident {id} does not exist yet; it is linked to this containment when opened. \
             Check that it is spelled right\n"
        )
    }))
}
