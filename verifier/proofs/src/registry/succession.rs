//! Verifies log succession: the registrars' `EndLog` order, and the successor's genesis.

use std::collections::BTreeSet;

use proofline_proto::v1::command::Action;
use proofline_proto::{logs, v1};
use thiserror::Error;

use super::commands::carry_out;
use super::{CommandError, Registry};
use crate::check::{Outcome, Refusal};
use crate::checkpoint::Checkpoint;
use crate::coordinate::EntryIndex;
use crate::hash::TreeHash as _;

/// A log is not the successor that the registrars ordered.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SuccessionError {
    /// The genesis names no predecessor, or the order is another command.
    #[error("there is no order to end the log")]
    NoOrder,
    /// Two registrars of the ending log did not sign the order.
    #[error("the order to end the log: {0}")]
    Order(#[source] CommandError),
    /// A lost command was not signed by authorized operators.
    #[error("a lost command in the order: {0}")]
    LaterCommand(#[source] CommandError),
    #[error("a lost command in the order changes no operator, or was already applied")]
    NotLater,
    /// Order, genesis and ending log do not agree.
    #[error("the successor does not follow from the log before it: {0}")]
    Mismatch(&'static str),
}

impl Refusal for SuccessionError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Order(error) | Self::LaterCommand(error) => error.outcome(),
            Self::NoOrder | Self::NotLater | Self::Mismatch(_) => Outcome::Failed,
        }
    }
}

fn ensure(holds: bool, otherwise: &'static str) -> Result<(), SuccessionError> {
    if holds {
        Ok(())
    } else {
        Err(SuccessionError::Mismatch(otherwise))
    }
}

impl Registry {
    /// Verifies an order to end this log, after all of its commands were applied. Expiry is not
    /// checked.
    ///
    /// The lost commands in the order are applied first and not rolled back, so this is not
    /// idempotent: call it once per registry.
    pub fn check_order(
        &mut self,
        order: &v1::SignedCommand,
    ) -> Result<v1::EndLog, SuccessionError> {
        let decoded: v1::Command =
            prost::Message::decode(&order.command[..]).map_err(|_| SuccessionError::NoOrder)?;
        let Some(Action::EndLog(end)) = decoded.action else {
            return Err(SuccessionError::NoOrder);
        };

        let log = logs::number(&self.origin);
        // The order takes effect at the index of the successor's genesis; lost commands come just
        // before it.
        let next = EntryIndex(logs::first(log + 1));
        for command in end.loss.iter().flat_map(|loss| &loss.later_commands) {
            let action = self
                .signed(next, None, command)
                .map_err(SuccessionError::LaterCommand)?;
            // A replay of an earlier command could bring back a revoked operator.
            if !self.apply_operator_command(&action, command) {
                return Err(SuccessionError::NotLater);
            }
            carry_out(self, action, EntryIndex(next.0 - 1));
        }

        // The order is judged by the operators as they are after the lost commands.
        self.signed(next, None, order)
            .map_err(SuccessionError::Order)?;

        // The successor needs a key of its own, or the holders of the old key could sign for it.
        // Its origin is derived from that key.
        ensure(
            end.log_public_key.len() == 32 && end.log_public_key != self.log_public_key,
            "the order names no new log key",
        )?;
        let is_next = log < logs::NUMBER_MAX
            && end.successor_origin == logs::successor(&self.origin, &end.log_public_key);
        ensure(
            is_next,
            "the origin in the order does not follow from its log key",
        )?;

        if let Some(loss) = &end.loss {
            ensure(
                logs::log_of(loss.size) == log && logs::within(loss.size) > 0,
                "the size in the order is not one of this log",
            )?;
            ensure(!loss.nodes.is_empty(), "the order names no node")?;
        }

        Ok(end)
    }

    /// Checks that a genesis is the ordered successor of this log, and returns its registry. The
    /// collectors and passkeys are kept.
    ///
    /// The caller checks that the admitted commands are those of the tree which the genesis names
    /// as its predecessor.
    pub fn succeed(mut self, genesis: &v1::Genesis) -> Result<Self, SuccessionError> {
        let before = genesis
            .predecessor
            .as_deref()
            .ok_or(SuccessionError::NoOrder)?;
        ensure(
            before.origin == self.origin && before.log_public_key == self.log_public_key,
            "its genesis names another predecessor",
        )?;

        // The registrars of this log chose the successor's key. That rules out a successor that
        // somebody else started.
        let end = self.check_order(before.order.as_ref().ok_or(SuccessionError::NoOrder)?)?;
        let is_ordered =
            genesis.origin == end.successor_origin && genesis.log_public_key == end.log_public_key;
        ensure(is_ordered, "the order names another origin or log key")?;

        // The genesis must agree with the checkpoint that it carries, and with the order, on where
        // this log ends and whether its time is repaired.
        let is_last = |checkpoint: Checkpoint| {
            checkpoint.origin.as_str() == before.origin
                && checkpoint.size.0 == before.size
                && checkpoint.root.as_bytes()[..] == before.root
        };
        ensure(
            Checkpoint::parse_note(&before.checkpoint).is_ok_and(is_last),
            "the last checkpoint has another size or root",
        )?;
        ensure(
            before.misdated.is_some() == end.time_repair.is_some(),
            "only one of its genesis and the order repairs time",
        )?;

        // A succession must not bring in nodes, operators or roles that nobody ordered. After a
        // loss the order names the nodes. Otherwise they stay the same.
        let nodes = match &end.loss {
            Some(loss) => {
                ensure(
                    loss.size == before.size && loss.root == before.root,
                    "the order names another size or root",
                )?;
                by_id(loss.nodes.iter())
            }
            None => by_id(self.nodes()),
        };
        ensure(
            by_id(genesis.nodes.iter()) == nodes,
            "its genesis lists other nodes",
        )?;
        ensure(
            identities(genesis.operators.iter()) == identities(self.operators()),
            "its genesis lists other operators",
        )?;
        ensure(genesis.grants.is_empty(), "its genesis grants roles")?;

        Ok(Self {
            collectors: self.collectors,
            passkeys: self.passkeys,
            retired: self.retired,
            ..Self::begin(genesis)
        })
    }
}

fn by_id<'a>(nodes: impl Iterator<Item = &'a v1::NodeKey>) -> Vec<&'a v1::NodeKey> {
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|node| node.node_id);
    nodes
}

/// Id, key, subject and roles of an operator. The order of roles means nothing.
type OperatorIdentity<'a> = (&'a str, &'a [u8], &'a str, BTreeSet<&'a i32>);

fn identities<'a>(
    operators: impl Iterator<Item = &'a v1::OperatorKey>,
) -> Vec<OperatorIdentity<'a>> {
    let mut all: Vec<_> = operators
        .map(|operator| {
            (
                &operator.operator_id[..],
                &operator.public_key[..],
                &operator.subject[..],
                operator.roles.iter().collect(),
            )
        })
        .collect();
    all.sort();
    all
}
