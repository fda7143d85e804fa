//! Traces that release 0.1.0 imported are recognised, although they are read in another way today.

use std::{collections::BTreeSet, fs};

use proofline_cluster::{Plan, Tls};

use proofline_kit::in_checkout;

use crate::{
    Version,
    mixed::{Mixed, release_with_a_key},
    today,
};

#[tokio::test(flavor = "multi_thread")]
async fn reimporting_a_trace_appends_nothing() {
    let release = release_with_a_key(Version::V0_1);
    let plan = Plan::create(&release.path("cluster"), 3, Tls::Off).unwrap();
    let old = release.program("proofline");
    let fixtures = in_checkout("client/ingest/traces/src/fixtures");
    let mut mixed = Mixed::found(plan, release, None).await;
    let files = [fixtures.clone(), fixtures.join("kinds")]
        .into_iter()
        .flat_map(|it| fs::read_dir(it).unwrap());
    let files: BTreeSet<_> = files
        .map(|it| it.unwrap().path())
        .filter(|it| it.extension().is_some_and(|it| it == "jsonl"))
        .collect();
    let mut imported = 0;
    for file in &files {
        let import = format!(
            "import otlp {} --issuer https://idp.example --new-journal",
            file.display()
        );
        let before = mixed.run(&old, &import);
        // What it could not read is not in its journal.
        let Some(appended) = before
            .json()
            .first()
            .map(|it| it["summary"]["appended"].clone())
            .filter(|it| *it != "0")
        else {
            continue;
        };
        let again = mixed.run(&today("proofline"), &import);
        assert_eq!(
            again.json()[0]["summary"]["appended"],
            "0",
            "{}: {appended} first, then {}",
            file.display(),
            again.out
        );
        imported += 1;
    }
    assert!(imported > 15, "only {imported} of {} files", files.len());
    mixed.cluster.stop_all().await.unwrap();
}
