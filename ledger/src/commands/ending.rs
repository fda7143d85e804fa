//! Ending a log. `succession` starts the next one.
//!
//! After the `EndLog` command, the log accepts only checkpoints and one state commitment over all
//! entries, which is followed by the last entry.

use proofline_proto::{logs, v1};
use prost::Message as _;

use crate::commands::owner::Owner::NoTenant;
use crate::commands::registry;
use crate::commands::spec::{check_reason, commands};
use crate::entry::damaged;
use crate::ids::EntryIndex;
use crate::limits::SUCCESSOR_KEYS_BYTES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::PreparedItem;
use crate::signed::is_strong_key;
use crate::state::log::Log;
use crate::storage::store::StoreFault;
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [2 Registrar from 2] EndLog(request) of NoTenant, changes NoSigner =>
        order(&mut tx.ledger.log, tx.writes, request, context.index);
    [2 Responder from 2] ConfirmRecovery(request) of NoTenant, changes NoSigner =>
        confirm(&mut tx.ledger.log, request);
}

fn order(
    log: &mut Log,
    writes: &WriteSet<'_>,
    request: &v1::EndLog,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    if request.loss.is_some() {
        return Err(Refusal::Malformed(
            "this order is for `proofline-node recover`: a log that takes commands has its \
             majority",
        )
        .into());
    }

    check_successor(log, writes, request)?;
    let misdated = request
        .time_repair
        .map(|repair| misdated_stretch(log, writes, repair))
        .transpose()?;

    log.end = Some(v1::LogEnded {
        successor_origin: request.successor_origin.clone(),
        log_public_key: request.log_public_key.clone(),
        order_index: index.0,
        misdated,
    });
    Ok(())
}

/// Finds where the misdated entries begin. The last state commitment moves the stretch's end to the
/// end of the log.
fn misdated_stretch(
    log: &Log,
    writes: &WriteSet<'_>,
    repair: v1::TimeRepair,
) -> Result<v1::MisdatedStretch, ApplyError> {
    let v1::TimeRepair {
        at_unix_ns,
        wrong_since_unix_ns,
    } = repair;
    if at_unix_ns == 0 || at_unix_ns >= log.now().0 {
        return Err(Refusal::Malformed(
            "the ledger's time is not ahead of the time in the order, so there is nothing to \
             repair",
        )
        .into());
    }
    if wrong_since_unix_ns > at_unix_ns {
        return Err(Refusal::Malformed(
            "the order says that the clocks went wrong after it was written",
        )
        .into());
    }

    let right_until = if wrong_since_unix_ns == 0 {
        at_unix_ns
    } else {
        wrong_since_unix_ns
    };
    let after_unix_ns = match last_time_until(log, writes, right_until)? {
        Some(time) => time,
        None if log.size().log() == 0 => 0,
        // The entries of earlier logs may be gone.
        None if wrong_since_unix_ns != 0 => wrong_since_unix_ns,
        None => {
            return Err(Refusal::Malformed(
                "time was wrong before this log began: say since when, with --wrong-since",
            )
            .into());
        }
    };
    Ok(v1::MisdatedStretch {
        log: log.size().log(),
        after_unix_ns,
        until_unix_ns: at_unix_ns,
    })
}

/// Returns the latest commit time in this log that is not after `limit`.
fn last_time_until(
    log: &Log,
    writes: &WriteSet<'_>,
    limit: u64,
) -> Result<Option<u64>, StoreFault> {
    // Commit times never decrease within a log, so a binary search finds it.
    let mut low = log.size().start().0;
    let mut high = log.size().0;
    let mut found = None;

    while low < high {
        let middle = EntryIndex(low.midpoint(high));
        let time = log
            .core(writes, middle)?
            .ok_or_else(|| damaged(middle))?
            .committed_unix_ns;
        if time <= limit {
            low = middle.0 + 1;
            found = Some(time);
        } else {
            high = middle.0;
        }
    }

    Ok(found)
}

/// Checks everything that could prevent the successor from starting, because ending a log is
/// irreversible.
pub(crate) fn check_successor(
    log: &Log,
    writes: &WriteSet<'_>,
    request: &v1::EndLog,
) -> Result<(), ApplyError> {
    check_reason(&request.reason)?;

    let origin = &request.successor_origin;
    let key = &request.log_public_key;
    let number = log.size().log();
    if *origin != logs::successor(&log.origin, key) || logs::number(origin) != number + 1 {
        return Err(Refusal::Malformed(
            "the successor's origin does not follow from this log's origin and the new key",
        )
        .into());
    }

    if !is_strong_key(key) {
        return Err(Refusal::WeakKey(origin.clone()).into());
    }

    // The key must be new: not a current signer's, and not that of this log or an earlier one.
    let signers = signers(writes)?;
    let mut is_used = signers
        .operators
        .iter()
        .any(|signer| signer.public_key == *key)
        || signers.nodes.iter().any(|signer| signer.public_key == *key);
    for earlier in 0..=number {
        let first = log.core(writes, EntryIndex(logs::first(earlier)))?;
        let body = first.as_ref().and_then(|core| core.body.as_ref());
        is_used |= matches!(body, Some(v1::entry_core::Body::Genesis(genesis)) if genesis.log_public_key == *key);
    }
    if is_used {
        return Err(Refusal::KeyInUse(origin.clone()).into());
    }

    // The successor's genesis lists all signers, and must fit into one entry.
    let actual = signers.encoded_len() as u64;
    let limit = SUCCESSOR_KEYS_BYTES_MAX as u64;
    if actual > limit {
        Err(Refusal::TooLarge {
            what: "bytes of all operators and nodes",
            actual,
            limit,
        }
        .into())
    } else {
        Ok(())
    }
}

/// Returns a genesis that has only the current operators and nodes.
pub(crate) fn signers(writes: &WriteSet<'_>) -> Result<v1::Genesis, StoreFault> {
    let operators = registry::operators(writes)?
        .into_iter()
        .map(|(_, operator)| operator)
        .collect();
    Ok(v1::Genesis {
        operators,
        nodes: registry::cosigners_now(writes)?,
        ..v1::Genesis::default()
    })
}

/// Refuses items that an ending log no longer accepts.
pub(crate) fn check_open(log: &Log, item: &PreparedItem) -> Result<(), Refusal> {
    let Some(end) = &log.end else { return Ok(()) };
    match item {
        PreparedItem::Checkpoint(_) => Ok(()),
        PreparedItem::Commitment(prepared)
            if !log.has_ended() && prepared.commitment.size == log.size().0 =>
        {
            Ok(())
        }
        _ => Err(Refusal::LogEnding {
            successor: end.successor_origin.clone(),
        }),
    }
}

fn confirm(log: &mut Log, request: &v1::ConfirmRecovery) -> Result<(), Refusal> {
    check_reason(&request.reason)?;
    if !log.unconfirmed {
        return Err(Refusal::AlreadyDone {
            what: "log",
            name: log.origin.clone(),
            state: "allowing actions: no recovery is unconfirmed",
        });
    }

    log.unconfirmed = false;
    Ok(())
}
