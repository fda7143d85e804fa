//! Batches, and the erasures that destroy no key: of an owner, a session or an entry.

use proofline_ledger::ErasureScope;
use proofline_node::payloads::{DecryptedPayload, VerifiedPayload};

use super::*;

fn verified(committed: &CommittedPayload, content: &[u8]) -> VerifiedPayload {
    VerifiedPayload {
        committed: committed.clone(),
        plain: DecryptedPayload {
            salt: SALT.to_vec(),
            content: content.to_vec().into(),
        },
    }
}

fn erase_payloads(desk: &mut PayloadFixture, command: v1::ErasePayloads) -> EntryIndex {
    desk.ledger
        .govern(Action::ErasePayloads(v1::ErasePayloads {
            tenant_id: TENANT.to_owned(),
            ground: "a secret".to_owned(),
            ..command
        }))
        .unwrap()
}

fn database(desk: &PayloadFixture) -> Vec<Vec<u8>> {
    files(&desk.root.path().join("db"))
        .iter()
        .filter_map(|path| fs::read(path).ok())
        .collect()
}

/// Returns a piece of a payload's ciphertext, which follows its key in the write-ahead log.
fn ciphertext(desk: &PayloadFixture, payload: &CommittedPayload) -> Vec<u8> {
    let key = [
        &payload.index.0.to_be_bytes()[..],
        &payload.commitment.digest,
    ]
    .concat();
    database(desk)
        .iter()
        .find_map(|file| {
            file.windows(key.len())
                .position(|it| it == key)
                .map(|at| file[at + 100..at + 132].to_vec())
        })
        .unwrap()
}

fn is_on_disk(desk: &PayloadFixture, piece: &[u8]) -> bool {
    database(desk)
        .iter()
        .any(|file| file.windows(piece.len()).any(|it| it == piece))
}

#[test]
fn batch_has_per_payload_outcomes_and_dedups() {
    let mut desk = PayloadFixture::new();
    let [one, erased, other] = ["u-1", "u-2", "u-3"].map(|subject| desk.commit(subject, b"text"));
    let by = EntryIndex(desk.erase("u-2"));
    let vault = desk.open();
    let batch = [&one, &erased, &one, &other].map(|payload| verified(payload, b"text"));
    let outcomes = vault.put_all(desk.ledger.store(), &batch).unwrap();
    assert_eq!(
        outcomes,
        [
            PutOutcome::Kept,
            PutOutcome::Erased(by),
            PutOutcome::Kept,
            PutOutcome::Kept
        ]
    );
    let numbers: Vec<_> = vault
        .list_after(0, 9)
        .unwrap()
        .into_iter()
        .map(|(number, index, _)| (number, index))
        .collect();
    assert_eq!(
        (numbers, vault.totals(TENANT).unwrap().bytes),
        (vec![(1, one.index), (2, other.index)], 8)
    );
    assert_eq!(content(&vault, &other).unwrap(), b"text");
}

#[test]
fn numbers_are_not_reused_after_a_restart() {
    let mut desk = PayloadFixture::new();
    let (newest, vault) = (desk.commit("u-1", b"text"), desk.open());
    desk.put(&vault, &newest, b"text");
    desk.erase("u-1");
    desk.forget(&vault, 1);
    let incarnation = vault.incarnation().to_vec();
    drop(vault);
    let (next, vault) = (desk.commit("u-2", b"text"), desk.open());
    desk.put(&vault, &next, b"text");
    assert_eq!(
        (vault.incarnation(), vault.list_after(1, 9).unwrap().len()),
        (&incarnation[..], 1)
    );
    assert_ne!(PayloadFixture::new().open().incarnation(), incarnation);
}

#[test]
fn each_erasure_removes_only_its_ciphertext() {
    let mut desk = PayloadFixture::new();
    let made = [
        ("s", "owners:c-1", 0),
        ("s", "", 1),
        ("s", "", 1),
        ("t", "", 2),
        ("s", "owners:c-2", 3),
    ];
    let all = made
        .map(|(session, owners, seed)| desk.commit_in(session, "u-1", owners, &noise(seed, 1_000)));
    let mut vault = desk.open();
    all.iter().zip(made).for_each(|(payload, (_, _, seed))| {
        assert_eq!(
            desk.put(&vault, payload, &noise(seed, 1_000)),
            PutOutcome::Kept
        )
    });
    let pieces = all.each_ref().map(|payload| ciphertext(&desk, payload));
    type Erase<'a> = &'a dyn Fn(&mut PayloadFixture) -> u64;
    let erasures: [(Erase<'_>, _); 3] = [
        (&|desk| desk.erase("c-1"), [false, true, true, true, true]),
        (
            &|desk| {
                erase_payloads(
                    desk,
                    payloads::erasure_of_entry(all[1].index, all[1].event()),
                )
                .0
            },
            [false, false, false, true, true],
        ),
        (
            &|desk| {
                erase_payloads(
                    desk,
                    v1::ErasePayloads {
                        session_ids: vec!["t".to_owned()],
                        ..Default::default()
                    },
                )
                .0
            },
            [false, false, false, false, true],
        ),
    ];
    for (erase, left) in erasures {
        erase(&mut desk);
        desk.forget(&vault, 1);
        assert_eq!(
            pieces.each_ref().map(|piece| is_on_disk(&desk, piece)),
            left
        );
        drop(vault);
        vault = desk.open();
        assert_eq!(
            all.each_ref()
                .map(|payload| content(&vault, payload).is_some()),
            left
        );
    }
    let stale = Rehearsal::new(START, "").unwrap();
    for (payload, (_, _, seed)) in all.iter().zip(made).take(4) {
        let outcome = vault
            .put(stale.store(), payload, &SALT, &noise(seed, 1_000))
            .unwrap();
        assert!(
            matches!(outcome, PutOutcome::Erased(_)),
            "a state that was rolled back brings nothing back: {outcome:?}"
        );
    }
    assert_eq!(
        (vault.totals(TENANT).unwrap().payloads, desk.keys().len()),
        (1, 1)
    );
}

#[test]
fn erasure_completes_only_after_file_rewrite() {
    let mut desk = PayloadFixture::new();
    let batch: Vec<_> = (0..600)
        .map(|n| format!("call {n}"))
        .map(|text| verified(&desk.commit("u-1", text.as_bytes()), text.as_bytes()))
        .collect();
    desk.open().put_all(desk.ledger.store(), &batch).unwrap();
    let by = erase_payloads(
        &mut desk,
        v1::ErasePayloads {
            session_ids: vec!["of-u-1".to_owned()],
            ..Default::default()
        },
    );
    let later = desk.commit("u-1", b"later");
    desk.put(&desk.open(), &later, b"later");
    let done_by = || {
        desk.open()
            .erasure_status(&ErasureScope::Session {
                tenant: TENANT.to_owned(),
                session: "of-u-1".to_owned(),
            })
            .unwrap()
            .by
    };
    desk.open().destroy_keys(desk.ledger.store(), 1).unwrap();
    let mut steps = 0;
    while desk.open().remove_linked(1).unwrap() {
        steps += 1;
        assert_eq!(done_by(), 0);
    }
    assert!(desk.open().rewrite().unwrap());
    assert_eq!(
        (
            steps,
            done_by(),
            desk.open().totals(TENANT).unwrap().payloads
        ),
        (3, by.0, 1)
    );
}

#[test]
fn erasure_rewrites_files_of_expired_payloads() {
    let mut desk = PayloadFixture::new();
    let (secret, vault) = (desk.commit("u-1", &noise(1, 1_000)), desk.open());
    desk.put(&vault, &secret, &noise(1, 1_000));
    let piece = ciphertext(&desk, &secret);
    // Opened once more, it has the row in a table.
    drop(vault);
    let vault = desk.open();
    desk.ledger.wait(2 * DAY_NS);
    desk.ledger
        .govern(Action::SetRetention(v1::SetRetention {
            tenant_id: TENANT.to_owned(),
            days: 1,
            reason: "a law".to_owned(),
        }))
        .unwrap();
    let retention = payloads::retention(desk.ledger.store(), TENANT)
        .unwrap()
        .unwrap();
    assert_eq!(
        vault
            .sweep(desk.ledger.store(), &retention, desk.ledger.now(), None)
            .unwrap()
            .deleted,
        1
    );
    assert!(is_on_disk(&desk, &piece));
    erase_payloads(
        &mut desk,
        payloads::erasure_of_entry(secret.index, secret.event()),
    );
    desk.forget(&vault, 1);
    assert!(!is_on_disk(&desk, &piece));
}

/// `make faults` runs these.
mod faults {
    use super::*;

    #[test]
    fn sweep_keeps_up_and_follows_new_retention() {
        let mut desk = PayloadFixture::new();
        let (vault, mut chores) = (desk.open(), PayloadMaintenance::default());
        let batch: Vec<_> = (0..66_500)
            .map(|_| verified(&desk.commit("u-1", b"text"), b"text"))
            .collect();
        vault.put_all(desk.ledger.store(), &batch).unwrap();
        let retain = |desk: &mut PayloadFixture, days| {
            desk.ledger
                .govern(Action::SetRetention(v1::SetRetention {
                    tenant_id: TENANT.to_owned(),
                    days,
                    reason: "a law".to_owned(),
                }))
                .unwrap()
        };
        let finish = |desk: &PayloadFixture, chores: &mut PayloadMaintenance| {
            while chores.step(&vault, desk.ledger.store(), 1).unwrap() != MaintenanceStep::Nothing {
            }
            vault.totals(TENANT).unwrap().payloads
        };
        assert_eq!(
            vault
                .tenants_without_retention(desk.ledger.store(), 9)
                .unwrap(),
            [TENANT]
        );
        desk.ledger.wait(2 * DAY_NS);
        retain(&mut desk, 1);
        assert_eq!(
            vault
                .tenants_without_retention(desk.ledger.store(), 9)
                .unwrap(),
            [""; 0]
        );
        chores.sweep(desk.ledger.store()).unwrap();
        retain(&mut desk, 3);
        assert_eq!(finish(&desk, &mut chores), 66_500);
        retain(&mut desk, 1);
        chores.sweep(desk.ledger.store()).unwrap();
        assert_eq!(finish(&desk, &mut chores), 0);
    }
}
