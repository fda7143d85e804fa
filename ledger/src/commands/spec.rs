//! How a command is declared: one row, beside the function that carries it out.

use proofline_proto::v1;

use crate::commands::owner::Owner;
use crate::halt::Halt;
use crate::ids::{EntryIndex, UnixNanos};
use crate::prepare::PreparedCommand;
use crate::state::Ledger;
use crate::store::Store;
use crate::writes::Writes;

/// The message of a command. The dispatch is generated from the contract, so a command without a row does not compile.
#[diagnostic::on_unimplemented(message = "the command `{Self}` has no row: declare it with `commands!`, beside its function")]
pub(super) trait Command {
    fn spec(&self) -> Spec<'_>;

    fn carry_out<S: Store>(&self, ledger: &mut Ledger, writes: &mut Writes<'_, S>, given: &Given<'_>) -> Result<(), Halt>;
}

/// What is known of a command without the state.
pub(super) struct Spec<'a> {
    pub(super) authority: Authority,
    /// From which apply version on the ledger takes it.
    pub(super) version: u32,
    pub(super) owner: Owner<'a>,
    pub(super) changed: Changed<'a>,
}

/// How many operators must sign a command, and in which role.
#[derive(Clone, Copy)]
pub(super) struct Authority {
    pub(super) role: v1::OperatorRole,
    pub(super) signers: usize,
}

/// A command that was found authentic, fresh and authorised, and becomes entry `index`.
pub(super) struct Given<'a> {
    pub(super) command: &'a PreparedCommand,
    /// How many different keys signed it.
    pub(super) signers: usize,
    pub(super) index: EntryIndex,
    pub(super) now: UnixNanos,
}

/// Whose right to sign a command changes. Whoever needs what vouches for a key finds the entry under that.
pub(super) enum Changed<'a> {
    NoSigner,
    Operators,
    Nodes,
    Collector(&'a str),
}

impl Changed<'_> {
    /// Under what the entry is found again.
    pub(super) fn subject(&self) -> Option<String> {
        match self {
            Self::NoSigner => None,
            Self::Operators => Some("operator".to_owned()),
            Self::Nodes => Some("node".to_owned()),
            Self::Collector(id) => Some(format!("collector/{id}")),
        }
    }
}

/// Declares commands. Each row says how many operators in which role must sign, from which apply version on the ledger takes the
/// command (and from which a later one of its fields), whose the command is, whose right to sign it changes, and what it does.
///
/// A new command is `from` the version that brings it: earlier releases cannot read it, and must not meet it in a log before.
macro_rules! commands {
    (|$ledger:ident, $writes:ident, $given:ident| $(
        [$signers:literal $role:ident from $first:literal $(, $later:literal if $condition:expr)*]
        $command:ident($it:ident) of $owner:expr, changes $changed:ident $(($whose:expr))? => $effect:expr;
    )*) => {$(
        #[allow(unused_variables, reason = "few commands need all that they are given")]
        impl $crate::commands::spec::Command for v1::$command {
            fn spec(&self) -> $crate::commands::spec::Spec<'_> {
                use $crate::commands::spec::{Authority, Changed, Spec};
                let $it = self;
                Spec {
                    authority: Authority { role: v1::OperatorRole::$role, signers: $signers },
                    version: $(if $condition { $later } else)* { $first },
                    owner: $owner,
                    changed: Changed::$changed $(($whose))?,
                }
            }

            fn carry_out<S: $crate::store::Store>(
                &self,
                $ledger: &mut $crate::state::Ledger,
                $writes: &mut $crate::writes::Writes<'_, S>,
                $given: &$crate::commands::spec::Given<'_>,
            ) -> Result<(), $crate::halt::Halt> {
                let $it = self;
                $effect?;
                Ok(())
            }
        }
    )*};
}

pub(super) use commands;
