//! The verifier's table of commands. Written from docs/reference/formats.md, sections 6.3 and 17.3,
//! independently of the ledger's table.

use proofline_proto::v1::{self, command::Action};

use self::CommandObject::{Agent, Collector, Server, Session, Target, Tool};
use super::Registry;
use crate::coordinate::EntryIndex;

/// An object that a command refers to, and that has an index key.
pub(crate) enum CommandObject<'a> {
    Collector(&'a str),
    /// Tenant and id.
    Agent(&'a str, &'a str),
    /// Tenant and id.
    Server(&'a str, &'a str),
    /// Tenant and id.
    Session(&'a str, &'a str),
    /// Tenant, server and name.
    Tool(&'a str, &'a str, &'a str),
    Target(Option<&'a v1::Target>),
}

/// Defines the table of commands. Each row gives the number of distinct signers and their role, a
/// description, the objects that it refers to, and its effect on the registry.
macro_rules! commands {
    (|$registry:ident, $index:ident| $(
        [$signers:literal $role:ident] $command:ident($it:ident) $words:literal $(, names $named:expr)*
        => $effect:expr;
    )*) => {
        /// Returns the role that a command needs, and from how many different keys.
        pub fn command_authority(action: &Action) -> (v1::OperatorRole, usize) {
            match action {
                $(Action::$command(_) => (v1::OperatorRole::$role, $signers),)*
            }
        }

        /// Returns a short description of a command.
        pub fn command_in_words(action: &Action) -> &'static str {
            match action {
                $(Action::$command(_) => $words,)*
            }
        }

        /// Returns the objects under which a command's entry is indexed.
        #[allow(unused_variables, reason = "most commands name nothing that has a key")]
        pub(crate) fn command_names(action: &Action) -> Vec<CommandObject<'_>> {
            match action {
                $(Action::$command($it) => vec![$($named),*],)*
            }
        }

        /// Applies an authorized command to the registry.
        #[allow(unused_variables, reason = "most commands register nobody")]
        pub(super) fn carry_out($registry: &mut Registry, action: Action, $index: EntryIndex) {
            match action {
                $(Action::$command($it) => $effect,)*
            }
        }
    };
}

commands! { |registry, index|
    [2 Registrar] RegisterOperator(it) "operator registered" => if let Some(it) = it.operator {
        registry.operators.change(it.operator_id.clone(), index, Some(it));
    };
    [2 Registrar] RevokeOperator(it) "operator revoked" => {
        registry.passkeys.change(it.operator_id.clone(), index, None);
        registry.operators.change(it.operator_id, index, None);
    };
    [2 Registrar] RegisterPasskey(it) "passkey registered" => registry.inherit_passkey(index, &it);
    [2 Registrar] RevokePasskey(it) "passkey revoked" => registry.change_passkey(&it.operator_id, &it.credential_id, it.tenant_id.as_deref(), index, None);
    [2 Registrar] RegisterNode(it) "node registered" => registry.nodes.extend(it.node.map(|node| (node.node_id, node)));
    [2 Registrar] RetireNode(it) "node retired" => registry.retired.extend(registry.nodes.remove(&it.node_id).map(|node| (index, node)));
    [2 Registrar] ActivateRules(it) "rules activated" => ();
    [2 Registrar] ActivateExceptions(it) "exceptions activated" => ();
    [2 Registrar] RaiseApplyVersion(it) "apply version raised" => ();
    [2 Registrar] RegisterOutlet(it) "outlet registered" => ();
    [2 Registrar] RemoveOutlet(it) "outlet removed" => ();
    [2 Registrar] EraseSubject(it) "erasure ordered" => ();
    [2 Registrar] ErasePayloads(it) "erasure of payloads ordered" => ();
    [2 Registrar] WithdrawErasure(it) "erasure withdrawn" => ();
    [2 Registrar] SetRetention(it) "retention set" => ();
    [2 Registrar] RegisterTokenKey(it) "token key registered", names Collector(&it.collector_id) => ();
    [2 Registrar] EndLog(it) "end of the log ordered" => ();

    [1 Registrar] RegisterCollector(it) "collector registered", names Collector(&it.collector_id) =>
        registry.collectors.change(it.collector_id.clone(), index, Some(it));
    [1 Registrar] RevokeCollector(it) "collector revoked", names Collector(&it.collector_id) =>
        registry.collectors.change(it.collector_id, index, None);
    [1 Registrar] RevokeTokenKey(it) "token key revoked" => ();
    [1 Registrar] ChangePseudonymKeys(it) "pseudonym keys changed" => ();
    [1 Registrar] SetPrivacyCheck(it) "privacy check set", names Collector(&it.collector_id) => ();
    [1 Registrar] SetMapExemption(it) "map exemption set", names Collector(&it.collector_id) => ();
    [1 Registrar] RegisterAgent(it) "agent registered", names Agent(&it.tenant_id, &it.agent_id) => ();
    [1 Registrar] RevokeAgent(it) "agent revoked", names Agent(&it.tenant_id, &it.agent_id) => ();
    // A suspended agent needs two signers, but the command does not show that state: only a replay
    // of the log does.
    [1 Registrar] ChangeAgentState(it) "state of an agent changed", names Agent(&it.tenant_id, &it.agent_id) => ();
    [1 Registrar] GrantRole(it) "role granted" => ();
    [1 Registrar] RevokeRole(it) "role revoked" => ();
    [1 Registrar] DeclarePurpose(it) "purpose declared" => ();
    [1 Registrar] RegisterServer(it) "server registered", names Server(&it.tenant_id, &it.server_id) => ();
    [1 Registrar] PinTool(it) "tool pinned", names Tool(&it.tenant_id, &it.server_id, &it.tool_name) => ();
    [1 Registrar] SignOffReview(it) "access review signed off", names Agent(&it.tenant_id, &it.agent_id) => ();
    [1 Registrar] StageRules(it) "part of a rule bundle staged" => ();
    [1 Registrar] ResumeOutlet(it) "outlet resumed" => ();
    [1 Registrar] VerifyOutlet(it) "outlet verified" => ();

    // Its entry is in the session, so it already has that key.
    [1 Responder] SealSession(it) "session sealed" => ();
    [1 Responder] Contain(it) "containment ordered", names Target(it.target.as_ref()) => ();
    [1 Responder] ResolveApproval(it) "approval resolved", names Session(&it.tenant_id, &it.session_id) => ();
    [1 Responder] WithdrawApproval(it) "approval withdrawn", names Session(&it.tenant_id, &it.session_id) => ();
    [1 Responder] OpenIncident(it) "incident opened" => ();
    [1 Responder] AdvanceIncident(it) "incident advanced" => ();
    [1 Responder] PlaceHold(it) "hold placed", names Target(it.target.as_ref()) => ();
    [2 Responder] Release(it) "release ordered" => ();
    [2 Responder] ReleaseHold(it) "hold released" => ();
    [2 Responder] ConfirmRecovery(it) "recovery confirmed" => ();
}
