//! All commands, as a verifier knows them. Written from docs/FORMATS.md, section 6.3: the ledger has a table of its own.

use proofline_proto::v1::{self, command::Action};

use super::Registry;
use crate::coordinate::EntryIndex;

/// Makes the table of all commands. Each row says how many different keys in which role must sign, what the command did in words, and
/// what it changes in the registry.
macro_rules! commands {
    (|$registry:ident, $index:ident| $([$signers:literal $role:ident] $command:ident($it:ident) $words:literal => $effect:expr;)*) => {
        /// Returns the role that a command needs, and from how many different keys.
        #[must_use]
        pub fn command_authority(action: &Action) -> (v1::OperatorRole, usize) {
            match action {
                $(Action::$command(_) => (v1::OperatorRole::$role, $signers),)*
            }
        }

        /// Says in words what a command did.
        pub(crate) fn command_in_words(action: &Action) -> &'static str {
            match action {
                $(Action::$command(_) => $words,)*
            }
        }

        /// Carries out the command of an entry that was found authorised.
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
    [2 Registrar] RevokeOperator(it) "operator revoked" => registry.operators.change(it.operator_id, index, None);
    [2 Registrar] RegisterNode(it) "node registered" => registry.nodes.extend(it.node.map(|node| (node.node_id, node)));
    [2 Registrar] RetireNode(it) "node retired" => registry.retired.extend(registry.nodes.remove(&it.node_id).map(|node| (index, node)));
    [2 Registrar] ActivateRules(it) "rules activated" => ();
    [2 Registrar] RaiseApplyVersion(it) "apply version raised" => ();
    [2 Registrar] RegisterOutlet(it) "outlet registered" => ();
    [2 Registrar] RemoveOutlet(it) "outlet removed" => ();
    [2 Registrar] EraseSubject(it) "erasure ordered" => ();
    [2 Registrar] SetRetention(it) "retention set" => ();

    [1 Registrar] RegisterCollector(it) "collector registered" => registry.collectors.change(it.collector_id.clone(), index, Some(it));
    [1 Registrar] RevokeCollector(it) "collector revoked" => registry.collectors.change(it.collector_id, index, None);
    [1 Registrar] RegisterAgent(it) "agent registered" => ();
    [1 Registrar] RevokeAgent(it) "agent revoked" => ();
    // Two for an agent that is suspended, which the command does not say: a replay of the log shows it.
    [1 Registrar] ChangeAgentState(it) "state of an agent changed" => ();
    [1 Registrar] GrantRole(it) "role granted" => ();
    [1 Registrar] RevokeRole(it) "role revoked" => ();
    [1 Registrar] DeclarePurpose(it) "purpose declared" => ();
    [1 Registrar] RegisterServer(it) "server registered" => ();
    [1 Registrar] PinTool(it) "tool pinned" => ();
    [1 Registrar] ResumeOutlet(it) "outlet resumed" => ();
    [1 Registrar] VerifyOutlet(it) "outlet verified" => ();

    [1 Responder] SealSession(it) "session sealed" => ();
    [1 Responder] Contain(it) "containment ordered" => ();
    [1 Responder] ResolveApproval(it) "approval resolved" => ();
    [1 Responder] WithdrawApproval(it) "approval withdrawn" => ();
    [1 Responder] OpenIncident(it) "incident opened" => ();
    [1 Responder] AdvanceIncident(it) "incident advanced" => ();
    [1 Responder] PlaceHold(it) "hold placed" => ();
    [2 Responder] Release(it) "release ordered" => ();
    [2 Responder] ReleaseHold(it) "hold released" => ();
}
