//! The file, from entries to query results. The browser tests cover the follower, on a real ledger.

use std::{fs, os::unix::fs::PermissionsExt as _};

use proofline_proto::v1::{
    self, Dimension, Verdict, command::Action, entry_core::Body, event::Body as EventBody,
};
use proofline_verifier::LogEntry;
use proofline_views::clock::HOUR_NS;
use prost::Message as _;

use crate::{
    Answer, AnswerFilter, Batch, Feed, IndexError, Period, SessionFilter, Store, TenantReader,
};

const NOW: u64 = 24_000 * HOUR_NS + HOUR_NS / 2;

#[derive(Default)]
struct Log(Vec<LogEntry>);

impl Log {
    fn push(&mut self, mut core: v1::EntryCore) -> u64 {
        (core.index, core.committed_unix_ns) = (self.0.len() as u64, NOW);
        let session_root = if core.session.is_some() {
            vec![0; 32]
        } else {
            Vec::new()
        };
        let entry = v1::Entry {
            core: core.encode_to_vec().into(),
            session_root,
        };
        self.0
            .push(LogEntry::parse(&entry.encode_to_vec()).unwrap());
        core.index
    }

    fn event(&mut self, event: v1::Event, verdict: Verdict) -> u64 {
        let session_id = event.session.clone().unwrap().session_id;
        let finding = v1::Finding {
            rule_id: "no-refunds".to_owned(),
            severity: v1::Severity::High.into(),
            ..Default::default()
        };
        let findings = Vec::from_iter((verdict != Verdict::Allow).then_some(finding));
        self.push(v1::EntryCore {
            session: Some(v1::SessionPosition {
                tenant_id: event.tenant_id.clone(),
                session_id,
                ..Default::default()
            }),
            decision: Some(v1::Decision {
                verdict: verdict.into(),
                findings,
                ..Default::default()
            }),
            body: Some(Body::Event(v1::RecordedEvent {
                at: Some(v1::BatchPosition::default()),
                event: event.encode_to_vec().into(),
            })),
            ..Default::default()
        })
    }

    fn command(&mut self, action: Action) -> u64 {
        let signatures = vec![v1::CommandSignature {
            operator_id: "rita".to_owned(),
            ..Default::default()
        }];
        let signed = v1::SignedCommand {
            command: v1::Command {
                action: Some(action),
            }
            .encode_to_vec(),
            signatures,
            ..Default::default()
        };
        self.push(v1::EntryCore {
            body: Some(Body::Command(signed)),
            ..Default::default()
        })
    }

    /// Indexes the log in batches of a size.
    fn index(&self, feed: &Feed, batch_entries: usize) -> (Store, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let mut store = Store::open(directory.path()).unwrap();
        for entries in self.0.chunks(batch_entries) {
            let mut batch = Batch::new(feed.clone());
            entries.iter().for_each(|entry| batch.add(entry));
            store
                .commit(batch, entries.last().unwrap().index.0 + 1)
                .unwrap();
        }
        (store, directory)
    }
}

fn event(tenant: &str, session: &str, body: EventBody) -> v1::Event {
    let initiator = v1::Principal {
        issuer: "our idp".to_owned(),
        subject: format!("{session}-user"),
        ..Default::default()
    };
    let agent = v1::Agent {
        agent_id: format!("{session}-agent"),
        ..Default::default()
    };
    v1::Event {
        tenant_id: tenant.to_owned(),
        observed_unix_ns: NOW,
        session: Some(v1::SessionRef {
            session_id: session.to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            agent: Some(agent),
            ..Default::default()
        }),
        body: Some(body),
        ..Default::default()
    }
}

fn call(tenant: &str, session: &str, tool: &str, uri: &str) -> v1::Event {
    let intent = v1::ActionIntent {
        tool: Some(v1::Tool {
            name: tool.to_owned(),
            ..Default::default()
        }),
        resources: vec![v1::Resource {
            uri: uri.to_owned(),
            ..Default::default()
        }],
        declared_purpose: "words of the agent".to_owned(),
        ..Default::default()
    };
    v1::Event {
        event_id: uri.into(),
        ..event(tenant, session, EventBody::ActionIntent(intent))
    }
}

fn story() -> Log {
    let mut log = Log::default();
    log.event(
        v1::Event {
            observed_unix_ns: NOW - 30 * HOUR_NS,
            ..call("acme", "old", "read", "crm://Invoices/1")
        },
        Verdict::Allow,
    );
    log.event(
        call("acme", "new", "read", "crm://invoices/2"),
        Verdict::Allow,
    );
    log.event(
        call("globex", "foreign", "read", "crm://invoices/3"),
        Verdict::Deny,
    );
    log.event(
        call("acme", "new", "read", "crm://say \"hi\" 100%"),
        Verdict::Allow,
    );
    let outcome = v1::ActionOutcome {
        intent_event_id: "crm://invoices/2".into(),
        ..Default::default()
    };
    log.event(
        event("acme", "new", EventBody::ActionOutcome(outcome)),
        Verdict::Allow,
    );
    log.event(
        v1::Event {
            observed_unix_ns: u64::MAX,
            ..call("acme", "new", "refund", "crm://invoices/2")
        },
        Verdict::Deny,
    );
    let intent_index = log.event(
        call("acme", "waiting", "transfer", "bank://7"),
        Verdict::RequireApproval,
    );
    let (tenant_id, reason) = ("acme".to_owned(), "words of the operator".to_owned());
    let verdict = Verdict::Allow.into();
    log.command(Action::ResolveApproval(v1::ResolveApproval {
        tenant_id,
        intent_index,
        verdict,
        reason,
        ..Default::default()
    }));
    let (tenant_id, title) = ("acme".to_owned(), "words of the title".to_owned());
    log.command(Action::OpenIncident(v1::OpenIncident {
        tenant_id,
        title,
        ..Default::default()
    }));
    log
}

/// Runs a check on the story, indexed entry by entry and all at once.
fn with_story(tenant: &str, check: impl Fn(&TenantReader)) {
    for batch_entries in [1, 100] {
        let (store, _directory) = story().index(&Feed::AllTenants, batch_entries);
        check(&TenantReader::open(&store.path(), tenant).unwrap());
    }
}

fn session_ids(reader: &TenantReader, filter: &SessionFilter) -> Vec<String> {
    reader
        .sessions(filter, 10)
        .unwrap()
        .rows
        .into_iter()
        .map(|it| it.id)
        .collect()
}

#[test]
fn filters_select_sessions_newest_first() {
    let keys = |keys: &[(Dimension, &[&str])]| SessionFilter {
        keys: keys
            .iter()
            .map(|(kind, values)| (*kind, values.iter().map(|it| (*it).to_owned()).collect()))
            .collect(),
        ..Default::default()
    };
    with_story("acme", |reader| {
        for (filter, expected) in [
            (SessionFilter::default(), &["waiting", "new", "old"][..]),
            (keys(&[(Dimension::Agent, &["old-agent"])]), &["old"]),
            (
                keys(&[(Dimension::Principal, &["unknown", "our idp new-user"])]),
                &["new"],
            ),
            (
                keys(&[(Dimension::Tool, &["read", "refund"])]),
                &["new", "old"],
            ),
            (
                keys(&[
                    (Dimension::Tool, &["read"]),
                    (Dimension::Rule, &["no-refunds"]),
                ]),
                &["new"],
            ),
            (keys(&[(Dimension::Resource, &["crm://invoices/3"])]), &[]),
            (
                SessionFilter {
                    verdict: Some(Verdict::Deny),
                    ..Default::default()
                },
                &["new"],
            ),
            (
                SessionFilter {
                    from_unix_ns: Some(NOW),
                    ..Default::default()
                },
                &["waiting", "new"],
            ),
            (
                SessionFilter {
                    from_unix_ns: Some(u64::MAX),
                    ..Default::default()
                },
                &[],
            ),
            (
                SessionFilter {
                    to_unix_ns: Some(NOW),
                    ..Default::default()
                },
                &["old"],
            ),
        ] {
            assert_eq!(session_ids(reader, &filter), expected, "{filter:?}");
        }
        let before = reader.sessions(&SessionFilter::default(), 2).unwrap().next;
        assert_eq!(
            session_ids(
                reader,
                &SessionFilter {
                    before,
                    ..Default::default()
                }
            ),
            ["old"]
        );
        assert_eq!(
            reader.sessions(&SessionFilter::default(), 3).unwrap().next,
            None
        );
    });
}

#[test]
fn session_totals_span_batches() {
    with_story("acme", |reader| {
        let it = reader
            .sessions(&SessionFilter::default(), 2)
            .unwrap()
            .rows
            .pop()
            .unwrap();
        assert_eq!(
            (
                it.entries,
                it.actions,
                it.denied,
                it.unresolved,
                it.agent.as_str()
            ),
            (4, 3, 1, 1, "new-agent")
        );
        assert_eq!(
            [it.person.issuer, it.person.subject],
            ["our idp", "new-user"]
        );
    });
}

#[test]
fn totals_use_event_time_capped_at_now() {
    with_story("acme", |reader| {
        let day = reader.activity(None, Period::until(NOW, 1, 24)).unwrap();
        assert_eq!(
            (
                day.total.actions,
                day.total.denied,
                day.total.held,
                day.total.incidents
            ),
            (4, 1, 1, 1)
        );
        assert_eq!(day.buckets.last(), Some(&(24_000 * HOUR_NS, day.total)));
        let week = Period::until(NOW, 24, 7);
        let old = reader
            .activity(Some((Dimension::Agent, "old-agent")), week)
            .unwrap();
        assert_eq!(
            old.buckets
                .iter()
                .map(|(_, it)| it.actions)
                .collect::<Vec<_>>(),
            [0, 0, 0, 0, 1, 0, 0]
        );
        assert_eq!(
            reader.busiest(Dimension::Agent, week, 1).unwrap()[0].name,
            "new-agent"
        );
        let rule = reader
            .busiest(Dimension::Rule, week, 5)
            .unwrap()
            .pop()
            .unwrap()
            .counts;
        assert_eq!(
            (rule.findings, rule.denied, rule.severity, rule.last_index),
            (2, 1, v1::Severity::High, 6)
        );
    });
}

#[test]
fn finding_counts_by_rule_and_time() {
    let mut log = Log::default();
    log.event(
        v1::Event {
            observed_unix_ns: 1,
            ..call("acme", "late", "refund", "crm://1")
        },
        Verdict::Deny,
    );
    let (store, _directory) = log.index(&Feed::AllTenants, 1);
    let found = TenantReader::open(&store.path(), "acme")
        .unwrap()
        .busiest(Dimension::Rule, Period::until(NOW, 1, 1), 5)
        .unwrap();
    assert_eq!(found[0].counts.last_unix_ns, NOW);
}

#[test]
fn search_is_literal_and_case_insensitive() {
    with_story("acme", |reader| {
        let found = |text| {
            reader
                .search(Dimension::Resource, text, 5)
                .unwrap()
                .names
                .into_iter()
                .map(|it| it.value)
                .collect::<Vec<_>>()
        };
        assert_eq!(found("INVOICE"), ["crm://invoices/2", "crm://Invoices/1"]);
        assert_eq!(found("\"hi\" 100%"), ["crm://say \"hi\" 100%"]);
        assert_eq!(found("ba"), ["bank://7"]);
        for text in [
            "inv* OR bank",
            "c%m",
            "\"\"\"",
            "crm\0",
            "NEAR(",
            "\u{ffff}\u{ffff}\u{ffff}",
            &"x".repeat(4_096),
        ] {
            assert_eq!(found(text), [""; 0], "{text}");
        }
        assert!(
            reader
                .search(Dimension::Resource, "crm", 2)
                .unwrap()
                .has_more
        );
    });
}

#[test]
fn search_is_exact_despite_shared_trigrams() {
    let mut log = Log::default();
    for number in 0..2_000 {
        log.event(
            call(
                "acme",
                "bulk",
                "read",
                &format!("crm://invoices/{number}/lines"),
            ),
            Verdict::Allow,
        );
    }
    let (store, _directory) = log.index(&Feed::AllTenants, 500);
    let reader = TenantReader::open(&store.path(), "acme").unwrap();
    for text in [
        "invoices/7/",
        "/12",
        "999/l",
        "es/lines",
        "crm://invoices/",
        "9/lines",
    ] {
        let found: Vec<_> = reader
            .search(Dimension::Resource, text, 2_000)
            .unwrap()
            .names
            .into_iter()
            .map(|it| it.value)
            .collect();
        let all = (0..2_000)
            .rev()
            .map(|number| format!("crm://invoices/{number}/lines"));
        assert_eq!(
            found,
            all.filter(|it| it.contains(text)).collect::<Vec<_>>(),
            "{text}"
        );
    }
}

#[test]
fn answer_is_listed_with_its_request() {
    with_story("acme", |reader| {
        let filter = AnswerFilter {
            operator: Some("rita".to_owned()),
            tool: Some("transfer".to_owned()),
            ..Default::default()
        };
        let it = reader.answers(&filter, 5).unwrap().rows.pop().unwrap();
        assert_eq!(
            (it.answer, it.intent_index, it.session.as_str()),
            (Answer::Approved, 6, "waiting")
        );
        assert_eq!(
            reader
                .answers(
                    &AnswerFilter {
                        answer: Some(Answer::Denied),
                        ..filter
                    },
                    5
                )
                .unwrap()
                .rows,
            []
        );
        assert_eq!(
            [NOW, NOW + 1].map(|time| reader.last_request_before(time).unwrap()),
            [None, Some(6)]
        );
    });
}

#[test]
fn no_query_reaches_another_tenant() {
    for (tenant, own) in [("globex", 1), ("unknown", 0)] {
        with_story(tenant, |reader| {
            let week = Period::until(NOW, 24, 7);
            let found = [
                session_ids(reader, &SessionFilter::default()).len(),
                reader
                    .search(Dimension::Resource, "crm", 9)
                    .unwrap()
                    .names
                    .len(),
                reader
                    .search(Dimension::Resource, "c", 9)
                    .unwrap()
                    .names
                    .len(),
                reader.choices(Dimension::Agent, 9).unwrap().len(),
                reader.busiest(Dimension::Agent, week, 9).unwrap().len(),
                reader
                    .activity(None, week)
                    .unwrap()
                    .total
                    .actions
                    .try_into()
                    .unwrap(),
            ];
            assert_eq!(found, [own; 6]);
            assert_eq!(
                (
                    reader.answers(&AnswerFilter::default(), 9).unwrap().rows,
                    reader.approvers(9).unwrap()
                ),
                (vec![], vec![])
            );
        });
    }
}

#[test]
fn file_is_private_scoped_and_has_no_free_text() {
    let (_store, directory) = story().index(&Feed::Tenant("acme".to_owned()), 100);
    let files: Vec<_> = fs::read_dir(directory.path())
        .unwrap()
        .map(|it| it.unwrap().path())
        .collect();
    assert!(
        files
            .iter()
            .all(|file| fs::metadata(file).unwrap().permissions().mode() & 0o777 == 0o600)
    );
    let text: String = files
        .iter()
        .map(|file| String::from_utf8_lossy(&fs::read(file).unwrap()).into_owned())
        .collect();
    assert_eq!(
        ["bank://7", "words of", "foreign"].map(|it| text.contains(it)),
        [true, false, false]
    );
}

#[test]
fn invalid_index_is_replaced_unless_in_use() {
    let (store, directory) = story().index(&Feed::AllTenants, 100);
    let (path, second) = (store.path(), Store::open(directory.path()).unwrap());
    assert_ne!(second.path(), path);
    drop(store);
    assert_eq!(
        Store::open(directory.path())
            .unwrap()
            .progress()
            .unwrap()
            .feeds[&Feed::AllTenants],
        9
    );
    fs::write(
        &path,
        "not a database, but long enough to be taken for one".repeat(100),
    )
    .unwrap();
    assert!(matches!(
        TenantReader::open(&path, "acme").and_then(|it| it.issuers()),
        Err(IndexError::Damaged(_))
    ));
    let store = Store::open(directory.path()).unwrap();
    assert!(store.progress().unwrap().feeds.is_empty() && store.is_on_disk());
    fs::remove_file(path).unwrap();
    assert!(!store.is_on_disk());
}
