//! `proofline payload status`

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use proofline_proto::v1::{self, event::Body};
use proofline_verifier::{DEPTH_MAX, LogEntry, escape};
use proofline_views::{
    self as views, Connection, describe,
    error::could_not_check,
    lineage::{self, Completeness, Window},
    names,
    retention::{RelayDeadline, WaitingErasures},
};

use super::erasure::{
    TargetArguments, quote_lines, quotes_of, under_other_issuers, with_other_issuers, with_quotes,
};
use crate::{
    exit::Exit,
    output::{CommandOutput, facts, table, waiting_lines},
};

const LATER_PAYLOADS: &str =
    "NOT ERASED: later entries have payloads. To cover those, erase again\n";

#[derive(Debug, clap::Args)]
pub(crate) struct StatusArguments {
    #[command(flatten)]
    target: TargetArguments,
    /// List what an erasure of the person would cover, and which of their records calls have named. It
    /// reads all of the tenant's entries
    #[arg(long, requires = "subject")]
    list: bool,
    /// With --list: new file for that list, with the text of the payloads that hold nobody else's records
    #[arg(long, value_name = "FILE", requires = "list")]
    out: Option<std::path::PathBuf>,
    /// With --list: reason, recorded in the log with your identity
    #[arg(long, value_name = "TEXT", default_value = "", requires = "list")]
    reason: String,
}

pub(super) async fn run(
    arguments: StatusArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let mut target = arguments.target;
    target.split_person();
    if arguments.list {
        return super::person::list(
            &target.into(),
            arguments.out.as_deref(),
            &arguments.reason,
            connection,
        )
        .await;
    }

    let others = match &target.subject {
        Some(subject) => {
            under_other_issuers(&target.tenant, &target.issuer, subject, connection).await
        }
        None => false,
    };
    let output = status_of(target, connection).await?;
    Ok(with_other_issuers(output, others))
}

async fn status_of(mut target: TargetArguments, connection: &Connection) -> Result<CommandOutput> {
    let mut spellings = Vec::new();
    if let Some(typed) = &target.subject {
        (spellings, _) = names::subjects(&target.tenant, &target.issuer, typed, connection).await?;
        spellings.push(typed.clone());
        target.subject = Some(least_erased(&target, typed, connection).await?);
    }
    if let Some(typed) = &mut target.session {
        *typed = names::session(&target.tenant, typed, connection)
            .await?
            .session_id;
    }

    let is_subject = target.subject.is_some();
    let request = v1::GetErasureRequest::from(target);
    let mut found = views::retention::erasure(request.clone(), connection)
        .await?
        .value;
    let waiting = WaitingErasures::read(&request.tenant_id, connection).await;
    found.waiting = waiting.concerning(&request, &spellings, connection).await;

    let waiting = waiting_lines(&found.waiting);
    let exit = match &found.waiting {
        it if !it.waiting_erasures.is_empty() => Exit::Degraded,
        it if it.waiting_erasures_unknown.is_some() => Exit::Undecided,
        _ => Exit::Done,
    };
    if found.erased_by == 0 {
        let text = format!("never erased\n{waiting}");
        let exit = match exit {
            Exit::Done if !connection.is_incomplete() => Exit::Degraded,
            other => other,
        };
        return Ok(CommandOutput::new(text, found).with_exit(exit));
    }

    let quotes = quotes_of(request.entry_index, connection).await;
    found.quoted_by = quotes.iter().flatten().map(|it| it.index.into()).collect();

    let is_done = |node: &v1::NodeErasure| found.is_done_on(node);
    let rows = found.nodes.iter().map(|node| {
        let state = match (node.error.as_str(), is_done(node)) {
            ("", true) => format!("destroyed at {}", describe::time(node.destroyed_unix_ns)),
            ("", false) => "not yet".to_owned(),
            (error, _) => format!("no answer: {error}"),
        };
        let files = match (is_done(node), node.rewritten) {
            (false, _) => "",
            (true, true) => "written again",
            (true, false) => "not written again yet",
        };
        [
            node.node_id.to_string(),
            node.name.clone(),
            state,
            files.to_owned(),
            node.keys.to_string(),
        ]
    });
    let nodes = if is_subject {
        table(
            ["NODE", "NAME", "KEYS FROM BEFORE", "FILES", "KEYS NOW"],
            rows,
        )
    } else {
        table(
            ["NODE", "NAME", "PAYLOADS", "FILES"],
            rows.map(|[node, name, state, files, _]| [node, name, state, files]),
        )
    };

    let deadline = |deadline: &Option<RelayDeadline>| match deadline {
        Some(RelayDeadline {
            destroyed_by,
            passed: true,
        }) => format!("destroyed by {destroyed_by}: that time has passed"),
        Some(RelayDeadline {
            destroyed_by,
            passed: false,
        }) => format!("may exist until {destroyed_by}"),
        None => String::new(),
    };
    let relays = facts([
        ("copies on running relays", deadline(&found.relay_copies)),
        ("of telemetry", deadline(&found.relay_telemetry_copies)),
    ]);

    let has_later = if request.session_id.is_empty() {
        Ok(is_subject && found.nodes.iter().any(|node| node.keys > 0))
    } else {
        has_later_payloads(&request, found.erased_by, connection).await
    };
    let (later, exit) = match has_later {
        Ok(false) => (String::new(), exit),
        Ok(true) => (LATER_PAYLOADS.to_owned(), Exit::Degraded),
        Err(error) => {
            let line = could_not_check("whether later entries have payloads", &error) + "\n";
            (
                line,
                if exit == Exit::Done {
                    Exit::Undecided
                } else {
                    exit
                },
            )
        }
    };
    let text = format!(
        "erased at index {}, committed at {}\n\
         {later}{nodes}\n\
         {relays}A stopped relay destroys its copies at its next start. Undelivered content is \
         refused on arrival, and destroyed then.\n{waiting}{}",
        found.erased_by,
        describe::time(found.erased_unix_ns),
        quote_lines(quotes.as_deref()),
    );
    let exit = if found.nodes.iter().all(is_done) {
        exit
    } else {
        Exit::Degraded
    };
    let output = CommandOutput::new(text, found).with_exit(exit);
    Ok(with_quotes(output, quotes.as_deref()))
}

/// Returns whether a session or its sub-agents have payloads in entries after its erasure. The log
/// records the query.
async fn has_later_payloads(
    request: &v1::GetErasureRequest,
    erased_by: u64,
    connection: &Connection,
) -> Result<bool> {
    let key = lineage::key(
        &request.tenant_id,
        v1::Dimension::Session,
        &request.session_id,
    );
    let question = v1::LineageQuestion {
        kinds: vec![v1::Dimension::Session.into()],
        ..Window::default().query(vec![key], v1::LineageDirection::Down, DEPTH_MAX)
    };

    // The walk also follows hand-offs, which an erasure does not.
    let mut children = BTreeMap::<String, BTreeSet<String>>::new();
    let mut with_payloads = BTreeSet::new();
    let mut add = |entry: &LogEntry| {
        let Some((event, session)) = entry
            .event
            .as_ref()
            .and_then(|it| Some((it, it.session.as_ref()?)))
        else {
            return;
        };
        let id = session.session_id.clone();
        if let Some(Body::SubAgentSpawned(spawn)) = &event.body {
            children
                .entry(id.clone())
                .or_default()
                .insert(spawn.child_session_id.clone());
        }
        children
            .entry(session.parent_session_id.clone())
            .or_default()
            .insert(id.clone());
        if entry.index.0 > erased_by && !event.payloads.is_empty() {
            with_payloads.insert(id);
        }
    };
    let purpose = "checking an erasure".to_owned();
    let result = lineage::trace(lineage::walk_of(question), purpose, connection, |page| {
        page.verified.entries().for_each(&mut add);
        Ok(())
    })
    .await?;

    let mut pending = vec![request.session_id.clone()];
    while let Some(session) = pending.pop() {
        if with_payloads.contains(&session) {
            return Ok(true);
        }
        pending.extend(children.remove(&session).into_iter().flatten());
    }
    ensure!(
        result.completeness() == Completeness::Complete,
        result.detail()
    );
    Ok(false)
}

/// Returns the spelling of a person whose erasure is furthest behind, among those that entries have
/// or that were erased.
async fn least_erased(
    target: &TargetArguments,
    typed: &str,
    connection: &Connection,
) -> Result<String> {
    let (all, recorded) =
        names::subjects(&target.tenant, &target.issuer, typed, connection).await?;
    if all.len() <= 1 {
        return Ok(all.first().map_or(typed, String::as_str).to_owned());
    }

    let mut states = Vec::new();
    for subject in &all {
        let request = v1::GetErasureRequest {
            tenant_id: target.tenant.clone(),
            issuer: target.issuer.clone(),
            subject: subject.clone(),
            ..Default::default()
        };
        let found = views::retention::erasure(request, connection).await?.value;
        let has_keys = found.nodes.iter().any(|node| node.keys > 0);
        if found.erased_by != 0 || has_keys || recorded.contains(subject) {
            let is_done = found.nodes.iter().all(|node| found.is_done_on(node));
            // The lowest rank is furthest behind: never erased, then unfinished, then erased last.
            let rank = (
                found.erased_by != 0,
                is_done,
                std::cmp::Reverse(found.erased_by),
            );
            states.push((rank, subject));
        }
    }

    if states.len() > 1 {
        let listed: Vec<_> = states
            .iter()
            .map(|((is_erased, ..), subject)| {
                format!(
                    "{} ({})",
                    escape(subject),
                    if *is_erased { "erased" } else { "never erased" }
                )
            })
            .collect();
        errln!(
            "the log has this person as {}; the one that is furthest behind follows",
            listed.join(" and ")
        );
    }

    Ok(states
        .into_iter()
        .min()
        .map(|(_, subject)| subject)
        .or(all.first())
        .map_or(typed, String::as_str)
        .to_owned())
}
