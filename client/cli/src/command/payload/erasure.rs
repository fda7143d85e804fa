//! `proofline payload erase` and `proofline payload status`

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{CommandError, Reason};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::escape;
use proofline_views::{
    self as views, Connection, describe,
    error::could_not_check,
    names,
    retention::{RelayDeadline, WaitingErasures},
};

use crate::{
    arguments::SigningArguments,
    command::signing::{Submission, sign_and_submit, submit},
    exit::Exit,
    output::{CommandOutput, facts, table, waiting_lines},
    prompt,
};

/// A person, a session or an entry within a tenant.
#[derive(Debug, Args)]
pub(crate) struct TargetArguments {
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Identity provider that the subject belongs to
    #[arg(long, default_value = "", conflicts_with_all = ["session", "entry"])]
    issuer: String,
    /// Subject of the person as in events, or their e-mail address: the payloads of their
    /// sessions, and those that they own
    #[arg(long = "person", aliases = ["principal", "subject"], group = "target", required_unless_present_any = ["session", "entry"])]
    subject: Option<String>,
    /// A session
    #[arg(long, value_name = "ID", group = "target")]
    session: Option<String>,
    /// An entry index
    #[arg(long, value_name = "N", group = "target", value_parser = clap::value_parser!(u64).range(1..))]
    entry: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline payload erase --issuer https://idp.acme.example --person 00u1 --tenant acme --ground 'request 7' --signer alice=alice.key.pem --signer bob=bob.key.pem
  proofline payload erase --entry 41 --tenant acme --ground 'leaked token' --signer alice=alice.key.pem --signer bob=bob.key.pem

--session includes the sessions of its sub-agents. --entry includes every entry of the same session that commits to the same
digest, such as the retry after an approval, even if it comes later. It names the entries that only quote a part of it.

Exit code 7: the same subject has payloads under another issuer, which need a command of their own.

Entries and proofs stay valid. A hold on any of the payloads defers the erasure (`proofline payload hold list`).")]
pub(crate) struct EraseArguments {
    #[command(flatten)]
    target: TargetArguments,
    /// With --session: keep the payloads of its sub-agents' sessions
    #[arg(long, conflicts_with_all = ["subject", "entry"])]
    without_sub_agents: bool,
    /// Reason, recorded in the log
    #[arg(long)]
    ground: String,
    #[command(flatten)]
    signing: SigningArguments,
}

impl TargetArguments {
    /// Takes the issuer out of a person who was given as "ISSUER SUBJECT".
    fn split_person(&mut self) {
        if self.issuer.is_empty()
            && let Some(typed) = self.subject.take()
        {
            let (issuer, subject) = names::split_person(&typed);
            issuer.clone_into(&mut self.issuer);
            self.subject = Some(subject.to_owned());
        }
    }

    /// An erasure cannot be undone, so only a person at a terminal can accept a match.
    async fn offer_match(&mut self, connection: &Connection) -> Result<()> {
        let is_open = self.issuer.is_empty() && prompt::is_interactive();
        let Some(typed) = self.subject.as_deref().filter(|_| is_open) else {
            return Ok(());
        };

        let name = names::resolve(
            &self.tenant,
            v1::Dimension::Principal,
            typed,
            names::MatchMode::Completing,
            connection,
        );
        // The erasure itself names each of several issuers.
        let Ok(person) = name.await.and_then(names::ResolvedName::into_key) else {
            return Ok(());
        };

        if let Some(issuer) = person.strip_suffix(&format!(" {typed}")) {
            let question = format!("Erase the payloads of \"{}\"?", escape(&person));
            if prompt::confirm(&question, "give --issuer")? {
                issuer.clone_into(&mut self.issuer);
            } else {
                let question = format!("Erase those of \"{}\" without an issuer?", escape(typed));
                anyhow::ensure!(
                    prompt::confirm(&question, "give --issuer")?,
                    "nothing was erased"
                );
            }
        }
        Ok(())
    }
}

impl From<TargetArguments> for v1::GetErasureRequest {
    fn from(
        TargetArguments {
            tenant,
            issuer,
            subject,
            session,
            entry,
        }: TargetArguments,
    ) -> Self {
        Self {
            tenant_id: tenant,
            issuer,
            subject: subject.unwrap_or_default(),
            session_id: session.unwrap_or_default(),
            entry_index: entry.unwrap_or(0),
            with_command: false,
        }
    }
}

pub(super) async fn erase(
    arguments: EraseArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let EraseArguments {
        mut target,
        without_sub_agents,
        ground,
        signing,
    } = arguments;

    target.split_person();
    target.offer_match(connection).await?;

    if let Some(subject) = target.subject {
        let erasure = v1::EraseSubject {
            tenant_id: target.tenant,
            issuer: target.issuer,
            subject,
            ground,
        };
        let others = under_other_issuers(
            &erasure.tenant_id,
            &erasure.issuer,
            &erasure.subject,
            connection,
        )
        .await;
        let output = erase_subject(erasure, &signing, connection).await?;
        return Ok(with_other_issuers(output, others));
    }

    if let Some(typed) = &mut target.session {
        *typed = names::session(&target.tenant, typed, connection)
            .await?
            .session_id;
    }
    let command = if without_sub_agents {
        v1::ErasePayloads {
            tenant_id: target.tenant,
            session_ids: target.session.into_iter().collect(),
            ..Default::default()
        }
    } else {
        views::retention::erasure_command(target.into(), connection)
            .await?
            .value
    };

    let entry = command.entry_index;
    let action = Action::ErasePayloads(v1::ErasePayloads { ground, ..command });
    let mut submission = sign_and_submit(action, &signing, connection).await?;
    if entry != 0 {
        name_quotes(&mut submission, entry, connection).await;
    }
    Ok(submission.into())
}

/// Names the entries that keep a part of an entry's content.
async fn name_quotes(submission: &mut Submission, entry: u64, connection: &Connection) {
    match views::retention::quoting(entry, connection).await {
        Ok(quoting) => {
            for index in &quoting {
                submission.text += &format!(
                    "entry {index} may quote it, and needs an erasure of its own: proofline payload erase --entry {index}\n"
                );
            }
            submission.details().quoted_by = quoting.into_iter().map(Into::into).collect();
        }
        Err(error) => errln!(
            "warning: {}",
            escape(&could_not_check("which entries quote it", &error))
        ),
    }
}

/// Erases a person under every spelling that has payloads: an address may have pseudonyms of
/// several keys, and older entries in clear.
async fn erase_subject(
    typed: v1::EraseSubject,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let action = |subject: &str| {
        Action::EraseSubject(v1::EraseSubject {
            subject: subject.to_owned(),
            ..typed.clone()
        })
    };
    let (all, recorded) =
        names::subjects(&typed.tenant_id, &typed.issuer, &typed.subject, connection).await?;

    if signing.sign_to.is_some() || all.len() == 1 {
        let first = recorded.first().or(all.first()).unwrap_or(&typed.subject);
        for other in all.iter().filter(|subject| *subject != first) {
            let why = if recorded.contains(other) {
                "entries also have them"
            } else {
                "they may also own payloads"
            };
            errln!(
                "note: {why} as {}, which needs a command file of its own",
                escape(other)
            );
        }
        return submit(action(first), signing, connection).await;
    }

    let mut erased = Vec::new();
    let mut unknown = None;
    let mut failure = None;
    for subject in &all {
        match sign_and_submit(action(subject), signing, connection).await {
            Ok(submission) => erased.push((subject, submission)),
            Err(error) if is_unknown_subject(&error) => unknown = unknown.or(Some(error)),
            Err(error) => {
                failure = failure.or(Some(error.context(format!("{subject} was not erased"))))
            }
        }
    }

    let text: String = erased
        .iter()
        .map(|(subject, submission)| format!("as {}: {}", escape(subject), submission.text))
        .collect();

    // The document is that of one command, so prefer one that needs attention.
    erased.sort_by_key(|(_, submission)| submission.exit != Exit::Done);
    let Some((_, mut submission)) = erased.pop() else {
        return Err(failure
            .or(unknown)
            .context("the person has no name in the log")?);
    };
    submission.text = text;
    Ok(failure
        .into_iter()
        .fold(submission.into(), CommandOutput::with_error))
}

fn is_unknown_subject(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(CommandError::Call(call)) if call.has_reason(Reason::UnknownSubject))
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

/// Says under which other issuers the log has the same subject. Returns whether payloads are left
/// there, or may be.
async fn under_other_issuers(
    tenant: &str,
    issuer: &str,
    subject: &str,
    connection: &Connection,
) -> bool {
    let typed = v1::Principal {
        issuer: issuer.to_owned(),
        subject: subject.to_owned(),
        ..Default::default()
    };

    let others = match names::try_other_issuers(tenant, &[&typed.key()], connection).await {
        Ok(others) => others,
        Err(error) => {
            errln!(
                "warning: the same subject may have payloads under other issuers, which could not be checked: {error}"
            );
            return true;
        }
    };

    let mut has_payloads = false;
    for other in others {
        let request = v1::GetErasureRequest {
            tenant_id: tenant.to_owned(),
            issuer: other.issuer.clone(),
            subject: other.subject.clone(),
            ..Default::default()
        };
        let found = views::retention::erasure(request, connection).await;
        let is_empty = found.is_ok_and(|found| found.value.nodes.iter().all(|node| node.keys == 0));

        has_payloads |= !is_empty;
        let state = if is_empty {
            "has no payloads"
        } else {
            "has payloads, which this does not cover"
        };
        errln!(
            "note: the same subject also exists as {}, and {state}",
            escape(&other.to_string())
        );
    }
    has_payloads
}

fn with_other_issuers(output: CommandOutput, has_payloads: bool) -> CommandOutput {
    if has_payloads && output.exit == Exit::Done {
        output.with_exit(Exit::Degraded)
    } else {
        output
    }
}

pub(super) async fn status(
    mut target: TargetArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    target.split_person();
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
    if found.erased_by == 0 {
        return Ok(CommandOutput::new(
            format!("never erased\n{waiting}"),
            found,
        ));
    }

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

    let text = format!(
        "erased at index {}, committed at {}\n\
         {nodes}\n\
         {relays}A stopped relay destroys its copies at its next start. Undelivered content is \
         refused on arrival, and destroyed then.\n{waiting}",
        found.erased_by,
        describe::time(found.erased_unix_ns),
    );
    let exit = if found.nodes.iter().all(is_done) {
        Exit::Done
    } else {
        Exit::Degraded
    };
    Ok(CommandOutput::new(text, found).with_exit(exit))
}
