//! What operators change: every command is signed, fresh, used once, and stands in the log with its exact bytes.

pub(crate) mod access;
pub(crate) mod activation;
pub(crate) mod approvals;
pub(crate) mod commitment;
pub(crate) mod containment;
pub(crate) mod erasure;
pub(crate) mod genesis;
pub(crate) mod holding;
pub(crate) mod incidents;
pub(crate) mod lifecycle;
pub(crate) mod nonces;
pub(crate) mod outbox;
pub(crate) mod outlet;
pub(crate) mod outlet_rows;
pub(crate) mod owner;
pub(crate) mod registry;
pub(crate) mod sealing;
pub(crate) mod tools;

use proofline_proto::v1;
use v1::command::Action;
use v1::entry_core::Body;

use self::owner::Owner::{self, NoTenant, OfContainment, OfHold, Tenant};
use crate::halt::Halt;
use crate::ids::{EntryIndex, UnixNanos};
use crate::key;
use crate::limits::COMMAND_LIFE_MAX_NS;
use crate::listener::wants_notices;
use crate::log::Draft;
use crate::prepare::PreparedCommand;
use crate::refusal::Refusal;
use crate::row::OperatorRow;
use crate::state::Ledger;
use crate::store::{Store, Table};
use crate::versions;
use crate::writes::Writes;

/// How many operators must sign a command, and in which role.
#[derive(Clone, Copy)]
struct Authority {
    role: v1::OperatorRole,
    signers: usize,
}

/// A command that was found authentic, fresh and authorised, and becomes entry `index`.
struct Given<'a> {
    command: &'a PreparedCommand,
    /// How many different keys signed it.
    signers: usize,
    index: EntryIndex,
    now: UnixNanos,
}

/// Whose right to sign a command changes. Whoever needs what vouches for a key finds the entry under that.
enum Changed<'a> {
    NoSigner,
    Operators,
    Nodes,
    Collector(&'a str),
}

impl Changed<'_> {
    /// Under what the entry is found again.
    fn subject(&self) -> Option<String> {
        match self {
            Self::NoSigner => None,
            Self::Operators => Some("operator".to_owned()),
            Self::Nodes => Some("node".to_owned()),
            Self::Collector(id) => Some(format!("collector/{id}")),
        }
    }
}

/// Makes the table of all commands. Each row says how many operators in which role must sign, from which apply version on the ledger
/// takes the command (and from which a later one of its fields), whose the command is, whose right to sign it changes, and what it does.
///
/// A new command is `from` the version that brings it: earlier releases cannot read it, and must not meet it in a log before. The keys
/// that its entry carries stand in `entry_keys.rs`.
macro_rules! commands {
    (|$ledger:ident, $writes:ident, $given:ident| $(
        [$signers:literal $role:ident from $first:literal $(, $later:literal if $condition:expr)*]
        $command:ident($it:ident) of $owner:expr, changes $changed:ident $(($whose:expr))? => $effect:expr;
    )*) => {
        fn authority(action: &Action) -> Authority {
            match action {
                $(Action::$command(_) => Authority { role: v1::OperatorRole::$role, signers: $signers },)*
            }
        }

        /// Returns from which apply version on the ledger takes a command.
        #[allow(unused_variables, reason = "most commands have the fields that they began with")]
        fn needed_version(action: &Action) -> u32 {
            match action {
                $(Action::$command($it) => $(if $condition { $later } else)* { $first },)*
            }
        }

        /// Says whose a command is.
        #[allow(unused_variables, reason = "some commands name no tenant")]
        #[must_use]
        pub fn owner_of(action: &Action) -> Owner<'_> {
            match action {
                $(Action::$command($it) => $owner,)*
            }
        }

        #[allow(unused_variables, reason = "most commands change nobody's right to sign")]
        fn changed(action: &Action) -> Changed<'_> {
            match action {
                $(Action::$command($it) => Changed::$changed $(($whose))?,)*
            }
        }

        fn carry_out<S: Store>($ledger: &mut Ledger, $writes: &mut Writes<'_, S>, $given: &Given<'_>) -> Result<(), Halt> {
            match &$given.command.action {
                $(Action::$command($it) => $effect?,)*
            }
            Ok(())
        }
    };
}

commands! { |ledger, writes, given|
    // Two persons where the command decides who holds authority.
    [2 Registrar from 1] RegisterOperator(it) of NoTenant, changes Operators =>
        registry::register_operator(writes, it.operator.as_ref());
    [2 Registrar from 1] RevokeOperator(it) of NoTenant, changes Operators =>
        registry::revoke_operator(writes, &it.operator_id, given.index);
    [2 Registrar from 1] RegisterNode(it) of NoTenant, changes Nodes =>
        registry::register_node(writes, it.node.as_ref());
    [2 Registrar from 1] RetireNode(it) of NoTenant, changes Nodes =>
        registry::retire_node(writes, it.node_id, given.index);
    [2 Registrar from 1] ActivateRules(it) of NoTenant, changes NoSigner =>
        activation::activate(ledger, writes, it, given.index);
    [2 Registrar from 1] RaiseApplyVersion(it) of NoTenant, changes NoSigner =>
        activation::raise_version(ledger, it);
    // What leaves the ledger, and what stops to leave it.
    [2 Registrar from 1, 2 if it.outlet.as_ref().is_some_and(wants_notices)]
    RegisterOutlet(it) of Owner::of_outlet(it.outlet.as_ref()), changes NoSigner =>
        outlet::register(ledger, writes, it.outlet.as_ref(), given.index);
    [2 Registrar from 1] RemoveOutlet(it) of NoTenant, changes NoSigner =>
        outlet::remove(ledger, writes, it);
    [1 Registrar from 1] ResumeOutlet(it) of NoTenant, changes NoSigner =>
        outlet::resume(ledger, writes, it, given.index);
    [1 Registrar from 1] VerifyOutlet(it) of NoTenant, changes NoSigner =>
        outlet::verify(ledger, writes, it, given.index);
    // What is gone for good, and what goes by itself.
    [2 Registrar from 1] EraseSubject(it) of Tenant(&it.tenant_id), changes NoSigner =>
        erasure::erase(ledger, writes, it, given.command, given.index);
    [2 Registrar from 1] SetRetention(it) of Tenant(&it.tenant_id), changes NoSigner =>
        erasure::retain(writes, it, given.index);

    [1 Registrar from 1] RegisterCollector(it) of Tenant(&it.tenant_id), changes Collector(&it.collector_id) =>
        registry::register_collector(writes, it, given.index);
    [1 Registrar from 1] RevokeCollector(it) of NoTenant, changes Collector(&it.collector_id) =>
        registry::revoke_collector(writes, &it.collector_id, given.index);
    [1 Registrar from 1] RegisterAgent(it) of Tenant(&it.tenant_id), changes NoSigner =>
        registry::register_agent(writes, it, given.index, given.now);
    [1 Registrar from 1] RevokeAgent(it) of Tenant(&it.tenant_id), changes NoSigner =>
        registry::revoke_agent(writes, it);
    // Two, where the agent is suspended: its row knows.
    [1 Registrar from 1] ChangeAgentState(it) of Tenant(&it.tenant_id), changes NoSigner =>
        lifecycle::change(ledger, writes, it, given.signers);
    [1 Registrar from 1] GrantRole(it) of Owner::of_grant(it.grant.as_ref()), changes NoSigner =>
        registry::grant_role(writes, it.grant.as_ref());
    [1 Registrar from 1] RevokeRole(it) of Owner::of_grant(it.grant.as_ref()), changes NoSigner =>
        registry::revoke_role(writes, it.grant.as_ref());
    [1 Registrar from 1] DeclarePurpose(it) of Tenant(&it.tenant_id), changes NoSigner =>
        registry::declare_purpose(writes, it);
    [1 Registrar from 1] RegisterServer(it) of Tenant(&it.tenant_id), changes NoSigner =>
        registry::register_server(writes, it, given.now);
    [1 Registrar from 1] PinTool(it) of Tenant(&it.tenant_id), changes NoSigner =>
        tools::pin(writes, it);

    [1 Responder from 1] SealSession(it) of Tenant(&it.tenant_id), changes NoSigner =>
        sealing::seal(ledger, writes, it, given.index);
    [1 Responder from 1, 2 if it.with_identities] Contain(it) of Owner::of_target(it.target.as_ref()), changes NoSigner =>
        containment::contain(ledger, writes, it, given.index);
    [2 Responder from 1] Release(it) of OfContainment(it.containment_id), changes NoSigner =>
        containment::release(ledger, writes, it, given.index);
    [1 Responder from 1] ResolveApproval(it) of Tenant(&it.tenant_id), changes NoSigner =>
        approvals::resolve(ledger, writes, it, &given.command.signed, given.index);
    [1 Responder from 1] WithdrawApproval(it) of Tenant(&it.tenant_id), changes NoSigner =>
        approvals::withdraw(writes, it, given.index, given.now);
    [1 Responder from 1, 2 if !it.containment_ids.is_empty()] OpenIncident(it) of Tenant(&it.tenant_id), changes NoSigner =>
        incidents::open(writes, it, given.index, given.now);
    [1 Responder from 1, 2 if !it.containment_ids.is_empty()] AdvanceIncident(it) of Tenant(&it.tenant_id), changes NoSigner =>
        incidents::advance(writes, it, given.index, given.now);
    [1 Responder from 1] PlaceHold(it) of Owner::of_target(it.target.as_ref()), changes NoSigner =>
        incidents::place(ledger, writes, it, given.index);
    [2 Responder from 1] ReleaseHold(it) of OfHold(it.hold_id), changes NoSigner =>
        incidents::release(writes, it, given.index);
}

/// Returns the role that every signer of a command needs.
pub(crate) fn needed_role(action: &Action) -> v1::OperatorRole {
    authority(action).role
}

/// Carries out a command, or answers why not. A refused command changes nothing.
pub(crate) fn apply<S: Store>(ledger: &mut Ledger, writes: &mut Writes<'_, S>, command: &PreparedCommand) -> Result<EntryIndex, Halt> {
    versions::check_in_force(needed_version(&command.action), ledger.log.version)?;
    let signed = &command.signed;
    if let Some(at) = nonces::used_by(writes, signed)? {
        let deferred = erasure::deferred_by(ledger, writes, &command.action, at)?;
        return Err(deferred.unwrap_or(Refusal::CommandReplayed { at }).into());
    }
    let (index, now) = (ledger.log.next(), ledger.log.now());
    check_life(now, signed.expires_unix_ns)?;
    let signers = check_authority(writes, command)?;
    carry_out(ledger, writes, &Given { command, signers, index, now })?;
    nonces::remember(writes, signed, index, now)?;
    if matches!(changed(&command.action), Changed::Nodes) {
        registry::keep_checkpoint(writes, index)?;
    }
    if let Some(subject) = changed(&command.action).subject() {
        writes.put_bytes(Table::Commands, key::command(&subject, index), Vec::new());
    }
    let session = match &command.action {
        Action::SealSession(it) => sealing::in_session(&mut ledger.sessions, writes, it)?,
        _ => None,
    };
    Ok(ledger.log.append(writes, Draft { session, ..Draft::of(Body::Command(signed.clone())) }))
}

fn check_life(now: UnixNanos, expires: u64) -> Result<(), Refusal> {
    if expires <= now.0 {
        Err(Refusal::CommandExpired)
    } else if expires - now.0 > COMMAND_LIFE_MAX_NS {
        Err(Refusal::CommandLivesTooLong)
    } else {
        Ok(())
    }
}

/// Checks who signed, and returns how many different keys did.
fn check_authority<S: Store>(writes: &Writes<'_, S>, command: &PreparedCommand) -> Result<usize, Halt> {
    let needed = authority(&command.action);
    let mut signers = std::collections::BTreeSet::new();
    for one in &command.signed.signatures {
        let row = writes.read::<OperatorRow>(Table::Operators, &key::text(&one.operator_id))?;
        let key = row.filter(|row| row.revoked_at.is_none()).and_then(|row| row.key);
        let Some(key) = key.filter(|key| key.public_key == one.public_key) else {
            return Err(Refusal::UnknownOperator(one.operator_id.clone()).into());
        };
        if !key.roles.contains(&needed.role.into()) {
            return Err(Refusal::OperatorLacksRole { operator: one.operator_id.clone() }.into());
        }
        signers.insert(key.public_key);
    }
    if signers.len() < needed.signers { Err(Refusal::SecondOperatorNeeded.into()) } else { Ok(signers.len()) }
}

#[cfg(test)]
mod tests;
