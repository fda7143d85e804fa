//! The predicates that every scenario ends with. Trees and sessions are computed here, from the
//! exact entries.

use std::{collections::HashMap, fs};

use anyhow::{Context as _, Result, ensure};
use ed25519_dalek::Signer as _;
use proofline_client::{Client, Link, OperationError as _, Reason, read_key};
use proofline_proto::{
    logs,
    v1::{self, entry_core::Body},
};
use proofline_verifier::{
    Checkpoint, Frontier, LogHash, NoteSignature, Policy, SignedNote, TreeHash as _, TreeSize,
    cosignature_signed_bytes,
};
use prost::{Message as _, bytes::Bytes};

use super::{
    findings::{Findings, Predicate},
    load::{EventSource, act},
    stage::{REGISTRARS, RESPONDERS, ScenarioCluster},
};

/// The lane on which the harness asks whether actions are allowed.
pub(super) const PROBE: u32 = 9;

/// The entries of each event, by its id.
pub(super) type EntriesByEvent = HashMap<Vec<u8>, Vec<u64>>;

/// Puts in force what [`check_in_force`] looks for.
pub(super) async fn put_in_force(stage: &ScenarioCluster) -> Result<()> {
    stage.register("gateway").await?;
    stage.register("revoked").await?;
    let mut probe = stage.collector("gateway", PROBE)?;
    for session in ["contained", "sealed"] {
        ensure!(
            act(&mut probe, session).await?.is_some(),
            "session {session} is stopped before anybody stopped it"
        );
    }
    stage
        .typed(&format!(
            "contain revoke contained --reason drill {RESPONDERS}"
        ))
        .await?;
    stage
        .typed(&format!("session seal sealed --reason drill {RESPONDERS}"))
        .await?;
    stage
        .typed(&format!(
            "payload hold place session sealed --matter case-12 --authority court {RESPONDERS}"
        ))
        .await?;
    stage
        .typed(&format!(
            "access collector revoke revoked --reason drill {REGISTRARS}"
        ))
        .await
        .map(drop)
}

pub(super) async fn check_in_force(stage: &mut ScenarioCluster) -> Result<()> {
    let mut probe = stage.collector("gateway", PROBE)?;
    for (session, may_act) in [("free", true), ("contained", false), ("sealed", false)] {
        let acts = act(&mut probe, session).await?.is_some();
        stage
            .findings
            .check(Predicate::StillInForce, acts == may_act, || {
                format!("an action of session {session:?} was allowed: {acts}")
            });
    }
    let holds = stage.typed("payload hold list").await?;
    stage
        .findings
        .check(Predicate::StillInForce, holds.contains("case-12"), || {
            "the hold is gone".to_owned()
        });
    let opened = stage.collector("revoked", 0)?.recover().await;
    let reason = opened
        .as_ref()
        .err()
        .and_then(|error| Some(error.call()?.refusal()?.reason));
    stage.findings.check(
        Predicate::StillInForce,
        reason == Some(Reason::CollectorRevoked),
        || format!("a revoked collector got {opened:?}"),
    );
    Ok(())
}

pub(super) async fn read(client: &Client, log: u32) -> Result<Vec<Bytes>> {
    let request = v1::ReadEntriesRequest {
        from_index: logs::first(log),
        limit: 0,
        follow: false,
    };
    let call = |link: Link| async move { link.audit_api().read_entries(request).await };
    let (mut runs, mut entries) = (client.for_log(log).call(call).await?, Vec::new());
    while let Some(run) = runs.message().await? {
        entries.extend(run.entries);
    }
    Ok(entries)
}

/// Reads every log from every node that keeps it, and compares them.
async fn read_all(stage: &mut ScenarioCluster) -> Result<Vec<Vec<Bytes>>> {
    let client = stage.client("admin")?;
    let newest = client.learn_logs().await?.newest();
    client.all_published().await?;
    let size = Checkpoint::parse_note(&client.checkpoint().await?)?.size;
    stage.all_have(size.0 - 1).await?;
    let mut all = Vec::new();
    for log in 0..=newest {
        let mut first: Option<Vec<Bytes>> = None;
        for node in stage
            .running()
            .into_iter()
            .filter_map(|place| client.pinned(place))
        {
            let listed = node
                .link()
                .logs_api()
                .list_logs(v1::ListLogsRequest {})
                .await?
                .into_inner();
            if !listed.logs.get(log as usize).is_some_and(|it| it.here) {
                continue;
            }
            let mut entries = read(&node, log).await?;
            // Reading is recorded, so the newest log grows meanwhile.
            entries.truncate(usize::try_from(size.0 - logs::first(log))?);
            match &first {
                Some(first) => {
                    stage
                        .findings
                        .check(Predicate::Agreement, *first == entries, || {
                            format!("log {log} differs at {}", node.link().endpoint())
                        })
                }
                None => first = Some(entries),
            }
        }
        all.push(first.with_context(|| format!("no node keeps log {log}"))?);
    }
    Ok(all)
}

/// Judges all logs, and returns where each event is.
pub(super) async fn check_logs(
    stage: &mut ScenarioCluster,
    sources: &[EventSource],
) -> Result<EntriesByEvent> {
    let all = read_all(stage).await?;
    let findings = &mut stage.findings;
    for (old, new) in all.iter().zip(all.iter().skip(1)) {
        check_link(findings, old, new)?;
    }
    let (mut places, mut sessions) = (
        EntriesByEvent::new(),
        HashMap::<String, v1::EarlierSession>::new(),
    );
    for exact in all.iter().flatten() {
        let (core, root) = parse(exact)?;
        if let Some(at) = core.session {
            let before = sessions.insert(
                at.session_id,
                v1::EarlierSession {
                    last_index: core.index,
                    entries: at.position + 1,
                    root,
                },
            );
            if let Some(before) =
                before.filter(|before| logs::log_of(before.last_index) != logs::log_of(core.index))
            {
                let goes_on = at.position == 0 && at.continues.as_deref() == Some(&before);
                findings.check(Predicate::SessionsGoOn, goes_on, || {
                    format!(
                        "entry {} does not continue entry {}",
                        core.index, before.last_index
                    )
                });
            }
        }
        if let Some(Body::Event(recorded)) = core.body {
            places
                .entry(v1::Event::decode(recorded.event)?.event_id)
                .or_default()
                .push(core.index);
        }
    }
    for at in places.values() {
        findings.check(Predicate::NoneTwice, at.len() == 1, || {
            format!("one event is in the entries {at:?}")
        });
    }
    for source in sources {
        for (number, id) in source.ids.iter().enumerate() {
            let (at, told) = (
                places.get(id),
                source.indexes.as_ref().map(|indexes| indexes.get(number)),
            );
            let is_there = at.is_some_and(|at| {
                told.is_none_or(|told| told.is_some_and(|index| at.contains(index)))
            });
            findings.check(Predicate::NoneLost, is_there, || {
                format!(
                    "event {number} of {} is at {at:?}, its receipt says {:?}",
                    source.session,
                    told.flatten()
                )
            });
        }
    }
    findings.count("events", places.len() as u64);
    findings.count("logs", all.len() as u64);
    Ok(places)
}

fn parse(exact: &Bytes) -> Result<(v1::EntryCore, Vec<u8>)> {
    let entry = v1::Entry::decode(exact.clone())?;
    Ok((v1::EntryCore::decode(entry.core)?, entry.session_root))
}

fn check_link(findings: &mut Findings, old: &[Bytes], new: &[Bytes]) -> Result<()> {
    let (last, first) = old
        .last()
        .zip(new.first())
        .context("a log without entries")?;
    let (last, first) = (parse(last)?.0, parse(first)?.0);
    let mut tree = Frontier::<LogHash>::default();
    for exact in old {
        tree.push(LogHash::leaf(exact));
    }
    let is_chained = |genesis: &v1::Genesis| {
        let names_it = matches!(&last.body, Some(Body::LogEnded(it)) if it.successor_origin == genesis.origin && it.log_public_key == genesis.log_public_key);
        let end = genesis.predecessor.as_ref();
        end.is_some_and(|end| {
            end.size == last.index + 1
                && end.root == tree.root().as_bytes()
                && (names_it || end.loss().is_some())
        })
    };
    let holds = matches!(&first.body, Some(Body::Genesis(genesis)) if is_chained(genesis));
    findings.check(Predicate::Chained, holds, || {
        format!("entry {} does not follow entry {}", first.index, last.index)
    });
    Ok(())
}

/// Signs other histories of the first log with its key and those of two nodes: an older one, one as
/// long, and a newer one.
pub(super) async fn check_forgeries(stage: &mut ScenarioCluster, by: &[usize]) -> Result<()> {
    let first = Policy::parse(&fs::read(stage.file("first.policy"))?)?;
    let newest = Policy::parse(&fs::read(stage.cluster.plan.policy())?)?;
    let end = stage
        .client("admin")?
        .learn_logs()
        .await?
        .end(0)
        .context("the first log has not ended")?
        .size;
    let log = &first.logs().first().context("the policy has no log")?.key;
    for size in [end - 3, end, end + 3] {
        let key = |name: &str| read_key(&stage.file(&format!("keys/{name}.key.pem")));
        let text = Checkpoint {
            origin: log.name().clone(),
            size: TreeSize(size),
            root: LogHash::leaf(b"another past"),
        }
        .note_text();
        let mut lines = vec![NoteSignature::by_log(
            log,
            &key("log")?.sign(text.as_bytes()).to_bytes(),
        )];
        for (place, (_, node)) in first
            .witnesses()
            .enumerate()
            .filter(|(place, _)| by.contains(place))
        {
            let signature =
                key(&stage.node(place)?.name)?.sign(&cosignature_signed_bytes(1, &text));
            lines.push(NoteSignature::by_cosigner(
                &node.key,
                1,
                &signature.to_bytes(),
            ));
        }
        let forged = SignedNote::new(text, lines)?.encode();
        first
            .verify_checkpoint(forged.as_bytes())
            .context("the forgery does not even deceive the first policy")?;
        let is_refused = newest.verify_checkpoint(forged.as_bytes()).is_err();
        stage
            .findings
            .check(Predicate::ForgeryRefused, is_refused, || {
                format!("a forgery of size {size} is trusted; the log ended at {end}")
            });
    }
    Ok(())
}
