//! Proofs with their timestamps, and with their path to the end of their log.

use std::fs;

use proofline_kit::{Kit, expect, prelude::*, program};
use proofline_verifier::internal::DatedProof;

use super::{HOUR, Stamped, assert_says, facts};
use crate::interop;

impl Stamped {
    fn prove(&self, what: &[&str], out: &str) {
        self.kit.json_for_tenant(
            &[&["evidence", "prove", "--out", &self.kit.path(out)], what].concat(),
        );
    }

    #[track_caller]
    fn expect_strictly(&self, file: &str, exit_code: i32, said: &str) {
        let mut verify = program("proofline-verify");
        verify
            .args([
                file,
                "--policy",
                "newest.policy",
                "--require-time",
                "--timestamp-roots",
            ])
            .arg(self.authority.path("root.pem"));
        expect(&self.kit.output(&mut verify), exit_code, said);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn proof_says_who_dates_it_and_doubt_can_fail_a_script() {
    let mut stamped = Stamped::start(Kit::start()).await;
    stamped.work(HOUR + HOUR / 2).await;
    let entries = stamped.kit.entries();
    let index = entries
        .iter()
        .find(|it| it.session.is_some())
        .unwrap()
        .index
        .to_string();

    stamped.prove(&["--index", &index], "plain");
    assert_says(
        &stamped.times_of("plain", &stamped.authority),
        &["nobody outside vouches"],
    );
    stamped.expect_strictly("plain", 4, "--require-time");

    stamped.prove(&["--index", &index, "--dated"], "entry");
    stamped.prove(&["--session", "run", "--dated"], "session");
    for file in ["entry", "session"] {
        stamped.expect_strictly(file, 0, "according to the timestamp authority");
    }

    interop::assert_verifies(&stamped.kit, "verify_evidence.py", "entry", "verified");

    stamped.work(5 * 24 * HOUR).await;
    stamped.prove(&["--session", "run", "--dated"], "late");
    stamped.expect_strictly("late", 4, "late, so possibly made up");

    // The stamps of one checkpoint do not date the proof of another.
    let [early, late] = ["session", "late"].map(|it| fs::read(stamped.kit.path(it)).unwrap());
    let dates = early.strip_suffix(DatedProof::proof_in(&early)).unwrap();
    fs::write(
        stamped.kit.path("mixed"),
        [dates, DatedProof::proof_in(&late)].concat(),
    )
    .unwrap();
    stamped.expect_strictly("mixed", 3, "consistency");
}

#[tokio::test(flavor = "multi_thread")]
async fn auditor_of_one_tenant_verifies_earlier_files_after_an_end() {
    let mut stamped = Stamped::start(Kit::start()).await;
    stamped.append().await;
    stamped.prove(&["--session", "run"], "session");
    stamped.times();

    let kit = &stamped.kit;
    kit.plan().add_client("outsider").unwrap();
    kit.sign(
        "alice",
        &[
            "access",
            "role",
            "grant",
            &proofline_cluster::spiffe("outsider"),
            "auditor",
        ],
    );
    kit.end_log();
    kit.advance(2 * HOUR);
    stamped
        .authority
        .set_ahead_s(Some(proofline_util::clock::skipped().as_secs()));
    kit.publish();

    let audit = |line: &[&str]| {
        let output = kit.proofline_as("outsider", line);
        assert_eq!(output.exit_code, 0, "{}{}", output.stdout, output.stderr);
    };
    fs::remove_file(kit.path("newest.policy")).unwrap();
    audit(&[
        "cluster",
        "trust-policy",
        "--out",
        &kit.path("newest.policy"),
    ]);
    stamped.prove(&["--session", "run"], "fresh");
    let fingerprint = |file: &str| facts(kit, &format!("{file} --policy newest.policy"), "policy");

    for file in ["session", "pack.zip"] {
        stamped.expect_strictly(file, 4, "evidence prove --renew");
        audit(&[
            "evidence",
            "prove",
            "--renew",
            &kit.path(file),
            "--out",
            &kit.path("renewed"),
            "--force",
        ]);
        stamped.expect_strictly("renewed", 0, "according to the timestamp authority");
        assert_eq!(fingerprint("renewed"), fingerprint("fresh"));
    }
}
