//! An erasure that a hold defers, from its signatures to the destroyed payloads and their evidence.

use proofline::CapturedOutput;
use proofline_client::{PayloadState, PayloadUpload};
use proofline_cluster::TENANT;
use proofline_kit::{
    AuditFile, Collector, Kit,
    batches::{append_drafts, call, carried_out, erase, for_tenant, given, read, upload},
    expect,
    prelude::*,
};

use crate::interop;

const REGISTRAR_NAMES: [&str; 2] = ["alice", "bob"];
const RESPONDER_NAMES: [&str; 2] = ["rita", "sam"];
const PERSON: &str = "--person u-1";
const DEGRADED: u8 = 7;

/// A suspended session with one payload, whose person has asked for its erasure.
struct Deferred {
    kit: Kit,
    gateway: Collector,
    uploads: Vec<PayloadUpload>,
}

impl Deferred {
    async fn start(kit: Kit) -> Self {
        let mut deferred = Self {
            gateway: kit.collector("gateway").await,
            kit,
            uploads: Vec::new(),
        };
        deferred.store("s", "an old question").await;

        let suspend = ["contain", "suspend", "s", "--reason", "a test"];
        deferred.kit.sign("rita", &suspend);
        let erase = format!("payload erase {PERSON} --ground request");
        assert_ne!(deferred.signed(REGISTRAR_NAMES, &erase).exit_code, 0);
        deferred
    }

    async fn store(&mut self, session: &str, content: &str) {
        let drafts = vec![call(session, "search", content)];
        let uploads = append_drafts(&self.kit, &mut self.gateway, drafts, &[0]).await;
        assert_eq!(upload(&self.kit, 0, &uploads).await, [None]);
        self.uploads.extend(uploads);
    }

    fn signed(&self, operators: [&str; 2], line: &str) -> CapturedOutput {
        let [first, second] = operators.map(|it| self.kit.signer(it));
        let options = ["--tenant", TENANT, "--signer", &first, "--signer", &second];
        let words: Vec<_> = line.split(' ').chain(options).collect();
        self.kit.proofline(&words)
    }

    fn release(&self, options: &str) -> CapturedOutput {
        let line = format!("contain release 1 --reason harmless{options}");
        let released = self.signed(RESPONDER_NAMES, &line);
        assert_eq!(released.exit_code, 0, "{released:?}");
        released
    }

    fn status(&self) -> CapturedOutput {
        let line = format!("payload status {PERSON} --tenant {TENANT}");
        self.kit.proofline(&Vec::from_iter(line.split(' ')))
    }

    async fn assert_all_readable(&self) {
        let stored = Vec::from_iter(self.uploads.iter().map(given));
        assert_eq!(read(&self.kit, 0, &self.uploads).await, stored);
    }

    fn states_in_pack(&self) -> Vec<String> {
        let pack = self.kit.path("pack.zip");
        let export = ["audit", "--from", "0", "--force", "--out", &pack];
        self.kit.json_for_tenant(&export);
        interop::assert_verifies(&self.kit, "verify_audit.py", "pack.zip", "complete");
        AuditFile::read(pack.as_ref()).table("erasure-requests", "state")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn release_erases_the_older_payloads_and_keeps_the_newer() {
    let mut it = Deferred::start(Kit::start()).await;
    it.store("later", "a new question").await;
    it.kit.stop_node();
    it.kit.start_node();
    assert_eq!(it.status().exit_code, DEGRADED);
    assert_eq!(it.states_in_pack(), ["waits for the hold"]);
    it.assert_all_readable().await;

    let released = it.release("");
    assert!(
        released.stderr.contains("carries out the order")
            && released.stdout.contains("has ended with it"),
        "{released:?}"
    );
    carried_out(&it.kit, PERSON).await;
    let states = read(&it.kit, 0, &it.uploads).await;
    assert!(matches!(states[0], PayloadState::Erased { .. }));
    assert_eq!(states[1], given(&it.uploads[1]));
    assert_eq!(it.states_in_pack(), ["erased"]);

    let file = it.kit.path("s.zip");
    let export = ["evidence", "export", "--session", "s", "--payloads"];
    it.kit
        .json_for_tenant(&[&export[..], &["--out", &file]].concat());
    let verified = it.kit.text(&["evidence", "verify", &file]);
    assert!(verified.contains("erased at index"), "{verified}");
    interop::assert_verifies(&it.kit, "verify_evidence.py", "s.zip", "complete");
    it.kit.text(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn order_of_an_ended_log_is_carried_out_and_proven_in_its_successor() {
    let it = Deferred::start(Kit::start()).await;
    it.kit.end_log();
    it.release("");
    carried_out(&it.kit, PERSON).await;

    let file = it.kit.path("s.zip");
    let export = ["evidence", "export", "--session", "s", "--payloads"];
    it.kit
        .json_for_tenant(&[&export[..], &["--out", &file]].concat());
    let verified = it.kit.text(&["evidence", "verify", &file]);
    assert!(verified.contains("erased at index"), "{verified}");
    interop::assert_verifies(&it.kit, "verify_evidence.py", "s.zip", "complete");
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawn_order_erases_nothing() {
    let it = Deferred::start(Kit::start()).await;
    it.release(" --keep-hold");
    assert_eq!(it.status().exit_code, DEGRADED);

    let waiting = it.kit.json_for_tenant(&["payload", "hold", "list"]);
    let order = waiting["waiting_erasures"][0]["index"].as_str().unwrap();
    let withdraw = format!("payload withdraw {order} --reason mistake");
    assert_eq!(it.signed(REGISTRAR_NAMES, &withdraw).exit_code, 0);
    let status = it.status();
    assert_eq!(
        (status.exit_code, status.stdout.trim()),
        (DEGRADED, "never erased")
    );

    let signers = RESPONDER_NAMES.map(|name| it.kit.signer(name));
    let release = ["payload", "hold", "release", "1", "--reason", "settled"];
    let signed = ["--signer", &signers[0], "--signer", &signers[1]];
    let released = it.kit.proofline(&[&release[..], &signed].concat());
    assert!(released.stderr.contains("erases nothing"), "{released:?}");
    it.assert_all_readable().await;
    assert_eq!(it.states_in_pack(), ["withdrawn"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_lists_earlier_orders_and_holds_and_leaves_them_alone() {
    let it = Deferred::start(Kit::with_apply_version(6)).await;
    let warnings = it.kit.upgrade();
    assert!(
        warnings.contains("release hold 1, and then erase again")
            && warnings.contains("add --with-hold, or hold 1 will stay"),
        "{warnings}"
    );

    let released = it.release(" --with-hold");
    assert!(released.stdout.contains("NOT ERASED"), "{released:?}");
    it.assert_all_readable().await;
    assert_eq!(it.status().exit_code, DEGRADED);
    assert_eq!(it.states_in_pack(), ["waits for a new command"]);

    let erase = format!("payload erase {PERSON} --ground request");
    assert_eq!(it.signed(REGISTRAR_NAMES, &erase).exit_code, 0);
    carried_out(&it.kit, PERSON).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_is_not_erased_once_later_entries_have_payloads() {
    let mut it = Deferred::start(Kit::start()).await;
    it.release("");
    erase(&it.kit, "--session s");
    for target in [PERSON, "--session s"] {
        carried_out(&it.kit, target).await;
    }

    it.store("s", "a new question").await;
    for target in [PERSON, "--session s"] {
        let status = for_tenant(&it.kit, "auditor", &format!("payload status {target}"));
        expect(&status, DEGRADED.into(), "later entries have payloads");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_of_a_session_sees_the_later_payloads_of_its_sub_agents() {
    let mut it = Deferred::start(Kit::start()).await;
    it.release("");
    erase(&it.kit, "--session s");
    carried_out(&it.kit, "--session s").await;

    for (session, parent, exit_code) in [("other", "", 0), ("child", "s", DEGRADED)] {
        let mut draft = call(session, "search", "a new question");
        parent.clone_into(&mut draft.0.session.as_mut().unwrap().parent_session_id);
        append_drafts(&it.kit, &mut it.gateway, vec![draft], &[0]).await;

        let status = for_tenant(&it.kit, "auditor", "payload status --session s");
        expect(&status, exit_code.into(), "erased at index");
    }
}
