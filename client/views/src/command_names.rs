//! Keeps typed addresses and secrets out of signed commands.

mod instances;

use std::slice;

use anyhow::{Context as _, Result, bail};
use proofline_client::has_address;
use proofline_ledger::limits::REASON_BYTES_MAX;
use proofline_proto::{
    feature::Feature,
    is_pseudonym,
    v1::{self, Dimension, TargetKind, command::Action},
};
use serde_json::Value;

pub use self::instances::are_new_instances;
use crate::{
    connection::Connection,
    names::{
        self, candidates, filtered_text, in_log, is_private, key_list, no_key, recorded, spellings,
    },
};

/// The fields of commands that hold an operator's own words, as JSON pointers.
const FREE_TEXT: [&str; 12] = [
    "/reason",
    "/ground",
    "/title",
    "/note",
    "/description",
    "/matter",
    "/authority",
    "/name",
    "/business_owner",
    "/technical_owner",
    "/revocation_paths",
    "/deployment/repository",
];

/// Returns a command with the names as the log has them, and with its free text filtered.
pub async fn private_action(mut action: Action, connection: &Connection) -> Result<Action> {
    match &mut action {
        Action::Contain(v1::Contain {
            target: Some(target),
            ..
        })
        | Action::PlaceHold(v1::PlaceHold {
            target: Some(target),
            ..
        }) => {
            let all = targets(target, connection).await?;
            if !all.contains(target)
                && let Some(first) = all.first()
            {
                target.clone_from(first);
            }
        }
        Action::SealSession(seal) => {
            seal.session_id = names::session(&seal.tenant_id, &seal.session_id, connection)
                .await?
                .session_id
        }
        Action::RevokeAgent(v1::RevokeAgent {
            tenant_id,
            agent_id,
            ..
        })
        | Action::ChangeAgentState(v1::ChangeAgentState {
            tenant_id,
            agent_id,
            ..
        })
        | Action::SignOffReview(v1::SignOffReview {
            tenant_id,
            agent_id,
            ..
        }) => {
            *agent_id = names::agent(tenant_id, agent_id, connection).await?;
        }
        Action::RegisterCollector(collector) => {
            for id in &mut collector.agents {
                *id = names::agent(&collector.tenant_id, id, connection).await?;
            }
        }
        Action::PinTool(tool) => {
            tool.tool_name = current(
                &tool.tenant_id,
                Dimension::Tool,
                &tool.tool_name,
                connection,
            )?;
            tool.server_id = current(
                &tool.tenant_id,
                Dimension::Server,
                &tool.server_id,
                connection,
            )?;
        }
        Action::RegisterAgent(agent) => {
            agent.agent_id = names::agent(&agent.tenant_id, &agent.agent_id, connection).await?;
            for owner in [&mut agent.business_owner, &mut agent.technical_owner]
                .into_iter()
                .chain(&mut agent.revocation_paths)
            {
                if has_address(owner) {
                    *owner = current(&agent.tenant_id, Dimension::Resource, owner, connection)?;
                }
            }
        }
        Action::DeclarePurpose(purpose) => {
            for typed in std::mem::take(&mut purpose.allowed_resources) {
                let (uri, star) = typed
                    .strip_suffix('*')
                    .map_or((typed.as_str(), ""), |prefix| (prefix, "*"));
                let all =
                    spellings(&purpose.tenant_id, Dimension::Resource, uri, connection).await?;
                purpose
                    .allowed_resources
                    .extend(all.into_iter().map(|uri| uri + star));
            }

            for tool in &mut purpose.allowed_tools {
                *tool = current(&purpose.tenant_id, Dimension::Tool, tool, connection)?;
            }
            purpose.purpose_id = current(
                &purpose.tenant_id,
                Dimension::Credential,
                &purpose.purpose_id,
                connection,
            )?;
        }
        _ => {}
    }

    filter_texts(action, connection)
}

/// Returns the targets that cover a typed one. A session has one name. Anything else has the name
/// that new events carry, and those that older entries have.
pub async fn targets(typed: &v1::Target, connection: &Connection) -> Result<Vec<v1::Target>> {
    let tenant = &typed.tenant_id;
    let ids = match typed.kind() {
        TargetKind::Session => recorded(tenant, Dimension::Session, &typed.id, connection).await?,
        kind @ (TargetKind::Agent
        | TargetKind::Credential
        | TargetKind::Server
        | TargetKind::Person) => {
            let dimension = match kind {
                TargetKind::Agent => Dimension::Agent,
                TargetKind::Server => Dimension::Server,
                TargetKind::Person => Dimension::Principal,
                _ => Dimension::Credential,
            };
            let mut ids = spellings(tenant, dimension, &typed.id, connection).await?;
            if ids.len() > 1 {
                let older = ids.split_off(1);
                ids.extend(in_log(tenant, dimension, older, connection).await);
            }
            ids
        }
        // An agent's id may contain a slash itself.
        TargetKind::AgentInstance => match typed.id.rsplit_once('/') {
            Some((agent, instance)) => {
                let agent = names::agent(tenant, agent, connection).await?;
                let newest = current(tenant, Dimension::Credential, instance, connection)?;

                let all = candidates(tenant, Dimension::Credential, instance, connection)?;
                let all = all.into_iter().flatten().chain([instance.to_owned()]);
                let older = all.filter(|it| *it != newest);
                let older = older.map(|it| format!("{agent}/{it}"));

                let mut ids = vec![format!("{agent}/{newest}")];
                ids.extend(Box::pin(instances::in_log(typed, older.collect(), connection)).await);
                ids
            }
            None => vec![typed.id.clone()],
        },
        TargetKind::Tenant | TargetKind::Unspecified => vec![typed.id.clone()],
    };

    Ok(ids
        .into_iter()
        .map(|id| v1::Target {
            id,
            ..typed.clone()
        })
        .collect())
}

/// Returns the subject to register for an operator: the one that events have for this person, so
/// that the ledger can compare the two.
pub fn operator_subject(
    tenant: Option<&str>,
    typed: &str,
    connection: &Connection,
) -> Result<String> {
    match tenant.filter(|tenant| *tenant != "*") {
        _ if !is_private(Dimension::Credential, typed) => Ok(typed.to_owned()),
        Some(tenant) => current(tenant, Dimension::Credential, typed, connection),
        None => bail!(
            "events name a person by the pseudonym of their address, which depends on the tenant: \
             give --tenant, or give the subject that `proofline access keys tenant --pseudonym-of \
             ADDRESS` prints"
        ),
    }
}

/// Returns the registration of an operator whose subject is as it was typed. It has every pseudonym
/// of the person, because sessions and collectors may still use an older key.
pub async fn operator_registration(
    mut operator: v1::OperatorKey,
    tenant: Option<&str>,
    connection: &Connection,
) -> Result<v1::RegisterOperator> {
    let typed = std::mem::take(&mut operator.subject);
    operator.subject = operator_subject(tenant, &typed, connection)?;

    let mut other_subjects = Vec::new();
    if let Some(tenant) = tenant.filter(|_| operator.subject != typed) {
        other_subjects = person_subjects(tenant, &typed, connection).await?;
        other_subjects.retain(|it| is_pseudonym(it) && *it != operator.subject);
    }
    if !other_subjects.is_empty()
        && !Feature::ApproverPseudonyms.is_in(connection.apply_version().await?)
    {
        other_subjects.clear();
    }

    Ok(v1::RegisterOperator {
        operator: Some(operator),
        other_subjects,
    })
}

/// Returns the subjects to enrol with a passkey: every pseudonym of the person in each tenant,
/// because only the ledger can stop a passkey from approving a call in an older session.
pub async fn passkey_subjects(
    tenants: &[String],
    typed: &str,
    connection: &Connection,
) -> Result<Vec<v1::PasskeyTenant>> {
    let mut subjects = Vec::new();
    for tenant in tenants {
        let all = person_subjects(tenant, typed, connection).await?;
        subjects.extend(all.into_iter().map(|subject| v1::PasskeyTenant {
            tenant_id: tenant.clone(),
            subject,
            confirms_only: false,
            groups: Vec::new(),
        }));
    }
    Ok(subjects)
}

/// Returns every subject that events may have for a person, but no address.
async fn person_subjects(
    tenant: &str,
    typed: &str,
    connection: &Connection,
) -> Result<Vec<String>> {
    match candidates(tenant, Dimension::Credential, typed, connection)? {
        None => Ok(vec![typed.to_owned()]),
        Some(all) if all.is_empty() => Err(no_key(tenant, connection)?.into()),
        Some(mut all) => {
            key_list::check(tenant, connection).await?;
            all.retain(|subject| !has_address(subject));
            Ok(all)
        }
    }
}

fn current(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    connection: &Connection,
) -> Result<String> {
    match candidates(tenant, dimension, typed, connection)?.map(|all| all.into_iter().next()) {
        None => Ok(typed.to_owned()),
        Some(Some(current)) => Ok(current),
        Some(None) => Err(no_key(tenant, connection)?.into()),
    }
}

/// Passes the free text of a command through the privacy filter.
pub fn filter_texts(action: Action, connection: &Connection) -> Result<Action> {
    let target_tenant = action.target().map(|target| target.tenant_id.as_str());
    let tenant = action.tenant_id().or(target_tenant).unwrap_or_default();
    let typed = proofline_forms::to_json(
        "Command",
        &v1::Command {
            action: Some(action.clone()),
        },
    )?;

    let mut command = typed.clone();
    for field in FREE_TEXT {
        let texts = match command.pointer_mut(&format!("/{}{field}", action.name())) {
            Some(Value::Array(texts)) => texts.as_mut_slice(),
            Some(text) => slice::from_mut(text),
            None => continue,
        };
        for text in texts {
            if let Value::String(text) = text {
                *text = filtered_text(tenant, text, REASON_BYTES_MAX, connection);
            }
        }
    }

    if command == typed {
        return Ok(action);
    }
    let filtered = proofline_forms::from_json::<v1::Command>("Command", &command)?;
    filtered.action.context("the filtered command is empty")
}
