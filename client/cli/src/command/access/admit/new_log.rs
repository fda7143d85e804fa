//! Admission to a new log: all requesters are listed in its genesis entry.

use anyhow::{Context as _, Result, ensure};
use proofline_client::policy_of;
use proofline_joining::{Member, NodePlacement, RequestedIdentity, Role, SigningRole};
use proofline_ledger::{check_genesis, limits::APPLY_VERSION_FINAL};
use proofline_proto::v1;
use prost::Message as _;

use super::{AdmissionResult, RequestFile, addresses, answer, ensure_no_name_twice, write_answer};
use crate::genesis::check_callers;

pub(super) fn found(files: &[RequestFile], origin: &str) -> Result<Vec<AdmissionResult>> {
    ensure_no_name_twice(files)?;
    let members = members(files);
    ensure!(!members.is_empty(), "a new log needs nodes: run `proofline access join node` on each machine, and add the requests");
    let log_public_key = files.iter().find_map(|it| it.request.keys.log.clone()).context("no request has a log key")?;
    let genesis = v1::Genesis {
        origin: origin.to_owned(),
        apply_version: APPLY_VERSION_FINAL,
        log_public_key: hex::decode(&log_public_key)?,
        operators: files.iter().filter_map(operator).collect(),
        nodes: files.iter().filter_map(|it| node_key(it, &members)).collect(),
        grants: files.iter().flat_map(grants).collect(),
        predecessor: None,
    };
    genesis
        .operators
        .iter()
        .filter_map(crate::command::access::operator::clear_subject_warning)
        .for_each(|line| anstream::eprintln!("{line}"));
    let registrars = genesis.operators.iter().filter(|it| it.roles.contains(&v1::OperatorRole::Registrar.into())).count();
    ensure!(
        registrars >= 2,
        "a new log needs two registrars, and there are requests of {registrars}: each runs `proofline access join person NAME --signs registrar`"
    );
    check_genesis(&genesis)?;
    check_callers(&genesis)?;
    let policy = policy_of(&genesis)?.encode();
    let endpoints: Vec<String> = members.iter().map(|it| format!("https://{}", it.client_address)).collect();
    let entry = hex::encode(genesis.encode_to_vec());
    let give = |it: &RequestFile| {
        let mut answer = answer(it, origin, &policy, &endpoints)?;
        let node_id = members.iter().find(|member| member.name == it.request.name).map(|member| member.node_id);
        answer.place = node_id.map(|node_id| NodePlacement {
            node_id,
            founds: true,
            genesis: entry.clone(),
            log_public_key: log_public_key.clone(),
            members: members.clone(),
        });
        write_answer(it, &answer)
    };
    files.iter().map(give).collect()
}

fn members(files: &[RequestFile]) -> Vec<Member> {
    let nodes = files.iter().filter_map(|it| Some((it, addresses(&it.request.wants)?)));
    let member =
        |((it, (peer_address, client_address)), node_id)| Member { node_id, name: RequestFile::name(it), peer_address, client_address };
    nodes.zip(1..).map(member).collect()
}

impl RequestFile {
    fn name(&self) -> String {
        self.request.name.clone()
    }

    /// Returns the name on a node's cosignatures, as in trust policies.
    pub(super) fn cosigner_name(&self) -> String {
        let domain = self.request.certificates.as_ref().map(|it| it.domain.as_str()).unwrap_or_default();
        format!("{domain}/{}", self.request.name)
    }

    pub(super) fn spiffe_id(&self) -> String {
        self.request.certificates.as_ref().map(|it| it.spiffe_id.clone()).unwrap_or_default()
    }
}

fn node_key(file: &RequestFile, members: &[Member]) -> Option<v1::NodeKey> {
    let member = members.iter().find(|member| member.name == file.request.name)?;
    Some(v1::NodeKey { node_id: member.node_id, name: file.cosigner_name(), public_key: file.signing_key.clone() })
}

/// Returns the operator key that a person requests.
pub(super) fn operator(file: &RequestFile) -> Option<v1::OperatorKey> {
    let RequestedIdentity::Person { signs, subject, .. } = &file.request.wants else { return None };
    let role = |it: &SigningRole| match it {
        SigningRole::Registrar => v1::OperatorRole::Registrar.into(),
        SigningRole::Responder => v1::OperatorRole::Responder.into(),
    };
    (!signs.is_empty()).then(|| v1::OperatorKey {
        operator_id: file.request.name.clone(),
        public_key: file.signing_key.clone(),
        roles: signs.iter().map(role).collect(),
        subject: subject.clone(),
    })
}

/// Returns the certificate roles that a person requests.
pub(super) fn grants(file: &RequestFile) -> Vec<v1::RoleGrant> {
    let RequestedIdentity::Person { roles, tenant, .. } = &file.request.wants else { return Vec::new() };
    let role = |it: &Role| match it {
        Role::Auditor => v1::Role::Auditor,
        Role::Responder => v1::Role::Responder,
        Role::Operator => v1::Role::Operator,
    };
    let grant = |it: &Role| v1::RoleGrant { spiffe_id: file.spiffe_id(), role: role(it).into(), tenant_id: tenant.clone() };
    roles.iter().map(grant).collect()
}
