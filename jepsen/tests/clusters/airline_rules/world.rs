//! A cluster with the airline's rules in force, and what it recorded.

use std::{io::Write as _, process::Stdio};

use proofline_cluster::TENANT;
use proofline_proto::v1;
use proofline_verifier::EntryIndex;
use prost::Message as _;

use crate::gateway::{Gateway, rules, run};

/// An event as it is recorded in the log.
#[derive(Clone, Debug)]
pub(crate) struct LoggedEvent {
    pub(crate) index: u64,
    pub(crate) trace: String,
    pub(crate) span: String,
    pub(crate) verdict: v1::Verdict,
    pub(crate) findings: Vec<v1::Finding>,
    /// The event, as far as it is text.
    pub(crate) text: String,
}

impl LoggedEvent {
    fn from_exact(exact: &[u8]) -> Option<Self> {
        let core = v1::EntryCore::decode(v1::Entry::decode(exact).unwrap().core).unwrap();
        let Some(v1::entry_core::Body::Event(recorded)) = core.body else {
            return None;
        };
        let text = String::from_utf8_lossy(&recorded.event).into_owned();
        let correlation = v1::Event::decode(recorded.event)
            .unwrap()
            .correlation
            .unwrap();
        let decision = core.decision.unwrap();
        Some(Self {
            index: core.index,
            trace: hex::encode(correlation.trace_id),
            span: hex::encode(correlation.span_id),
            verdict: decision.verdict(),
            findings: decision.findings,
            text,
        })
    }

    pub(crate) fn finding(&self, rule: &str) -> Option<&v1::Finding> {
        self.findings.iter().find(|finding| finding.rule_id == rule)
    }

    pub(crate) fn is_contained(&self) -> bool {
        self.finding("built-in/contained").is_some()
    }
}

impl Gateway {
    /// Puts the airline's rules in force, as two registrars do it.
    pub(crate) fn activate(&self) {
        let (pack, report) = (
            rules().join("airline.cedar"),
            self.root.path().join("simulation.json"),
        );
        run(self
            .proofline("admin")
            .args(["rules", "simulate"])
            .arg(&pack)
            .arg("--out")
            .arg(&report));
        run(self
            .proofline("admin")
            .args(["rules", "activate"])
            .arg(&pack)
            .arg("--simulation")
            .arg(&report)
            .args([
                "--reason",
                "the airline's pack",
                "--signer",
                &self.signer("alice"),
                "--signer",
                &self.signer("bob"),
            ]));
    }

    /// Imports runs with the airline's tool map.
    pub(crate) fn import_lines(&self, lines: &[impl AsRef<str>]) {
        let mut import = self.import("-");
        import
            .args(["--history-after", "never", "--tools"])
            .arg(rules().join("airline-tools.toml"));
        let mut child = import
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut input = child.stdin.take().unwrap();
        lines
            .iter()
            .for_each(|line| writeln!(input, "{}", line.as_ref()).unwrap());
        drop(input);
        let output = child.wait_with_output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// Reads every event back.
    pub(crate) async fn recorded(&self) -> Vec<LoggedEvent> {
        let client = self.client();
        let size = self
            .status()
            .await
            .nodes
            .iter()
            .map(|node| node.tree_size)
            .max()
            .unwrap();
        // A proof of the newest entry is given once it is published: then the read below covers
        // everything.
        client.tlog_proof(EntryIndex(size - 1)).await.unwrap();
        let request = v1::ReadEntriesRequest {
            from_index: 0,
            limit: 0,
            follow: false,
        };
        let mut chunks = client
            .audit_api()
            .read_entries(request)
            .await
            .unwrap()
            .into_inner();
        let mut recorded = Vec::new();
        while let Some(chunk) = chunks.message().await.unwrap() {
            recorded.extend(
                chunk
                    .entries
                    .iter()
                    .filter_map(|entry| LoggedEvent::from_exact(entry)),
            );
        }
        recorded
    }

    pub(crate) async fn containments(&self) -> Vec<v1::ContainmentSummary> {
        let request = v1::ListContainmentsRequest {
            tenant_id: TENANT.to_owned(),
            released: true,
            ..Default::default()
        };
        let list = |link: proofline_client::Link| {
            let request = request.clone();
            async move { link.control_api().list_containments(request).await }
        };
        self.client().call(list).await.unwrap().containments
    }
}
