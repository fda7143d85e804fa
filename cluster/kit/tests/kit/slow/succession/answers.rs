//! Questions over several logs, compared with the same questions to one log that holds the same
//! events.

use std::collections::BTreeSet;

use proofline_client::{EvidenceRequest, IfExists, IncludePayloads, SourceEvent, TracedPage};
use proofline_cluster::{ORIGIN, TENANT};
use proofline_kit::{
    Kit, expect,
    inputs::run_started,
    prelude::*,
    succession::{audit, collector, file, policy, signer},
};
use proofline_proto::{
    logs,
    v1::{self, Dimension, LineageDirection as Way, event::Body},
};
use proofline_testing::assert_error;
use proofline_verifier::{
    AnswerExtent, AnswerFault, AnswerSummary, EntryKey, HtmlReport, LineageNode, Policy,
    SpanVerifier, format_rfc3339,
};
use prost::Message as _;

const DONE: i32 = 0;

const PER_LOG: u64 = 80;

/// Sessions that hand off to each other, have parents and share resources at random. The time of
/// observation numbers the events.
fn drawn(number: u64) -> SourceEvent {
    let [session, other, kind, ..] = *blake3::hash(&number.to_be_bytes()).as_bytes();
    // These make sure of a way from the first log to the last and back: s0, s101, s102, s103.
    let fixed = [(1, 0, 101), (2 * PER_LOG + 1, 101, 102), (2, 102, 103)]
        .into_iter()
        .find(|(at, ..)| *at == number);
    let (session, other, kind) = fixed
        .map_or((session % 100, other % 100, kind % 3), |(_, from, to)| {
            (from, to, 0)
        });
    let mut event = run_started(&format!("s{session}"));
    event.observed_unix_ns = number;
    if session % 4 == 3 {
        event.session.as_mut().unwrap().parent_session_id = format!("s{}", session / 8 * 2);
    }
    let resource = Some(v1::Resource {
        uri: format!("file:///{}", other % 9),
        ..Default::default()
    });
    event.body = Some(match kind {
        0 | 1 => Body::HandedOff(v1::HandedOff {
            to_session_id: format!("s{other}"),
            ..Default::default()
        }),
        _ => Body::DataAccess(v1::DataAccess {
            resource,
            ..Default::default()
        }),
    });
    SourceEvent {
        event: event.encode_to_vec().into(),
        source: None,
    }
}

async fn ledger(is_divided: bool) -> Kit {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    for log in 0..3 {
        if is_divided && log > 0 {
            kit.end_log();
        }
        gateway
            .append(
                (1..=PER_LOG)
                    .map(|number| drawn(log * PER_LOG + number))
                    .collect(),
            )
            .await
            .unwrap();
    }
    kit
}

fn question(dimension: Dimension, value: &str, way: Way, depth: u32) -> v1::LineageQuestion {
    let start = v1::Key {
        dimension: dimension.into(),
        tenant_id: TENANT.to_owned(),
        value: value.to_owned(),
    };
    v1::LineageQuestion {
        starts: vec![start],
        direction: way.into(),
        depth,
        ..Default::default()
    }
}

async fn ask(kit: &Kit, identity: &str, question: &v1::LineageQuestion) -> Vec<TracedPage> {
    let _publishing = kit.keep_publishing();
    let (question, kind) = (Some(question.clone()), v1::AccessKind::Lineage.into());
    let request = v1::TraceLineageRequest {
        question,
        kind,
        page_entries: 50,
        ..Default::default()
    };
    let (mut answer, mut pages) = (
        kit.client(identity)
            .query(policy(kit), request)
            .await
            .unwrap(),
        Vec::new(),
    );
    while let Some(page) = answer.next().await.unwrap() {
        pages.push(page);
    }
    assert_eq!(answer.finish().unwrap().extent, AnswerExtent::Complete);
    pages
}

fn numbers(pages: &[TracedPage]) -> Vec<u64> {
    let found = pages.iter().flat_map(|it| &it.verified.found);
    let mut numbers: Vec<_> = found
        .filter_map(|it| Some(it.entry.event.as_ref()?.observed_unix_ns))
        .collect();
    numbers.sort_unstable();
    numbers
}

fn graph(pages: &[TracedPage]) -> (Vec<&LineageNode>, Vec<(&EntryKey, &EntryKey)>) {
    let edges = pages
        .iter()
        .flat_map(|it| &it.verified.edges)
        .map(|edge| (&edge.from, &edge.to));
    (
        pages.iter().flat_map(|it| &it.verified.nodes).collect(),
        edges.collect(),
    )
}

#[tokio::test]
async fn three_logs_answer_exactly_as_one_would() {
    let (one, three) = (ledger(false).await, ledger(true).await);
    let starts = [
        (Dimension::Session, "s0"),
        (Dimension::Session, "s103"),
        (Dimension::Resource, "file:///4"),
        (Dimension::Agent, "agent-1"),
    ];
    for (dimension, value) in starts {
        for (way, depth) in [
            (Way::Unspecified, 0),
            (Way::Down, 2),
            (Way::Down, 32),
            (Way::Up, 3),
            (Way::Both, 2),
            (Way::Both, 32),
        ] {
            let asked = question(dimension, value, way, depth);
            let (expected, found) = (
                ask(&one, "auditor", &asked).await,
                ask(&three, "auditor", &asked).await,
            );
            assert_eq!(numbers(&found), numbers(&expected), "{asked:?}");
            assert_eq!(graph(&found), graph(&expected), "{asked:?}");
        }
    }
    let there_and_back = numbers(
        &ask(
            &three,
            "auditor",
            &question(Dimension::Session, "s0", Way::Down, 3),
        )
        .await,
    );
    assert!(
        there_and_back.contains(&(2 * PER_LOG + 1)) && there_and_back.contains(&2),
        "{there_and_back:?}"
    );

    audit(
        &three,
        "evidence export --session s0 TENANT --direction both --depth 32 --out all.zip",
        DONE,
        "3 logs without a gap",
    );
    audit(&three, "cluster trust-policy --out all.policy", DONE, "");
    let mut html = HtmlReport::default();
    let report = html.verify(
        "all.zip",
        &file(&three, "all.zip"),
        &Policy::parse(&file(&three, "all.policy")).unwrap(),
        None,
    );
    assert_eq!(
        html.render().unwrap().matches("From log ").count(),
        3,
        "{report}"
    );
}

#[tokio::test]
async fn window_reads_only_overlapping_logs() {
    let kit = ledger(true).await;
    kit.plan().add_client("tenant").unwrap();
    let grant = format!(
        "access role grant {} auditor --tenant {TENANT} --signer alice=keys/alice.key.pem",
        proofline_cluster::spiffe("tenant")
    );
    expect(&kit.typed("admin", &grant), DONE, "");
    let all = question(Dimension::Agent, "agent-1", Way::Down, 2);
    let pages = ask(&kit, "auditor", &all).await;
    let first_of = |log| {
        let found = pages
            .iter()
            .flat_map(|it| &it.verified.found)
            .map(|it| (it.entry.index.0, it.entry.committed_unix_ns));
        found
            .filter(|(index, _)| logs::log_of(*index) == log)
            .min()
            .unwrap_or_default()
    };
    for (from, to) in [(0, 1), (0, 2), (1, 2), (1, 3), (2, 3)] {
        let ((from_index, from_unix_ns), (to_index, to_unix_ns)) = (first_of(from), first_of(to));
        let by_time = v1::LineageQuestion {
            from_unix_ns,
            to_unix_ns,
            ..all.clone()
        };
        let (by_index, every) = (
            v1::LineageQuestion {
                from_index,
                to_index,
                ..all.clone()
            },
            v1::LineageQuestion {
                starts: vec![],
                ..by_time.clone()
            },
        );
        for (identity, asked) in [
            ("auditor", &by_time),
            ("tenant", &by_time),
            ("auditor", &by_index),
            ("auditor", &every),
        ] {
            let found = ask(&kit, identity, asked).await;
            assert_eq!(
                numbers(&found),
                Vec::from_iter(u64::from(from) * PER_LOG + 1..=u64::from(to) * PER_LOG),
                "{identity} {asked:?}"
            );
            assert_eq!(
                found.iter().map(log_of).collect::<BTreeSet<_>>(),
                (from..=to.min(2)).collect()
            );
        }
    }
    let [from, to] = [1, 2].map(|log| format_rfc3339(first_of(log).1));
    for identity in ["auditor", "tenant"] {
        let export = format!(
            "evidence export --agent agent-1 --tenant {TENANT} --from {from} --to {to} --out \
             {identity}.zip"
        );
        expect(
            &kit.typed(identity, &export),
            DONE,
            "says nothing about log 0",
        );
    }
}

fn log_of(page: &TracedPage) -> u32 {
    logs::log_of(logs::note_size(&page.page.checkpoint).unwrap())
}

fn check(
    policy: &Policy,
    asked: &v1::LineageQuestion,
    pages: &[TracedPage],
) -> Result<AnswerSummary, AnswerFault> {
    let mut span = SpanVerifier::new(policy, ORIGIN, asked.clone(), 0..=2);
    for TracedPage { page, .. } in pages {
        span.push(
            page,
            &policy.verify_checkpoint(&page.checkpoint).unwrap(),
            &page.checkpoint,
        )
        .map_err(|error| error.fault)?;
    }
    Ok(span.finish().unwrap())
}

#[tokio::test]
async fn no_log_and_no_continuation_can_be_left_out() {
    let kit = Kit::start();
    let mut gateway = collector(&kit, &signer(&kit, "gateway").await);
    let asked = question(Dimension::Session, "s0", Way::Down, 8);
    gateway.append(vec![drawn(2)]).await.unwrap();
    let too_early = ask(&kit, "auditor", &asked).await;
    gateway.append(vec![drawn(1)]).await.unwrap();
    kit.end_log();
    kit.end_log();
    gateway.append(vec![drawn(2 * PER_LOG + 1)]).await.unwrap();
    let pages = ask(&kit, "auditor", &asked).await;
    let policy = kit
        .client("auditor")
        .policy_for(&policy(&kit), &too_early[0].page.checkpoint)
        .await;
    assert_eq!(
        check(&policy, &asked, &pages).map(|it| (it.entries, it.extent)),
        Ok((3, AnswerExtent::Complete))
    );
    for left_out in 0..pages.len() - 1 {
        let others = [&pages[..left_out], &pages[left_out + 1..]].concat();
        assert_error(check(&policy, &asked, &others), "LogMissing");
        assert_ne!(
            check(&policy, &asked, &pages[..=left_out]).unwrap().extent,
            AnswerExtent::Complete,
            "up to page {left_out}"
        );
    }
    assert_eq!(
        check(&policy, &asked, &too_early),
        Err(AnswerFault::LogCut(0)),
        "true in its time, but it hides the way to the others"
    );

    let order = EvidenceRequest {
        request: v1::TraceLineageRequest {
            question: Some(asked),
            kind: v1::AccessKind::EvidenceExport.into(),
            ..Default::default()
        },
        asked: "while the log grows".to_owned(),
        exported_unix_ns: 0,
        consistent_with: None,
        out: kit.plan().root.join("growing.zip"),
        existing: IfExists::Kept,
        payloads: IncludePayloads::No,
    };
    let _publishing = kit.keep_publishing();
    // Each question is recorded, and `tail` waits for a checkpoint over that: so each part of the
    // newest log has another one.
    kit.client("auditor")
        .export_evidence(policy, &order, |_| {
            drop(audit(&kit, "log tail --once", DONE, ""))
        })
        .await
        .unwrap();
    assert!(String::from_utf8_lossy(&file(&kit, "growing.zip")).contains("prefixes/"));
    audit(
        &kit,
        "evidence verify growing.zip",
        DONE,
        "completeness: complete",
    );
}
