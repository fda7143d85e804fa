//! The registry of collectors, agents, operators, role grants and cosigning nodes.

use proofline_proto::{feature::Feature, v1};

use crate::commands::owner::Owner::{self, NoTenant, Tenant};
use crate::commands::passkeys;
use crate::commands::pseudonym_keys::registered_at;
use crate::commands::spec::check_groups;
use crate::commands::spec::{check_reason, commands};
use crate::commands::token_keys;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::PSEUDONYM_KEYS_MAX;
use crate::limits::{REASON_BYTES_MAX, SIGNER_ID_BYTES_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::event::{is_identifier, is_key_name};
use crate::model::refusal::{Refusal, already, unknown};
use crate::signed::is_strong_key;
use crate::storage::key::{self, RowKey};
use crate::storage::row::{AgentRow, CollectorRow, NodeRow, OperatorRow, ServerRow, decode};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;
use proofline_proto::is_pseudonym;

commands! { |tx, context|
    // Commands that change who holds authority require two signers.
    [2 Registrar from 1] RegisterOperator(request) of NoTenant, changes Operators =>
        register_operator(tx.writes, request, registered_at(tx.ledger, context.index));
    [2 Registrar from 1] RevokeOperator(request) of NoTenant, changes Operators =>
        revoke_operator(tx.writes, &request.operator_id, context.index);
    [2 Registrar from 1] RegisterNode(request) of NoTenant, changes Nodes =>
        register_node(tx.writes, request.node.as_ref());
    [2 Registrar from 1] RetireNode(request) of NoTenant, changes Nodes =>
        retire_node(tx.writes, request.node_id, context.index);
    [1 Registrar from 1]
    RegisterCollector(request) of Tenant(&request.tenant_id),
    changes Collector(&request.collector_id) =>
        register_collector(tx.writes, request, context.index, tx.ledger.log.version);
    [1 Registrar from 7] SetPrivacyCheck(request) of Tenant(&request.tenant_id), changes NoSigner =>
        change_collector(tx.writes, &request.tenant_id, &request.collector_id, &request.reason, |row| {
            row.privacy_check = request.enabled;
        });
    [1 Registrar from 7] SetMapExemption(request) of Tenant(&request.tenant_id), changes NoSigner =>
        change_collector(tx.writes, &request.tenant_id, &request.collector_id, &request.reason, |row| {
            row.map_exempt = request.exempt;
        });
    [1 Registrar from 1]
    RevokeCollector(request) of NoTenant, changes Collector(&request.collector_id) =>
        revoke_collector(tx.writes, &request.collector_id, context.index);
    [1 Registrar from 1] RegisterAgent(request) of Tenant(&request.tenant_id), changes NoSigner =>
        register_agent(tx.writes, request, context.index, context.now);
    [1 Registrar from 1] RevokeAgent(request) of Tenant(&request.tenant_id), changes NoSigner =>
        revoke_agent(tx.writes, request);
    [1 Registrar from 1, 3 if is_of_console(request.grant.as_ref())]
    GrantRole(request) of Owner::from_grant(request.grant.as_ref()), changes NoSigner =>
        grant_role(tx.writes, request.grant.as_ref());
    [1 Registrar from 1, 3 if is_of_console(request.grant.as_ref())]
    RevokeRole(request) of Owner::from_grant(request.grant.as_ref()), changes NoSigner =>
        revoke_role(tx.writes, request.grant.as_ref());
    [1 Registrar from 1] DeclarePurpose(request) of Tenant(&request.tenant_id), changes NoSigner =>
        declare_purpose(tx.writes, request);
    [1 Registrar from 1] RegisterServer(request) of Tenant(&request.tenant_id), changes NoSigner =>
        register_server(tx.writes, request, context.now);
}

/// Maximum agents or vantages per registration.
const LISTED_MAX: usize = 256;
/// Row limit for the inherently small registries: operators and nodes.
const SMALL_TABLE_MAX: usize = 4_096;

fn register_collector(
    writes: &mut WriteSet<'_>,
    registration: &v1::RegisterCollector,
    index: EntryIndex,
    version: u32,
) -> Result<(), ApplyError> {
    check_registration(registration)?;

    let key = key::text(&registration.collector_id);
    let mut row = CollectorRow {
        registration: Some(registration.clone()),
        valid_from: index.0,
        revoked_at: None,
        privacy_check: Feature::PrivacyCheck.is_in(version),
        follows_key_list: Feature::PseudonymKeys.is_in(version),
        map_exempt: false,
    };
    if let Some(known) = writes.read::<CollectorRow>(Table::Collectors, &key)? {
        row.privacy_check = known.privacy_check;
        row.follows_key_list = known.follows_key_list;
        row.map_exempt = known.map_exempt;

        // A collector cannot change tenants, because its lanes and receipts belong to the tenant.
        if known
            .registration
            .is_some_and(|known| known.tenant_id != registration.tenant_id)
        {
            return Err(Refusal::AlreadyDone {
                what: "collector",
                name: registration.collector_id.clone(),
                state: "another tenant's",
            }
            .into());
        }
    }

    writes.put(Table::Collectors, key, &row);
    Ok(())
}

fn change_collector(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    collector: &str,
    reason: &str,
    change: impl FnOnce(&mut CollectorRow),
) -> Result<(), ApplyError> {
    check_reason(reason)?;

    let key = key::text(collector);
    let is_of_tenant = |row: &CollectorRow| {
        let registration = row.registration.as_ref();
        registration.is_some_and(|it| it.tenant_id == tenant)
    };
    let known = writes.read::<CollectorRow>(Table::Collectors, &key)?;
    let Some(mut row) = known.filter(is_of_tenant) else {
        return Err(unknown("collector of the tenant", collector).into());
    };

    change(&mut row);
    writes.put(Table::Collectors, key, &row);
    Ok(())
}

fn check_registration(registration: &v1::RegisterCollector) -> Result<(), Refusal> {
    let is_named = is_identifier(&registration.collector_id)
        && registration.collector_id.len() <= SIGNER_ID_BYTES_MAX;
    if !is_named
        || !is_identifier(&registration.spiffe_id)
        || !is_identifier(&registration.tenant_id)
        || registration.tenant_id == "*"
    {
        return Err(Refusal::Malformed(
            "the registration names no collector, no identity or no tenant",
        ));
    }

    if registration.agents.is_empty()
        || registration.agents.len() > LISTED_MAX
        || !registration.agents.iter().all(|agent| is_identifier(agent))
    {
        return Err(Refusal::Malformed(
            "the registration names no agents, or too many",
        ));
    }

    let is_vantage = |number: &i32| {
        v1::Vantage::try_from(*number).is_ok_and(|vantage| vantage != v1::Vantage::Unspecified)
    };
    if registration.vantages.is_empty()
        || registration.vantages.len() > LISTED_MAX
        || !registration.vantages.iter().all(is_vantage)
    {
        return Err(Refusal::Malformed(
            "the registration names no vantage, or an unknown one",
        ));
    }

    if is_strong_key(&registration.public_key) {
        Ok(())
    } else {
        Err(Refusal::WeakKey(registration.collector_id.clone()))
    }
}

fn revoke_collector(
    writes: &mut WriteSet<'_>,
    id: &str,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let Some(mut row) = writes.read::<CollectorRow>(Table::Collectors, &key::text(id))? else {
        return Err(unknown("collector", id).into());
    };
    if row.revoked_at.is_some() {
        return Err(already("collector", id, "revoked").into());
    }

    if let Some(registration) = &row.registration {
        token_keys::revoke_all_of(writes, registration)?;
    }

    row.revoked_at = Some(index.0);
    writes.put(Table::Collectors, key::text(id), &row);
    Ok(())
}

fn register_agent(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterAgent,
    index: EntryIndex,
    now: UnixNanos,
) -> Result<(), ApplyError> {
    if !is_identifier(&request.tenant_id)
        || !is_identifier(&request.agent_id)
        || request.revocation_paths.len() > LISTED_MAX
    {
        return Err(Refusal::Malformed("the registration names no tenant or no agent").into());
    }

    let key = key::scoped(&request.tenant_id, &request.agent_id);
    let known = writes.read::<AgentRow>(Table::Agents, &key)?;
    if known
        .as_ref()
        .is_some_and(|row| row.state() == v1::AgentState::Decommissioned)
    {
        return Err(already("agent", &request.agent_id, "decommissioned").into());
    }

    // Re-registering changes an agent's details but not its state; the conditions for production
    // still apply.
    let state = known
        .as_ref()
        .map_or(v1::AgentState::Unregistered, AgentRow::state);
    let state = if state == v1::AgentState::Unregistered {
        v1::AgentState::Registered
    } else {
        state
    };
    let (first_seen_index, first_seen_unix_ns) = known.map_or((index.0, now.0), |row| {
        (row.first_seen_index, row.first_seen_unix_ns)
    });

    let row = AgentRow {
        state: state.into(),
        first_seen_index,
        first_seen_unix_ns,
        registration: Some(request.clone()),
    };
    if state == v1::AgentState::Production && !row.is_owned() {
        return Err(Refusal::NotOwned {
            agent: request.agent_id.clone(),
        }
        .into());
    }

    writes.put(Table::Agents, key, &row);
    Ok(())
}

fn revoke_agent(writes: &mut WriteSet<'_>, request: &v1::RevokeAgent) -> Result<(), ApplyError> {
    let key = key::scoped(&request.tenant_id, &request.agent_id);
    let Some(mut row) = writes.read::<AgentRow>(Table::Agents, &key)? else {
        return Err(unknown("agent", &request.agent_id).into());
    };
    if row.state() == v1::AgentState::Decommissioned {
        return Err(already("agent", &request.agent_id, "decommissioned").into());
    }

    row.state = v1::AgentState::Decommissioned.into();
    writes.put(Table::Agents, key, &row);
    Ok(())
}

fn declare_purpose(writes: &mut WriteSet<'_>, request: &v1::DeclarePurpose) -> Result<(), Refusal> {
    if !is_identifier(&request.tenant_id)
        || !is_identifier(&request.purpose_id)
        || request.description.len() > REASON_BYTES_MAX
    {
        return Err(Refusal::Malformed(
            "the purpose has no tenant or no id, or is described at too great a length",
        ));
    }

    let lists = [
        &request.allowed_tools,
        &request.allowed_resources,
        &request.regions,
    ];
    if lists.iter().any(|list| {
        list.len() > LISTED_MAX
            || list
                .iter()
                .any(|one| one.is_empty() || one.chars().any(char::is_control))
    }) {
        return Err(Refusal::Malformed(
            "the purpose lists nothing by name, or too much",
        ));
    }

    writes.put(
        Table::Purposes,
        key::scoped(&request.tenant_id, &request.purpose_id),
        request,
    );
    Ok(())
}

fn register_server(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterServer,
    now: UnixNanos,
) -> Result<(), ApplyError> {
    if !is_identifier(&request.tenant_id) || !is_identifier(&request.server_id) {
        return Err(Refusal::Malformed("the registration names no tenant or no server").into());
    }

    let key = key::scoped(&request.tenant_id, &request.server_id);
    let known = writes.read::<ServerRow>(Table::Servers, &key)?;
    let first_seen_unix_ns = known.map_or(now.0, |row| row.first_seen_unix_ns);
    writes.put(
        Table::Servers,
        key,
        &ServerRow {
            registration: Some(request.clone()),
            first_seen_unix_ns,
        },
    );
    Ok(())
}

fn register_operator(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterOperator,
    registered_at: u64,
) -> Result<(), ApplyError> {
    let others = &request.other_subjects;
    if others.len() > PSEUDONYM_KEYS_MAX || !others.iter().all(|it| is_pseudonym(it)) {
        return Err(
            Refusal::Malformed("an operator's other subjects are at most 256 pseudonyms").into(),
        );
    }
    let Some(operator_key) = request.operator.as_ref().filter(|operator_key| {
        is_identifier(&operator_key.operator_id)
            && operator_key.operator_id.len() <= SIGNER_ID_BYTES_MAX
            && !(operator_key.roles.is_empty() && operator_key.groups.is_empty())
    }) else {
        return Err(Refusal::Malformed("the registration names no operator or no role").into());
    };
    check_groups(&operator_key.groups, &operator_key.subject)?;
    if !is_strong_key(&operator_key.public_key) {
        return Err(Refusal::WeakKey(operator_key.operator_id.clone()).into());
    }

    for (_, key) in operators(writes)?
        .into_iter()
        .filter(|(_, key)| key.operator_id != operator_key.operator_id)
    {
        // Two names on one key would let one person sign for two.
        if key.public_key == operator_key.public_key {
            return Err(Refusal::KeyInUse(operator_key.operator_id.clone()).into());
        }
    }

    let registrar = v1::OperatorRole::Registrar.into();
    let others = operators(writes)?
        .iter()
        .filter(|(_, key)| {
            key.operator_id != operator_key.operator_id && key.roles.contains(&registrar)
        })
        .count();
    if others + usize::from(operator_key.roles.contains(&registrar)) < 2 {
        return Err(Refusal::LastRegistrars.into());
    }

    writes.put(
        Table::Operators,
        key::text(&operator_key.operator_id),
        &OperatorRow {
            key: Some(operator_key.clone()),
            revoked_at: None,
            other_subjects: request.other_subjects.clone(),
            registered_at,
        },
    );
    Ok(())
}

fn revoke_operator(
    writes: &mut WriteSet<'_>,
    id: &str,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let registrar = v1::OperatorRole::Registrar.into();

    // No operator has a longer id, and its key would be that of another kind of row.
    let known = if id.len() <= SIGNER_ID_BYTES_MAX {
        writes.read::<OperatorRow>(Table::Operators, &key::text(id))?
    } else {
        None
    };
    let mut row = match known {
        Some(row) if row.revoked_at.is_none() => row,
        // An operator without a valid signing key may still have passkeys.
        _ if passkeys::revoke_all(writes, id, index)? => return Ok(()),
        Some(_) => return Err(already("operator", id, "revoked").into()),
        None => return Err(unknown("operator", id).into()),
    };

    let left = operators(writes)?
        .iter()
        .filter(|(_, key)| key.operator_id != id && key.roles.contains(&registrar))
        .count();
    if left < 2 {
        return Err(Refusal::LastRegistrars.into());
    }

    row.revoked_at = Some(index.0);
    writes.put(Table::Operators, key::text(id), &row);
    passkeys::revoke_all(writes, id, index)?;
    Ok(())
}

/// Lists the unrevoked signing keys of operators, including uncommitted writes.
pub(crate) fn operators(
    writes: &WriteSet<'_>,
) -> Result<Vec<(Vec<u8>, v1::OperatorKey)>, StoreFault> {
    let mut found = Vec::new();
    for (key, value) in writes.scan_prefix(Table::Operators, key::SIGNING_KEYS, SMALL_TABLE_MAX)? {
        let row: OperatorRow = decode(Table::Operators, &key, &value)?;
        if let (Some(operator), None) = (row.key, row.revoked_at) {
            found.push((key, operator));
        }
    }
    Ok(found)
}

fn is_of_console(role_grant: Option<&v1::RoleGrant>) -> bool {
    role_grant.is_some_and(|grant| grant.role() == v1::Role::Console)
}

fn grant(role_grant: Option<&v1::RoleGrant>) -> Result<RowKey, Refusal> {
    let is_role = |role| v1::Role::try_from(role).is_ok_and(|role| role != v1::Role::Unspecified);
    match role_grant {
        Some(role_grant)
            if is_identifier(&role_grant.spiffe_id)
                && is_identifier(&role_grant.tenant_id)
                && is_role(role_grant.role) =>
        {
            Ok(key::grant(
                &role_grant.spiffe_id,
                role_grant.role,
                &role_grant.tenant_id,
            ))
        }
        Some(_) | None => Err(Refusal::Malformed(
            "the grant names no identity, role or tenant",
        )),
    }
}

fn grant_role(
    writes: &mut WriteSet<'_>,
    role_grant: Option<&v1::RoleGrant>,
) -> Result<(), Refusal> {
    writes.put_bytes(Table::Grants, grant(role_grant)?, Vec::new());
    Ok(())
}

fn revoke_role(
    writes: &mut WriteSet<'_>,
    role_grant: Option<&v1::RoleGrant>,
) -> Result<(), ApplyError> {
    let key = grant(role_grant)?;
    if writes.bytes(Table::Grants, &key)?.is_none() {
        return Err(unknown(
            "role grant of",
            role_grant.map_or("", |role_grant| &role_grant.spiffe_id),
        )
        .into());
    }
    writes.remove(Table::Grants, key);
    Ok(())
}

fn register_node(
    writes: &mut WriteSet<'_>,
    node_key: Option<&v1::NodeKey>,
) -> Result<(), ApplyError> {
    let Some(node_key) =
        node_key.filter(|node_key| is_key_name(&node_key.name) && node_key.node_id != 0)
    else {
        return Err(Refusal::Malformed(
            "the registration names no node, or by a name that no policy can have",
        )
        .into());
    };
    if !is_strong_key(&node_key.public_key) {
        return Err(Refusal::WeakKey(node_key.name.clone()).into());
    }

    for (key, value) in writes.whole(Table::Nodes, SMALL_TABLE_MAX)? {
        let row: NodeRow = decode(Table::Nodes, &key, &value)?;
        if row.key.is_some_and(|known| {
            known.node_id == node_key.node_id
                || known.name == node_key.name
                || known.public_key == node_key.public_key
        }) {
            return Err(Refusal::KeyInUse(node_key.name.clone()).into());
        }
    }

    writes.put(
        Table::Nodes,
        node_key.node_id.to_be_bytes(),
        &NodeRow {
            key: Some(node_key.clone()),
            retired_at: None,
        },
    );
    Ok(())
}

fn retire_node(
    writes: &mut WriteSet<'_>,
    node_id: u64,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let key = node_id.to_be_bytes().to_vec();
    let Some(mut row) = writes.read::<NodeRow>(Table::Nodes, &key)? else {
        return Err(unknown("node", &node_id.to_string()).into());
    };
    if row.retired_at.is_some() {
        return Err(already("node", &node_id.to_string(), "retired").into());
    }
    if cosigners_now(writes)?.len() < 2 {
        return Err(Refusal::LastNode.into());
    }

    row.retired_at = Some(index.0);
    writes.put(Table::Nodes, key, &row);
    Ok(())
}

/// Replaces the registered nodes with `nodes`, as of entry `index`.
pub(crate) fn replace_nodes(
    writes: &mut WriteSet<'_>,
    nodes: &[v1::NodeKey],
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let before = cosigners_now(writes)?;

    // Register first: `retire_node` refuses to retire the last node.
    nodes
        .iter()
        .filter(|node| !before.contains(node))
        .try_for_each(|node| register_node(writes, Some(node)))?;
    before
        .iter()
        .filter(|node| !nodes.contains(node))
        .try_for_each(|node| retire_node(writes, node.node_id, index))
}

/// Stores the last checkpoint of the node set that the command at `index` replaces. No digest
/// covers it, because checkpoints are not entries.
pub(crate) fn keep_checkpoint(
    writes: &mut WriteSet<'_>,
    index: EntryIndex,
) -> Result<(), StoreFault> {
    if let Some(note) = writes
        .bytes(Table::Checkpoint, key::SINGLE)?
        .as_deref()
        .map(<[u8]>::to_vec)
    {
        writes.put_bytes(Table::Checkpoint, index.0.to_be_bytes(), note);
    }
    Ok(())
}

/// Returns the keys of the nodes that may cosign, in the order of their ids.
pub fn cosigners(store: &impl Store) -> Result<Vec<v1::NodeKey>, StoreFault> {
    let rows = scan::first_page(store, Table::Nodes, &[], SMALL_TABLE_MAX)?;
    not_retired(rows.into_iter().map(|row| (row.key, row.value)))
}

/// Like [`cosigners`], including uncommitted writes.
pub(crate) fn cosigners_now(writes: &WriteSet<'_>) -> Result<Vec<v1::NodeKey>, StoreFault> {
    not_retired(writes.whole(Table::Nodes, SMALL_TABLE_MAX)?.into_iter())
}

/// Checks that a key belongs to a registered, unretired node.
pub(crate) fn check_node(
    writes: &WriteSet<'_>,
    node_id: u64,
    public_key: &[u8],
) -> Result<(), ApplyError> {
    let row: Option<NodeRow> = writes.read(Table::Nodes, &node_id.to_be_bytes())?;
    let key = row
        .filter(|row| row.retired_at.is_none())
        .and_then(|row| row.key);
    match key {
        Some(key) if key.public_key == public_key => Ok(()),
        Some(_) | None => Err(Refusal::KeyNotRegistered(format!("node {node_id}")).into()),
    }
}

fn not_retired(
    rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>,
) -> Result<Vec<v1::NodeKey>, StoreFault> {
    let rows = rows.map(|(key, value)| decode::<NodeRow>(Table::Nodes, &key, &value));
    Ok(rows
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .filter(|row| row.retired_at.is_none())
        .filter_map(|row| row.key)
        .collect())
}
