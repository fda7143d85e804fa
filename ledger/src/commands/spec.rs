//! Command declarations: one row per command, next to the function that executes it.

use crate::limits::GROUPS_MAX;
use crate::rules::is_group_name;
use crate::state::Tx;
use proofline_proto::v1;

use crate::commands::owner::Owner;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::REASON_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedCommand;

/// A command's message. The dispatch is generated from the protobuf schema, so a command without a
/// row does not compile.
#[diagnostic::on_unimplemented(
    message = "the command `{Self}` has no row: declare it with `commands!`, beside its function"
)]
pub(super) trait Command {
    fn spec(&self) -> CommandSpec<'_>;

    fn carry_out(
        &self,
        tx: &mut Tx<'_, '_>,
        context: &CommandContext<'_>,
    ) -> Result<(), ApplyError>;
}

/// The properties of a command that do not depend on state.
pub(super) struct CommandSpec<'a> {
    pub(super) authority: SignerRequirement,
    /// The first apply version that accepts it.
    pub(super) version: u32,
    pub(super) owner: Owner<'a>,
    pub(super) changed: SignerChange<'a>,
}

/// Checks the groups of a key or a passkey.
pub(crate) fn check_groups(groups: &[String], subject: &str) -> Result<(), Refusal> {
    if groups.len() > GROUPS_MAX || !groups.iter().all(|it| is_group_name(it)) {
        Err(Refusal::Malformed(
            "an operator has at most 16 groups, whose names have 1 to 64 lower-case letters, digits, \
             `-`, `_` or `.`, and are not `initiator`, `second_person` or `responder`",
        ))
    } else if !groups.is_empty() && subject.is_empty() {
        Err(Refusal::Malformed(
            "a member of a group needs a subject, so that nobody counts twice",
        ))
    } else {
        Ok(())
    }
}

/// Checks the reason of a command that must give one.
pub(super) fn check_reason(reason: &str) -> Result<(), Refusal> {
    let is_given = !reason.is_empty() && reason.len() <= REASON_BYTES_MAX;
    if is_given {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "the command gives no reason, or one that is too long",
        ))
    }
}

/// How many operators must sign a command, and in which role.
#[derive(Clone, Copy)]
pub(super) struct SignerRequirement {
    pub(super) role: v1::OperatorRole,
    pub(super) signers: usize,
}

/// An authenticated, unexpired and authorised command, which becomes entry `index`.
pub(super) struct CommandContext<'a> {
    pub(super) command: &'a PreparedCommand,
    /// The number of distinct operators that signed it.
    pub(super) signers: usize,
    pub(super) index: EntryIndex,
    pub(super) now: UnixNanos,
}

/// Whose signing authority a command changes. The entry is indexed under that, for lookups of a
/// key's registrations.
pub(super) enum SignerChange<'a> {
    NoSigner,
    Operators,
    Nodes,
    Collector(&'a str),
    /// Of one operator. Evidence needs them only for those who signed in it.
    Passkeys(&'a str),
    /// Relays prove their registrations, so later logs keep those entries.
    TokenKeys,
}

impl SignerChange<'_> {
    /// Returns the index key of the entry.
    pub(super) fn subject(&self) -> Option<String> {
        match self {
            Self::NoSigner => None,
            Self::Operators => Some("operator".to_owned()),
            Self::Nodes => Some("node".to_owned()),
            Self::TokenKeys => Some("token-keys".to_owned()),
            Self::Collector(id) => Some(format!("collector/{id}")),
            Self::Passkeys(operator) => Some(format!("passkeys/{operator}")),
        }
    }
}

/// Declares commands. Each row gives the required number and role of signers, the first apply
/// version that accepts the command (and any later field), its tenant, whose signing authority it
/// changes, and its handler.
///
/// A new command is `from` the version that introduces it: earlier releases cannot read it, so it
/// must not appear in a log before then.
macro_rules! commands {
    (|$tx:ident, $context:ident| $(
        [$signers:literal $role:ident from $first:literal $(, $later:literal if $condition:expr)*]
        $command:ident($request:ident) of $owner:expr, changes $changed:ident $(($whose:expr))? => $effect:expr;
    )*) => {$(
        #[allow(unused_variables, reason = "few commands need all that they are given")]
        impl $crate::commands::spec::Command for v1::$command {
            fn spec(&self) -> $crate::commands::spec::CommandSpec<'_> {
                use $crate::commands::spec::{SignerRequirement, SignerChange, CommandSpec};
                let $request = self;
                CommandSpec {
                    authority: SignerRequirement { role: v1::OperatorRole::$role, signers: $signers },
                    version: $(if $condition { $later } else)* { $first },
                    owner: $owner,
                    changed: SignerChange::$changed $(($whose))?,
                }
            }

            fn carry_out(
                &self,
                $tx: &mut $crate::state::Tx<'_, '_>,
                $context: &$crate::commands::spec::CommandContext<'_>,
            ) -> Result<(), $crate::model::apply_error::ApplyError> {
                let $request = self;
                $effect?;
                Ok(())
            }
        }
    )*};
}

pub(super) use commands;
