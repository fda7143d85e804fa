//! Which checkpoints replaced nodes still vouch for, and what an attacker with their keys and the
//! log key cannot do.

use proofline_verifier::{
    Checkpoint, ConsistencyProof, FormerSet, HeldCheckpoint, Integrity, LogHash, Policy,
    PolicyError, Threshold, TreeHash as _, TreeSize, VerifierKey, checkpoint_in, verify,
};
use prost::Message as _;

use crate::naive::LOG;
use crate::world::{
    Signer, World, event, gateway, log_key, nodes, sign_checkpoint, tlog_text, usual,
};

/// Sizes: of an old checkpoint, and of the one at which the first nodes were replaced.
const OLD: usize = 5;
const LAST: usize = 7;

fn successors() -> [Signer; 3] {
    [
        Signer::new("node4.ledger.example", 14),
        Signer::new("node5.ledger.example", 15),
        Signer::new("node6.ledger.example", 16),
    ]
}

fn path(from: usize, to: &World) -> Vec<LogHash> {
    LOG.consistency(&to.log_leaves(), from)
        .into_iter()
        .map(LogHash::from_bytes)
        .collect()
}

fn policy(prefixes: &[usize]) -> Policy {
    let keys = |nodes: [Signer; 3]| {
        nodes
            .map(|node| VerifierKey::parse(&node.vkey(4)).unwrap())
            .to_vec()
    };
    let last = usual().cut(LAST);
    let mut first = FormerSet::new(
        Checkpoint::parse_text(&last.checkpoint_text()).unwrap(),
        keys(nodes()),
    )
    .unwrap();
    prefixes
        .iter()
        .for_each(|size| first.add_prefix(TreeSize(*size as u64), path(*size, &last)));
    let current = Policy::for_cluster(
        VerifierKey::parse(&log_key().vkey(1)).unwrap(),
        keys(successors()),
        Threshold::Of(2),
    )
    .unwrap();
    current.with_former(vec![first])
}

/// Another log with the same genesis.
fn fork() -> World {
    let mut world = World::new();
    world.batch(
        &gateway(),
        &(1..20)
            .map(|number| event("forged", number))
            .collect::<Vec<_>>(),
    );
    world
}

fn verdict(log: &World, cosigners: &[Signer], policy: &Policy, held: Option<&World>) -> Integrity {
    let file = tlog_text(
        &log.entries[0],
        0,
        &log.log_path(0),
        &sign_checkpoint(&log.checkpoint_text(), cosigners),
    );
    let held = held.map(|held| {
        let (older, newer) = (TreeSize(held.size() as u64), TreeSize(log.size() as u64));
        HeldCheckpoint {
            checkpoint: held.checkpoint().into_bytes(),
            proof: Some(ConsistencyProof {
                older,
                newer,
                path: path(held.size(), log),
            }),
        }
    });
    verify(file.as_bytes(), policy, held.as_ref()).integrity()
}

#[test]
fn former_majority_counts_up_to_last_checkpoint() {
    let policy = policy(&[OLD]);
    for size in 1..=usual().size() {
        let expected = if [OLD, LAST].contains(&size) {
            Integrity::Verified
        } else {
            Integrity::Undecided
        };
        assert_eq!(
            verdict(&usual().cut(size), &nodes()[..2], &policy, None),
            expected,
            "size {size}"
        );
        assert_eq!(
            verdict(&usual().cut(size), &nodes()[..1], &policy, None),
            Integrity::Undecided,
            "one node, size {size}"
        );
    }
}

#[test]
fn retired_keys_cannot_forge_or_accuse() {
    for policy in [policy(&[]), policy(&[OLD])] {
        for size in [OLD, OLD + 1, LAST, LAST + 1] {
            let forged = fork().cut(size);
            assert_eq!(
                verdict(&forged, &nodes(), &policy, None),
                Integrity::Undecided,
                "size {size}"
            );
            assert_eq!(
                verdict(&usual(), &successors(), &policy, Some(&forged)),
                Integrity::Undecided,
                "held, size {size}"
            );
        }
    }
}

#[test]
fn former_checkpoint_anchors_and_shows_rewrite() {
    let held = usual().cut(OLD);
    assert_eq!(
        verdict(&usual(), &successors(), &policy(&[]), Some(&held)),
        Integrity::Verified
    );
    assert_eq!(
        verdict(&fork(), &successors(), &policy(&[]), Some(&held)),
        Integrity::Undecided
    );
    assert_eq!(
        verdict(&fork(), &successors(), &policy(&[OLD]), Some(&held)),
        Integrity::ProvenWrong
    );
}

#[test]
fn former_sets_are_strictly_parsed_comments() {
    let (policy, text) = (policy(&[OLD]), policy(&[OLD]).encode());
    assert_eq!(Policy::parse(text.as_bytes()).unwrap(), policy);
    let (comments, lines): (Vec<_>, Vec<_>) = text
        .split_inclusive('\n')
        .partition(|line| line.starts_with('#'));
    assert_eq!(lines.concat(), policy.with_former(Vec::new()).encode());
    let (former, prefix) = (comments[0], comments[1]);
    let [one, two, _] = nodes().map(|node| node.vkey(4));
    for wrong in [
        prefix.to_owned(),
        [former, prefix, prefix].concat(),
        [former, &prefix.replace(" 5 ", " 8 ")].concat(),
        former.replace(" 7 ", " 07 "),
        former.replace(&two, &one),
        former.replace(&two, &log_key().vkey(1)),
        format!("{}\n", former.split(&one).next().unwrap()),
    ] {
        assert!(
            matches!(
                Policy::parse((lines.concat() + &wrong).as_bytes()),
                Err(PolicyError::Line { .. })
            ),
            "{wrong}"
        );
    }
}

#[test]
fn checkpoint_is_found_in_files_of_evidence() {
    let (world, note) = (usual(), usual().checkpoint().into_bytes());
    let (proof, evidence) = (
        world.session_proof("s-open", 0),
        world.session_evidence("s-open"),
    );
    for file in [
        note.clone(),
        world.tlog_proof(1).into_bytes(),
        proof.encode_to_vec(),
        evidence.encode_to_vec(),
    ] {
        assert_eq!(checkpoint_in(&file).as_ref(), Some(&note));
    }
    assert_eq!(checkpoint_in(world.checkpoint_text().as_bytes()), None);
}
