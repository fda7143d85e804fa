use proofline_verifier::VerifiedCheckpoint;
use std::time::{Duration, UNIX_EPOCH};

use ed25519_dalek::{Signer as _, SigningKey};
use proofline_verifier::{
    Checkpoint, KeyName, NoteSignature, SignatureType, SignedNote, VerifierKey,
    cosignature_signed_bytes,
};
use prost::Message as _;
use v1::command::Action;

use super::{over_time::PolicyInputs, *};
use crate::{Signatory, policy_of, sign_command};

const ORIGIN: &str = "ledger.example/agents";

fn key(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

fn public(seed: u8) -> Vec<u8> {
    key(seed).verifying_key().to_bytes().to_vec()
}

fn node(node_id: u64) -> v1::NodeKey {
    v1::NodeKey {
        node_id,
        name: format!("ledger.example/node-{node_id}"),
        public_key: public(100 + node_id as u8),
    }
}

fn genesis() -> v1::Genesis {
    let operator = |(id, seed): (&str, u8)| v1::OperatorKey {
        operator_id: id.to_owned(),
        public_key: public(seed),
        roles: vec![v1::OperatorRole::Registrar.into()],
        ..Default::default()
    };
    v1::Genesis {
        origin: ORIGIN.to_owned(),
        apply_version: 1,
        log_public_key: public(1),
        operators: [("alice", 2), ("bob", 3)].map(operator).to_vec(),
        nodes: [1, 2, 3].map(node).to_vec(),
        grants: Vec::new(),
        predecessor: None,
    }
}

fn command(action: Action, signers: &[(&str, u8)]) -> Body {
    let signatory = |(id, seed): &(&str, u8)| Signatory {
        operator_id: (*id).to_owned(),
        key: key(*seed),
    };
    let signatories: Vec<Signatory> = signers.iter().map(signatory).collect();
    Body::Command(
        sign_command(
            ORIGIN,
            action,
            UNIX_EPOCH + Duration::from_secs(1_800_000_000),
            &signatories,
        )
        .unwrap(),
    )
}

const BOTH: [(&str, u8); 2] = [("alice", 2), ("bob", 3)];

fn retired(node_id: u64) -> Body {
    command(
        Action::RetireNode(v1::RetireNode {
            node_id,
            reason: "disk lost".to_owned(),
        }),
        &BOTH,
    )
}

fn registered(node_id: u64, signers: &[(&str, u8)]) -> Body {
    command(
        Action::RegisterNode(v1::RegisterNode {
            node: Some(node(node_id)),
        }),
        signers,
    )
}

fn log(bodies: impl IntoIterator<Item = Body>) -> Vec<Vec<u8>> {
    let exact = |(index, body)| {
        let core = v1::EntryCore {
            index,
            body: Some(body),
            ..Default::default()
        };
        v1::Entry {
            core: core.encode_to_vec().into(),
            ..Default::default()
        }
        .encode_to_vec()
    };
    (0..)
        .zip(std::iter::once(Body::Genesis(genesis())).chain(bodies))
        .map(exact)
        .collect()
}

fn log_key() -> VerifierKey {
    VerifierKey::new(
        KeyName::parse(ORIGIN).unwrap(),
        SignatureType::Ed25519,
        &public(1),
    )
    .unwrap()
}

fn cosigner(node_id: u8) -> VerifierKey {
    let node = node(node_id.into());
    VerifierKey::new(
        KeyName::parse(&node.name).unwrap(),
        SignatureType::CosignatureV1,
        &node.public_key,
    )
    .unwrap()
}

/// The note over these entries, under the log key and the cosignatures of these nodes.
fn note(entries: &[Vec<u8>], nodes: &[u8]) -> Vec<u8> {
    let mut tree = Frontier::<LogHash>::default();
    entries
        .iter()
        .for_each(|entry| tree.push(LogHash::leaf(entry)));
    let text = Checkpoint {
        origin: KeyName::parse(ORIGIN).unwrap(),
        size: tree.size(),
        root: tree.root(),
    }
    .note_text();
    let mut lines = vec![NoteSignature::by_log(
        &log_key(),
        &key(1).sign(text.as_bytes()).to_bytes(),
    )];
    let cosigned = cosignature_signed_bytes(1, &text);
    lines.extend(nodes.iter().map(|id| {
        NoteSignature::by_cosigner(&cosigner(*id), 1, &key(100 + id).sign(&cosigned).to_bytes())
    }));
    SignedNote::new(text, lines).unwrap().encode().into_bytes()
}

fn checkpoint(entries: &[Vec<u8>]) -> VerifiedCheckpoint {
    Policy::parse(format!("log {}\nquorum none\n", log_key()).as_bytes())
        .unwrap()
        .verify_checkpoint(&note(entries, &[]))
        .unwrap()
}

fn policy(
    entries: &[Vec<u8>],
    verified: &VerifiedCheckpoint,
) -> Result<Policy, PolicyDerivationError> {
    let mut registrations = RegistryReplay::default();
    entries
        .iter()
        .try_for_each(|entry| registrations.take(entry))?;
    registrations.policy(verified.head())
}

#[test]
fn new_ledger_has_the_policy_of_its_genesis() {
    let entries = log([]);
    assert_eq!(
        policy(&entries, &checkpoint(&entries)).unwrap(),
        policy_of(&genesis()).unwrap()
    );
}

#[test]
fn replaced_node_is_replaced_in_the_policy() {
    let entries = log([retired(3), registered(4, &BOTH)]);
    let text = policy(&entries, &checkpoint(&entries)).unwrap().encode();
    let names = "ledger.example/node-1 ledger.example/node-2 ledger.example/node-4";
    assert!(
        text.ends_with(&format!("group nodes 2 {names}\nquorum nodes\n")),
        "{text}"
    );
    assert!(!text.contains("node-3"), "{text}");
}

#[test]
fn node_with_one_registrar_is_not_in_policy() {
    let entries = log([registered(4, &BOTH[..1])]);
    let refused = policy(&entries, &checkpoint(&entries)).unwrap_err();
    assert!(
        matches!(
            refused,
            PolicyDerivationError::Command(CommandError::TooFewSigners { .. })
        ),
        "{refused}"
    );
    assert_eq!(refused.outcome(), Outcome::Failed);
}

#[test]
fn entries_must_match_the_checkpoint() {
    let (entries, others) = (log([retired(3)]), log([retired(2)]));
    let refused = policy(&others, &checkpoint(&entries)).unwrap_err();
    assert!(
        matches!(
            refused,
            PolicyDerivationError::OtherTree { size: TreeSize(2) }
        ),
        "{refused}"
    );
    assert!(
        matches!(
            policy(&entries[1..], &checkpoint(&entries)),
            Err(PolicyDerivationError::Entry { .. })
        ),
        "another index"
    );
}

/// Nodes 1, 2 and 3 become 3, 4 and 5.
fn two_replaced() -> Vec<Vec<u8>> {
    log([
        retired(1),
        registered(4, &BOTH),
        retired(2),
        registered(5, &BOTH),
    ])
}

fn derive(
    entries: &[Vec<u8>],
    given: &PolicyInputs<'_>,
) -> Result<PolicyOverTime, PolicyDerivationError> {
    let mut log = given.before_reading();
    entries.iter().try_for_each(|entry| log.take(entry))?;
    given.derive(&log)
}

#[test]
fn set_ends_at_valid_checkpoint_or_command() {
    let (entries, present) = (two_replaced(), policy_of(&genesis()).unwrap());
    let (true_one, of_another_log, too_late) = (
        note(&entries[..1], &[1, 2]),
        note(&log([retired(3)]), &[2, 3]),
        note(&entries, &[3, 4]),
    );
    let kept = (1..).zip([true_one, of_another_log, too_late]);
    let kept = kept
        .map(|(command_index, checkpoint)| v1::FormerCheckpoint {
            command_index,
            checkpoint,
        })
        .collect();
    let found = derive(
        &entries,
        &PolicyInputs {
            present: &present,
            newest: &note(&entries, &[4, 5]),
            earlier: &[],
            kept,
        },
    )
    .unwrap();
    let sets: Vec<_> = found
        .policy
        .former()
        .iter()
        .map(|set| (set.last().size.0, set.nodes().len()))
        .collect();
    assert_eq!(sets, [(1, 3), (3, 2), (4, 3), (5, 2)]);
    assert_eq!(found.vouched, TreeSize(1));
}

#[test]
fn outdated_policy_needs_trusted_checkpoint() {
    let (entries, present) = (two_replaced(), policy_of(&genesis()).unwrap());
    let with = |cosigners: &[u8], earlier: &[Vec<u8>]| {
        derive(
            &entries,
            &PolicyInputs {
                present: &present,
                newest: &note(&entries, cosigners),
                earlier,
                kept: Vec::new(),
            },
        )
    };
    let first = || note(&entries[..1], &[1, 2]);
    assert_eq!(with(&[4, 5], &[first()]).unwrap().vouched, TreeSize(1));
    assert!(matches!(
        with(&[4, 5], &[]),
        Err(PolicyDerivationError::NoAnchor)
    ));
    assert!(matches!(
        with(&[4, 5], &[note(&entries[..1], &[4, 5])]),
        Err(PolicyDerivationError::NoAnchor)
    ));
    assert!(matches!(
        with(&[5, 6], &[first()]),
        Err(PolicyDerivationError::Untrusted(_))
    ));
    let other = log([retired(3)]);
    assert!(matches!(
        with(&[4, 5], &[first(), note(&other, &[1, 2])]),
        Err(PolicyDerivationError::Contradicted { size: TreeSize(2) })
    ));
    assert!(matches!(
        with(&[4, 5], &[first(), note(&other, &[8, 9])]),
        Err(PolicyDerivationError::NoPrefix { size: TreeSize(2) })
    ));
}

#[test]
fn registrars_cannot_replace_an_external_witness() {
    let both = format!(
        "witness w {}\ngroup both all nodes w\nquorum both\n",
        cosigner(9)
    );
    let present = Policy::parse(
        policy_of(&genesis())
            .unwrap()
            .encode()
            .replace("quorum nodes\n", &both)
            .as_bytes(),
    )
    .unwrap();
    // They register its key as that of a node, and retire it.
    let entries = log([
        registered(9, &BOTH),
        retired(9),
        retired(1),
        registered(4, &BOTH),
    ]);
    let earlier = &[note(&entries[..1], &[1, 2, 9])];
    let with = |cosigners: &[u8]| {
        derive(
            &entries,
            &PolicyInputs {
                present: &present,
                newest: &note(&entries, cosigners),
                earlier,
                kept: Vec::new(),
            },
        )
    };
    assert!(matches!(
        with(&[3, 4]),
        Err(PolicyDerivationError::Untrusted(_))
    ));
    with(&[3, 4, 9]).unwrap();
}

/// The genesis with which node 3 continues these entries after a loss.
fn successor(entries: &[Vec<u8>], signers: &[(&str, u8)], later: &[Body]) -> v1::Genesis {
    let signed = |body| {
        if let Body::Command(signed) = body {
            signed
        } else {
            panic!("{body:?}")
        }
    };
    let (last, origin) = (checkpoint(entries), logs::successor(ORIGIN, &public(50)));
    let (size, root, later_commands) = (
        last.size.0,
        last.root.as_bytes().to_vec(),
        later.iter().cloned().map(signed).collect(),
    );
    let loss = v1::Loss {
        size,
        root: root.clone(),
        map_root: vec![0; 32],
        nodes: vec![node(3)],
        later_commands,
        ..Default::default()
    };
    let end = v1::EndLog {
        successor_origin: origin.clone(),
        log_public_key: public(50),
        loss: Some(loss.into()),
        ..Default::default()
    };
    let (order, checkpoint) = (
        Some(signed(command(Action::EndLog(end), signers))),
        note(entries, &[]),
    );
    let before = v1::Predecessor {
        origin: ORIGIN.into(),
        log_public_key: public(1),
        size,
        root,
        checkpoint,
        order,
        ..Default::default()
    };
    v1::Genesis {
        origin,
        log_public_key: public(50),
        nodes: vec![node(3)],
        predecessor: Some(before.into()),
        ..genesis()
    }
}

fn go_on(entries: &[Vec<u8>], next: v1::Genesis) -> Result<(), PolicyDerivationError> {
    let core = v1::EntryCore {
        index: logs::first(1),
        body: Some(Body::Genesis(next)),
        ..Default::default()
    };
    let next = v1::Entry {
        core: core.encode_to_vec().into(),
        ..Default::default()
    }
    .encode_to_vec();
    let mut log = RegistryReplay::default();
    entries
        .iter()
        .chain([&next])
        .try_for_each(|entry| log.take(entry))
}

#[test]
fn successor_must_match_registrars_order() {
    let entries = log([retired(1)]);
    let ordered = successor(&entries, &BOTH, &[]);
    go_on(&entries, ordered.clone()).unwrap();
    let mut shortened = successor(&entries[..1], &BOTH, &[]);
    shortened.predecessor.as_mut().unwrap().order = ordered.predecessor.clone().unwrap().order;
    for (entries, wrong, said) in [
        (
            &entries[..],
            successor(&entries, &BOTH[..1], &[]),
            "needs 2 signers",
        ),
        (
            &entries[..],
            v1::Genesis {
                nodes: vec![node(3), node(9)],
                ..ordered.clone()
            },
            "other nodes",
        ),
        (
            &entries[..],
            v1::Genesis {
                operators: Vec::new(),
                ..ordered.clone()
            },
            "other operators",
        ),
        (
            &entries[..],
            v1::Genesis {
                log_public_key: public(51),
                ..ordered.clone()
            },
            "another origin or log key",
        ),
        (&entries[..1], shortened, "another size or root"),
        (&entries[..1], ordered, "NOT THE LOG"),
    ] {
        let refused = go_on(entries, wrong).unwrap_err();
        assert!(
            refused.to_string().contains(said) && refused.outcome() == Outcome::Failed,
            "{refused}"
        );
    }
}

#[test]
fn lost_registration_counts_old_one_does_not() {
    let erin = v1::OperatorKey {
        operator_id: "erin".to_owned(),
        public_key: public(4),
        ..genesis().operators[0].clone()
    };
    let joins = [command(
        Action::RegisterOperator(v1::RegisterOperator {
            operator: Some(erin.clone()),
            ..Default::default()
        }),
        &BOTH,
    )];
    let leaves = command(
        Action::RevokeOperator(v1::RevokeOperator {
            operator_id: "erin".to_owned(),
            reason: String::new(),
        }),
        &BOTH,
    );
    let with_erin = |entries: &[Vec<u8>]| {
        let mut next = successor(entries, &[("alice", 2), ("erin", 4)], &joins);
        next.operators.push(erin.clone());
        go_on(entries, next)
    };
    with_erin(&log([])).unwrap();
    assert!(matches!(
        with_erin(&log([joins[0].clone(), leaves])),
        Err(PolicyDerivationError::Succession(SuccessionError::NotLater))
    ));
}
