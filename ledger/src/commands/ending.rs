//! Ending a log. `succession` starts the next one.
//!
//! After the `EndLog` command, the log accepts only checkpoints and one state commitment over all entries, which is followed by the last
//! entry.

use proofline_proto::{logs, v1};
use prost::Message as _;

use crate::apply_error::ApplyError;
use crate::commands::owner::Owner::NoTenant;
use crate::commands::registry;
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::limits::{REASON_BYTES_MAX, SUCCESSOR_KEYS_BYTES_MAX};
use crate::log::Log;
use crate::prepare::PreparedItem;
use crate::refusal::Refusal;
use crate::signed::is_strong_key;
use crate::store::{Store, StoreFault};
use crate::writes::WriteSet;

commands! { |ledger, writes, given|
    [2 Registrar from 2] EndLog(it) of NoTenant, changes NoSigner =>
        order(&mut ledger.log, writes, it, given.index);
    [2 Responder from 2] ConfirmRecovery(it) of NoTenant, changes NoSigner =>
        confirm(&mut ledger.log, it);
}

fn order<S: Store>(log: &mut Log, writes: &WriteSet<'_, S>, request: &v1::EndLog, index: EntryIndex) -> Result<(), ApplyError> {
    if request.loss.is_some() {
        return Err(Refusal::Malformed("this order is for `proofline-node recover`: a log that takes commands has its majority").into());
    }
    check_successor(log, writes, request)?;
    let (successor_origin, log_public_key) = (request.successor_origin.clone(), request.log_public_key.clone());
    log.end = Some(v1::LogEnded { successor_origin, log_public_key, order_index: index.0 });
    Ok(())
}

/// Checks everything that could prevent the successor from starting, because ending a log is irreversible.
pub(crate) fn check_successor<S: Store>(log: &Log, writes: &WriteSet<'_, S>, request: &v1::EndLog) -> Result<(), ApplyError> {
    check_reason(&request.reason)?;
    let (origin, key, number) = (&request.successor_origin, &request.log_public_key, log.size().log());
    if *origin != logs::successor(&log.origin, key) || logs::number(origin) != number + 1 {
        return Err(Refusal::Malformed("the successor's origin does not follow from this log's origin and the new key").into());
    }
    if !is_strong_key(key) {
        return Err(Refusal::WeakKey(origin.clone()).into());
    }
    let signers = signers(writes)?;
    let mut is_used =
        signers.operators.iter().any(|signer| signer.public_key == *key) || signers.nodes.iter().any(|signer| signer.public_key == *key);
    for earlier in 0..=number {
        let first = log.core(writes, EntryIndex(logs::first(earlier)))?;
        let body = first.as_ref().and_then(|core| core.body.as_ref());
        is_used |= matches!(body, Some(v1::entry_core::Body::Genesis(genesis)) if genesis.log_public_key == *key);
    }
    if is_used {
        return Err(Refusal::KeyInUse(origin.clone()).into());
    }
    let (actual, limit) = (signers.encoded_len() as u64, SUCCESSOR_KEYS_BYTES_MAX as u64);
    if actual > limit { Err(Refusal::TooLarge { what: "bytes of all operators and nodes", actual, limit }.into()) } else { Ok(()) }
}

/// Returns a genesis that has only the current operators and nodes.
pub(crate) fn signers<S: Store>(writes: &WriteSet<'_, S>) -> Result<v1::Genesis, StoreFault> {
    let operators = registry::operators(writes)?.into_iter().map(|(_, operator)| operator).collect();
    Ok(v1::Genesis { operators, nodes: registry::cosigners_now(writes)?, ..v1::Genesis::default() })
}

/// Refuses items that an ending log no longer accepts.
pub(crate) fn check_open(log: &Log, item: &PreparedItem) -> Result<(), Refusal> {
    let Some(end) = &log.end else { return Ok(()) };
    match item {
        PreparedItem::Checkpoint(_) => Ok(()),
        PreparedItem::Commitment(it) if !log.has_ended() && it.commitment.size == log.size().0 => Ok(()),
        _ => Err(Refusal::LogEnding { successor: end.successor_origin.clone() }),
    }
}

fn confirm(log: &mut Log, request: &v1::ConfirmRecovery) -> Result<(), Refusal> {
    check_reason(&request.reason)?;
    if !log.unconfirmed {
        return Err(Refusal::AlreadyDone { what: "log", name: log.origin.clone(), state: "allowing actions: no recovery is unconfirmed" });
    }
    log.unconfirmed = false;
    Ok(())
}

fn check_reason(reason: &str) -> Result<(), Refusal> {
    let is_given = !reason.is_empty() && reason.len() <= REASON_BYTES_MAX;
    if is_given { Ok(()) } else { Err(Refusal::Malformed("the command gives no reason, or one that is too long")) }
}
