//! What the witness cosigns, and what it refuses.

use std::{net::SocketAddr, path::Path, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ed25519_dalek::{Signer as _, SigningKey};
use proofline_testing::assert_error;
use proofline_verifier::{
    Checkpoint, KeyName, LogHash, NoteSignature, Policy, SignatureType, SignedNote, TreeHash as _,
    TreeSize, VerifierKey, verify_cosigned_by,
};
use proofline_witness::Witness;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

const ORIGIN: &str = "ledger.example/agents";

/// A log of a few leaves, whose key the test holds.
struct Log {
    key: SigningKey,
    name: VerifierKey,
}

impl Log {
    fn new(origin: &str, seed: u8) -> Self {
        let key = SigningKey::from_bytes(&[seed; 32]);
        let name = VerifierKey::new(
            KeyName::parse(origin).unwrap(),
            SignatureType::Ed25519,
            key.verifying_key().as_bytes(),
        )
        .unwrap();
        Self { key, name }
    }

    fn policy(&self) -> String {
        format!("log {}\nquorum none\n", self.name)
    }

    fn note(&self, size: u64, root: LogHash) -> String {
        let text = Checkpoint {
            origin: self.name.name().clone(),
            size: TreeSize(size),
            root,
        }
        .note_text();
        self.signed(text)
    }

    fn signed(&self, text: String) -> String {
        let signature =
            NoteSignature::by_log(&self.name, &self.key.sign(text.as_bytes()).to_bytes());
        SignedNote::new(text, vec![signature]).unwrap().encode()
    }
}

fn leaf(number: u8) -> LogHash {
    LogHash::leaf(&[number])
}

fn two() -> LogHash {
    LogHash::node(&leaf(0), &leaf(1))
}

fn three() -> LogHash {
    LogHash::node(&two(), &leaf(2))
}

fn request(old: u64, proof: &[LogHash], note: &str) -> String {
    let proof: String = proof
        .iter()
        .map(|hash| STANDARD.encode(hash.as_bytes()) + "\n")
        .collect();
    format!("old {old}\n{proof}\n{note}")
}

/// Posts to a witness and returns status, type and body.
async fn post(to: SocketAddr, body: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(to).await.unwrap();
    let head = format!(
        "POST /add-checkpoint HTTP/1.1\r\n\
         Host: witness\r\n\
         Connection: close\r\n\
         Content-Length: {}\r\n\
         \r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(body.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let kind = head.lines().find_map(|line| {
        line.to_ascii_lowercase()
            .strip_prefix("content-type: ")
            .map(str::to_owned)
    });
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        kind.unwrap_or_default(),
        body.to_owned(),
    )
}

/// Serves a witness in this process.
async fn serve(policy: &str, data: &Path) -> (SocketAddr, Arc<Witness>) {
    let witness = Arc::new(
        Witness::open(
            policy.as_bytes(),
            "witness.example/w1",
            SigningKey::from_bytes(&[2; 32]),
            data,
        )
        .unwrap(),
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(proofline_witness::serve(Arc::clone(&witness), listener));
    (address, witness)
}

#[tokio::test(flavor = "multi_thread")]
async fn witness_cosigns_only_consistent_checkpoints() {
    let (log, data) = (Log::new(ORIGIN, 1), tempfile::tempdir().unwrap());
    let (at, witness) = serve(&log.policy(), data.path()).await;

    let note = log.note(1, leaf(0));
    let (status, _, line) = post(at, &request(0, &[], &note)).await;
    assert_eq!(status, 200, "{line}");
    verify_cosigned_by(format!("{note}{line}").as_bytes(), witness.verifier_key()).unwrap();
    assert_eq!(
        post(at, &request(1, &[], &note)).await.0,
        200,
        "the same again"
    );
    assert_eq!(
        post(at, &request(1, &[leaf(1), leaf(2)], &log.note(3, three())))
            .await
            .0,
        200
    );

    // The proof begins somewhere else: the answer says where it must begin.
    let conflict = (409, "text/x.tlog.size".to_owned(), "3\n".to_owned());
    assert_eq!(
        post(at, &request(1, &[leaf(1), leaf(2)], &log.note(3, three()))).await,
        conflict
    );
    assert_eq!(
        post(at, &request(0, &[], &log.note(3, three()))).await,
        conflict
    );
    assert_eq!(
        post(at, &request(2, &[], &log.note(2, two()))).await,
        conflict,
        "a log that shrinks"
    );

    // Another history, with the log's own signature.
    let forked = LogHash::node(&three(), &leaf(9));
    assert_eq!(
        post(at, &request(3, &[], &log.note(3, forked))).await.0,
        422,
        "another tree of that size"
    );
    assert_eq!(
        post(
            at,
            &request(3, &[leaf(2), leaf(9), two()], &log.note(4, forked))
        )
        .await
        .0,
        422,
        "a tree that does not extend it"
    );
    assert_eq!(
        post(at, &request(3, &[], &log.note(4, forked))).await.0,
        422,
        "no proof"
    );

    assert_eq!(
        post(
            at,
            &request(
                3,
                &[],
                &Log::new("ledger.example/others", 1).note(4, forked)
            )
        )
        .await
        .0,
        404
    );
    assert_eq!(
        post(at, &request(3, &[], &Log::new(ORIGIN, 7).note(4, forked)))
            .await
            .0,
        403,
        "another key under the name"
    );
    assert_eq!(
        post(at, &request(4, &[], &log.note(3, three()))).await.0,
        400,
        "an old size beyond the checkpoint"
    );
    for wrong in [
        "",
        "old 3\n",
        "old 03\n\nnote",
        "new 3\n\nnote",
        "old 3\nAAAA\n\nnote",
        &request(3, &[leaf(1); 64], &log.note(4, forked)),
    ] {
        assert_eq!(post(at, wrong).await.0, 400, "{wrong:?}");
    }

    // Nothing of that was remembered, and what was outlives the process.
    let (again, _) = serve(&log.policy(), data.path()).await;
    assert_eq!(post(again, &request(0, &[], &note)).await, conflict);
    assert_eq!(
        post(again, &request(3, &[], &log.note(3, three()))).await.0,
        200
    );
}

#[tokio::test]
async fn witness_handles_extensions_and_empty_tree() {
    let (log, data) = (Log::new(ORIGIN, 1), tempfile::tempdir().unwrap());
    let (at, witness) = serve(&log.policy(), data.path()).await;
    assert_eq!(
        post(at, &request(0, &[], &log.note(0, leaf(0)))).await.0,
        422
    );

    let extended = |lines: &str| {
        log.signed(format!(
            "{ORIGIN}\n1\n{}\n{lines}",
            STANDARD.encode(leaf(0).as_bytes())
        ))
    };
    let note = extended("one\ntwo\n");
    assert_eq!(
        post(at, &request(0, &[], &extended("\ntwo\n"))).await.0,
        400,
        "an empty extension line"
    );
    assert_eq!(
        post(at, &request(0, &[], &note.replace("\ntwo", "\nthree")))
            .await
            .0,
        403,
        "the log did not sign that line"
    );
    let cosigned = format!("{note}{}", post(at, &request(0, &[], &note)).await.2);
    let policy = Policy::parse(
        format!(
            "log {}\nwitness w {}\nquorum w\n",
            log.name,
            witness.verifier_key()
        )
        .as_bytes(),
    )
    .unwrap();
    policy
        .verify_extended(&SignedNote::parse(cosigned.as_bytes()).unwrap())
        .unwrap();
    // Evidence has no extension lines.
    assert_error(
        policy.verify_checkpoint(cosigned.as_bytes()),
        "Checkpoint(Form)",
    );
    assert_eq!(
        post(at, &request(1, &[leaf(1)], &log.note(2, two())))
            .await
            .0,
        200,
        "its memory reads them"
    );
}

#[tokio::test]
async fn damaged_witness_cosigns_nothing() {
    let (log, data) = (Log::new(ORIGIN, 1), tempfile::tempdir().unwrap());
    let (at, _) = serve(&log.policy(), data.path()).await;
    assert_eq!(
        post(at, &request(0, &[], &log.note(1, leaf(0)))).await.0,
        200
    );
    let file = std::fs::read_dir(data.path())
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    std::fs::write(&file, "damaged").unwrap();
    assert_eq!(
        post(at, &request(0, &[], &log.note(1, leaf(0)))).await.0,
        500
    );
    assert_eq!(
        post(at, &request(1, &[], &log.note(1, leaf(0)))).await.0,
        500
    );
}

#[tokio::test]
async fn witness_drops_log_once_successor_has_entries() {
    let (old, new, data) = (
        Log::new(ORIGIN, 1),
        Log::new(&format!("{ORIGIN}/log-1-0a0a0a0a"), 3),
        tempfile::tempdir().unwrap(),
    );
    let (at, _) = serve(&format!("log {}\n{}", old.name, new.policy()), data.path()).await;
    let first = proofline_proto::logs::first(1);
    assert_eq!(
        post(at, &request(0, &[], &new.note(first, LogHash::empty())))
            .await
            .0,
        200
    );
    assert_eq!(
        post(at, &request(0, &[], &old.note(2, two()))).await.0,
        200,
        "a successor that is only prepared ends nothing"
    );
    assert_eq!(
        post(at, &request(0, &[], &new.note(first + 1, leaf(0))))
            .await
            .0,
        200
    );
    assert_eq!(
        post(at, &request(2, &[leaf(2)], &old.note(3, three())))
            .await
            .0,
        403
    );
    assert_eq!(post(at, &request(2, &[], &old.note(2, two()))).await.0, 200);

    // Another witness has seen nothing of the successor, but its policy names the end.
    let ended = proofline_verifier::EndedLog::new(
        old.name.clone(),
        Checkpoint::parse_note(old.note(2, two()).as_bytes()).unwrap(),
    );
    let policy = Policy::parse(new.policy().as_bytes())
        .unwrap()
        .with_ended(ended.unwrap());
    let (at, _) = serve(&policy.encode(), &data.path().join("other")).await;
    assert_eq!(
        post(at, &request(0, &[], &old.note(3, three()))).await.0,
        403
    );
}
