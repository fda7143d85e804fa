//! The genesis entry: the ledger's origin, operators and nodes.

use proofline_proto::{feature::Feature, logs, v1};

use crate::commands::spec::check_groups;
use crate::limits::{APPLY_VERSION, ORIGIN_BYTES_MAX, SIGNER_ID_BYTES_MAX};
use crate::model::event::{is_identifier, is_key_name};
use crate::model::refusal::Refusal;
use crate::prepare::versions;
use crate::signed::is_strong_key;
use crate::storage::key;
use crate::storage::row::{NodeRow, OperatorRow};
use crate::storage::store::Table;
use crate::storage::writes::WriteSet;

/// Validates a genesis: an origin, distinct strong keys, two registrars, and at least one node.
///
/// # Errors
/// [`Refusal`] if the genesis is invalid.
pub fn check_genesis(genesis: &v1::Genesis) -> Result<(), Refusal> {
    if !is_key_name(&genesis.origin) || genesis.origin.len() > ORIGIN_BYTES_MAX {
        return Err(Refusal::Malformed(
            "the origin is empty or too long, or has white space, a plus sign or control \
             characters",
        ));
    }
    if genesis.predecessor.is_some() || logs::number(&genesis.origin) != 0 {
        return Err(Refusal::Malformed(
            "the genesis or its origin is that of a successor log: give the genesis of the first \
             log",
        ));
    }
    if !(1..=APPLY_VERSION).contains(&genesis.apply_version) {
        return Err(Refusal::UnknownVersion {
            asked: genesis.apply_version,
            known: APPLY_VERSION,
        });
    }

    let registrars = genesis
        .operators
        .iter()
        .filter(|operator| operator.roles.contains(&v1::OperatorRole::Registrar.into()))
        .count();
    if registrars < 2 {
        return Err(Refusal::LastRegistrars);
    }

    if genesis.nodes.is_empty()
        || genesis.nodes.len() > 16
        || genesis.operators.len() > 64
        || genesis.grants.len() > 64
    {
        return Err(Refusal::Malformed(
            "the genesis names no node, or too many nodes, operators or grants",
        ));
    }

    check_genesis_names(genesis)
}

fn check_genesis_names(genesis: &v1::Genesis) -> Result<(), Refusal> {
    if !genesis.operators.iter().all(|operator| {
        is_identifier(&operator.operator_id) && operator.operator_id.len() <= SIGNER_ID_BYTES_MAX
    }) {
        return Err(Refusal::Malformed("an operator has no proper name"));
    }
    for operator in genesis.operators.iter().filter(|it| !it.groups.is_empty()) {
        versions::check_in_force(Feature::ApproverGroups.version(), genesis.apply_version)?;
        check_groups(&operator.groups, &operator.subject)?;
    }
    if !genesis.nodes.iter().all(|node| is_key_name(&node.name)) {
        return Err(Refusal::Malformed(
            "the name of a node is empty or too long, or has white space, a plus sign or control \
             characters",
        ));
    }

    let operators = genesis
        .operators
        .iter()
        .map(|operator| (&operator.operator_id, &operator.public_key));
    let nodes = genesis
        .nodes
        .iter()
        .map(|node| (&node.name, &node.public_key));
    let log = [(&genesis.origin, &genesis.log_public_key)];
    let mut keys = std::collections::BTreeSet::new();
    for (name, key) in operators.chain(nodes).chain(log) {
        if !is_strong_key(key) {
            return Err(Refusal::WeakKey(name.clone()));
        }
        if !keys.insert(key) {
            return Err(Refusal::KeyInUse(name.clone()));
        }
    }

    let operator_ids: std::collections::BTreeSet<_> = genesis
        .operators
        .iter()
        .map(|operator| &operator.operator_id)
        .collect();
    let node_ids: std::collections::BTreeSet<_> =
        genesis.nodes.iter().map(|node| node.node_id).collect();
    let node_names: std::collections::BTreeSet<_> =
        genesis.nodes.iter().map(|node| &node.name).collect();
    let are_nodes_distinct =
        node_ids.len() == genesis.nodes.len() && node_names.len() == genesis.nodes.len();
    if operator_ids.len() != genesis.operators.len() || !are_nodes_distinct || node_ids.contains(&0)
    {
        return Err(Refusal::Malformed(
            "two operators or two nodes share an id or a name, or a node has id 0",
        ));
    }

    let is_grant =
        |grant: &v1::RoleGrant| is_identifier(&grant.spiffe_id) && is_identifier(&grant.tenant_id);
    if genesis.grants.iter().all(is_grant) {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "a role grant names no identity or no tenant",
        ))
    }
}

/// Writes what the first entry registers.
pub(crate) fn write(writes: &mut WriteSet<'_>, genesis: &v1::Genesis) {
    for operator in &genesis.operators {
        let row = OperatorRow {
            key: Some(operator.clone()),
            ..OperatorRow::default()
        };
        writes.put(Table::Operators, key::text(&operator.operator_id), &row);
    }

    for node in &genesis.nodes {
        let row = NodeRow {
            key: Some(node.clone()),
            retired_at: None,
        };
        writes.put(Table::Nodes, node.node_id.to_be_bytes(), &row);
    }

    for grant in &genesis.grants {
        writes.put_bytes(
            Table::Grants,
            key::grant(&grant.spiffe_id, grant.role, &grant.tenant_id),
            Vec::new(),
        );
    }
}
