//! Traces that release 0.1.0 imported are recognised, although they are read in another way today.
//!
//! Its archive has the files in `traces/`, each of which it imported with the options below.

use proofline_kit::{Kit, files, prelude::*};

use crate::Version;

#[test]
fn reimporting_a_trace_appends_nothing() {
    let kit = Kit::open(&Version::V0_1.recording("imports"));
    let traces = files(&kit.plan().root.join("traces"));
    assert!(traces.len() > 15, "only {} files", traces.len());

    let options = "--issuer https://idp.example --new-journal --collector gateway --key";
    let key = kit.path("gateway.key.pem");
    for file in &traces {
        let mut line = vec!["event", "import", "otlp", file.to_str().unwrap()];
        line.extend(options.split(' ').chain([key.as_str()]));
        line.extend(["--tenant", "acme", "--output", "json"]);

        // Some files have spans that cannot be read, so the exit code varies.
        let said = kit.proofline(&line);
        let report: serde_json::Value = serde_json::from_str(&said.stdout).unwrap();
        assert_eq!(report["summary"]["appended"], "0", "{file:?}: {said:?}");
    }
}
