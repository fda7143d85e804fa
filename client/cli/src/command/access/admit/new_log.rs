//! Admission to a new log: all requesters are listed in its genesis entry.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use proofline_client::policy_of;
use proofline_joining::{
    JoinResponse, Member, NodePlacement, RequestedIdentity, Role, SigningRole,
};
use proofline_ledger::{check_genesis, limits::APPLY_VERSION_FINAL};
use proofline_proto::v1;
use proofline_views::{access, cluster::redundancy::key_warnings};

use super::{RequestFile, addresses, answer, placement};
use crate::genesis::check_callers;

pub(super) fn found(files: &[RequestFile], origin: &str) -> Result<Vec<JoinResponse>> {
    let members = members(files, 1);
    ensure!(
        !members.is_empty(),
        "a new log needs nodes: run `proofline access join node` on each machine, and add the \
         requests"
    );

    let log_public_key = files
        .iter()
        .find_map(|file| file.request.keys.log.clone())
        .context("no request has a log key")?;
    let genesis = v1::Genesis {
        origin: origin.to_owned(),
        apply_version: APPLY_VERSION_FINAL,
        log_public_key: hex::decode(&log_public_key)?,
        operators: files.iter().filter_map(operator).collect(),
        nodes: files
            .iter()
            .filter_map(|file| node_key(file, &members))
            .collect(),
        grants: files.iter().flat_map(grants).collect(),
        predecessor: None,
    };
    genesis
        .operators
        .iter()
        .filter_map(crate::command::access::operator::clear_subject_warning)
        .for_each(|line| errln!("{line}"));

    let holders = |role: v1::OperatorRole| {
        genesis
            .operators
            .iter()
            .filter(|operator| operator.roles.contains(&role.into()))
            .count()
    };
    let registrars = holders(v1::OperatorRole::Registrar);
    ensure!(
        registrars >= 2,
        "a new log needs two registrars, and there are requests of {registrars}: each runs \
         `proofline access join person NAME --signs registrar`"
    );
    check_genesis(&genesis)?;
    check_callers(&genesis)?;

    let administrators: BTreeSet<_> = genesis
        .grants
        .iter()
        .filter(|grant| access::may_administer(grant))
        .map(|grant| &grant.spiffe_id)
        .collect();
    let keys = v1::Redundancy {
        registrars: registrars.try_into()?,
        responders: holders(v1::OperatorRole::Responder).try_into()?,
        administrators: administrators.len().try_into()?,
        ..Default::default()
    };
    key_warnings(&keys)
        .iter()
        .for_each(|warning| errln!("warning: {warning}"));

    let policy = policy_of(&genesis)?.encode();
    let endpoints: Vec<String> = members
        .iter()
        .map(|member| format!("https://{}", member.client_address))
        .collect();

    let answer_for = |file: &RequestFile| {
        let mut answer = answer(file, origin, &policy, &endpoints)?;
        let node_id = members
            .iter()
            .find(|member| member.name == file.request.name)
            .map(|member| member.node_id);
        answer.place = node_id.map(|node_id| NodePlacement {
            founds: true,
            ..placement(node_id, &genesis, members.clone())
        });
        Ok(answer)
    };
    files.iter().map(answer_for).collect()
}

/// Numbers the nodes from `first_id` on.
pub(super) fn members(files: &[RequestFile], first_id: u64) -> Vec<Member> {
    let nodes = files
        .iter()
        .filter_map(|file| Some((file, addresses(&file.request.wants)?)));
    let member = |((file, (peer_address, client_address)), node_id)| Member {
        node_id,
        name: RequestFile::name(file),
        peer_address,
        client_address,
    };
    nodes.zip(first_id..).map(member).collect()
}

impl RequestFile {
    fn name(&self) -> String {
        self.request.name.clone()
    }

    /// Returns the name on a node's cosignatures, as in trust policies.
    pub(super) fn cosigner_name(&self) -> String {
        let domain = self
            .request
            .certificates
            .as_ref()
            .map(|certificates| certificates.domain.as_str())
            .unwrap_or_default();
        format!("{domain}/{}", self.request.name)
    }

    pub(super) fn spiffe_id(&self) -> String {
        self.request
            .certificates
            .as_ref()
            .map(|certificates| certificates.spiffe_id.clone())
            .unwrap_or_default()
    }
}

pub(super) fn node_key(file: &RequestFile, members: &[Member]) -> Option<v1::NodeKey> {
    let member = members
        .iter()
        .find(|member| member.name == file.request.name)?;
    Some(v1::NodeKey {
        node_id: member.node_id,
        name: file.cosigner_name(),
        public_key: file.signing_key.clone(),
    })
}

/// Returns the operator key that a person requests.
pub(super) fn operator(file: &RequestFile) -> Option<v1::OperatorKey> {
    let RequestedIdentity::Person {
        signs,
        groups,
        subject,
        ..
    } = &file.request.wants
    else {
        return None;
    };

    let role = |role: &SigningRole| match role {
        SigningRole::Registrar => v1::OperatorRole::Registrar.into(),
        SigningRole::Responder => v1::OperatorRole::Responder.into(),
    };
    file.request.wants.signs().then(|| v1::OperatorKey {
        operator_id: file.request.name.clone(),
        public_key: file.signing_key.clone(),
        roles: signs.iter().map(role).collect(),
        subject: subject.clone(),
        groups: groups.clone(),
    })
}

/// Returns the certificate roles that a person requests.
pub(super) fn grants(file: &RequestFile) -> Vec<v1::RoleGrant> {
    let RequestedIdentity::Person { roles, tenant, .. } = &file.request.wants else {
        return Vec::new();
    };

    let role = |role: &Role| match role {
        Role::Auditor => v1::Role::Auditor,
        Role::Responder => v1::Role::Responder,
        Role::Operator => v1::Role::Operator,
        Role::Console => v1::Role::Console,
    };
    let grant = |requested: &Role| v1::RoleGrant {
        spiffe_id: file.spiffe_id(),
        role: role(requested).into(),
        tenant_id: tenant.clone(),
    };
    roles.iter().map(grant).collect()
}
