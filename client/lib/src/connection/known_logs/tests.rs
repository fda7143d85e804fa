use std::time::UNIX_EPOCH;

use ed25519_dalek::SigningKey;

use super::*;
use crate::{Signatory, sign_command};

const LEDGER: &str = "ledger.example/agents";
const REGISTRARS: [u8; 2] = [1, 2];

fn key(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

fn first() -> v1::ListLogsResponse {
    let registrar_keys = REGISTRARS
        .map(|seed| key(seed).verifying_key().to_bytes().to_vec())
        .into();
    v1::ListLogsResponse {
        logs: vec![v1::LogSummary {
            origin: LEDGER.to_owned(),
            ..Default::default()
        }],
        registrar_keys,
        ..Default::default()
    }
}

/// Returns the response of a node whose newest log has ended with 40 entries.
fn ended(mut answer: v1::ListLogsResponse, is_loss: bool, by: [u8; 2]) -> v1::ListLogsResponse {
    let (old, log_public_key) = (answer.logs.last_mut().unwrap(), by.repeat(16));
    let (origin, size) = (
        logs::successor(&old.origin, &log_public_key),
        logs::size(&old.origin, 40).unwrap(),
    );
    let loss = is_loss.then(|| {
        Box::new(v1::Loss {
            size,
            ..Default::default()
        })
    });
    let order = v1::EndLog {
        successor_origin: origin.clone(),
        log_public_key: log_public_key.clone(),
        loss,
        ..Default::default()
    };
    let by = by.map(|seed| Signatory {
        operator_id: seed.to_string(),
        key: key(seed),
    });
    let order = Some(
        sign_command(
            &old.origin,
            v1::command::Action::EndLog(order),
            UNIX_EPOCH,
            &by,
        )
        .unwrap(),
    );
    old.end = Some(v1::Predecessor {
        size,
        order,
        ..Default::default()
    });
    answer.logs.push(v1::LogSummary {
        origin,
        log_public_key,
        ..Default::default()
    });
    answer
}

/// Returns the newest log after each survey of three nodes, each made by a new process.
fn newest_after<const N: usize>(surveys: [&[v1::ListLogsResponse]; N]) -> [u32; N] {
    let directory = tempfile::tempdir().unwrap();
    let profile = directory.path().join("profile.toml");
    fs::write(&profile, "").unwrap();
    surveys.map(|answers| {
        KnownLogsCache::open(LEDGER, &profile).learn(answers, 3);
        assert_eq!(
            KnownLogsCache::open("another.example/ledger", &profile)
                .get()
                .newest(),
            0
        );
        KnownLogsCache::open(LEDGER, &profile).get().newest()
    })
}

#[test]
fn two_honest_nodes_override_forged_successor() {
    // The second is an order that registrars signed and the log never took.
    for lie in [
        ended(first(), true, [1, 9]),
        ended(first(), false, REGISTRARS),
    ] {
        let all = [lie, first(), first()];
        assert_eq!(
            newest_after([&all, &all[..1], &all[..2], &all]),
            [0, 1, 1, 0]
        );
    }
}

#[test]
fn two_lost_nodes_cannot_roll_a_client_back() {
    for lost in [first(), v1::ListLogsResponse::default()] {
        let all = [ended(first(), true, REGISTRARS), lost.clone(), lost];
        assert_eq!(newest_after([&all[..1], &all[1..]]), [1, 1]);
        assert_eq!(newest_after([&all]), [1]);
    }
    assert_eq!(
        newest_after([&[
            ended(ended(first(), true, REGISTRARS), false, REGISTRARS),
            first(),
            first()
        ]]),
        [2]
    );
}

#[test]
fn majority_confirmed_log_is_never_dropped() {
    let real = ended(first(), false, REGISTRARS);
    assert_eq!(
        newest_after([&[real.clone(), real], &[first(), first(), first()]]),
        [1, 1]
    );
}

#[test]
fn settled_logs_give_way_only_to_a_later_restore_that_a_majority_confirms() {
    let ordered = |is_loss, by, expires_unix_ns| {
        let mut answer = ended(first(), is_loss, by);
        let end = answer.logs[0].end.as_mut().unwrap();
        end.order.as_mut().unwrap().expires_unix_ns = expires_unix_ns;
        answer
    };
    let known = vec![ended(ordered(false, REGISTRARS, 5), false, REGISTRARS); 3];
    let after = |other, nodes| newest_after([&known, &vec![other; nodes], &known]);

    assert_eq!(after(ordered(true, [2, 1], u64::MAX), 2), [2, 1, 1]);
    assert_eq!(after(ordered(true, [2, 1], u64::MAX), 1), [2, 2, 2]);
    assert_eq!(after(ordered(false, [2, 1], u64::MAX), 3), [2, 2, 2]);
    assert_eq!(after(ordered(true, [2, 1], 4), 3), [2, 2, 2]);
}

#[test]
fn log_end_must_match_the_signed_one() {
    let mut lie = ended(first(), true, REGISTRARS);
    lie.logs[0].end.as_mut().unwrap().size -= 1;
    assert_eq!(newest_after([&[lie, first(), first()]]), [0]);
}
