//! `proofline payload erase` and `proofline payload withdraw`

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{CommandError, Reason};
use proofline_ledger::limits::ERASED_QUOTES_MAX;
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::escape;
use proofline_views::{self as views, Connection, error::could_not_check, names, retention::Quote};

use crate::{
    arguments::SigningArguments,
    command::signing::{sign_and_submit, submit},
    exit::Exit,
    output::CommandOutput,
    prompt,
};

/// A person, a session or an entry within a tenant.
#[derive(Debug, Args)]
pub(crate) struct TargetArguments {
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(super) tenant: String,
    /// Identity provider that the subject belongs to
    #[arg(long, default_value = "", conflicts_with_all = ["session", "entry"])]
    pub(super) issuer: String,
    /// Subject of the person as in events, or their e-mail address: the payloads of their
    /// sessions, and those that they own
    #[arg(long = "person", group = "target", required_unless_present_any = ["session", "entry"])]
    pub(super) subject: Option<String>,
    /// A session
    #[arg(long, value_name = "ID", group = "target")]
    pub(super) session: Option<String>,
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
digest, such as the retry after an approval, even if it comes later. It also includes the payloads that quote a part of it.

Exit code 7: payloads under another issuer, or quotations, need a command of their own. Exit code 4: this profile lacks a pseudonym key, or \
the quotations could not be looked up.

Entries and proofs stay valid. A hold on any of the payloads defers the erasure, and the ledger carries it out when its last hold ends \
(`proofline payload hold list`).")]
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
    pub(super) fn split_person(&mut self) {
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
    let standing = views::retention::takes_standing_orders(connection).await;

    if let Some(subject) = target.subject {
        let erasure = v1::EraseSubject {
            tenant_id: target.tenant,
            issuer: target.issuer,
            subject,
            ground,
            standing,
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

    let mut command = v1::ErasePayloads {
        ground,
        standing,
        ..command
    };
    let mut quotes = quotes_of(command.entry_index, connection).await;
    if let Some(quotes) = quotes.as_mut().filter(|_| standing) {
        let named = quotes.drain(..quotes.len().min(ERASED_QUOTES_MAX));
        let named: BTreeSet<_> = named
            .map(|it| (it.payload.session_id, it.payload.digest))
            .collect();
        let payload = |(session_id, digest)| v1::QuotingPayload { session_id, digest };
        command.quotes = named.into_iter().map(payload).collect();
    }

    let action = Action::ErasePayloads(command);
    let mut submission = sign_and_submit(action, &signing, connection).await?;
    submission.text += &quote_lines(quotes.as_deref());
    submission.details().quoted_by = quotes.iter().flatten().map(|it| it.index.into()).collect();
    Ok(with_quotes(submission.into(), quotes.as_deref()))
}

/// Returns the payloads that quote an entry; `None` if they could not be looked up.
pub(super) async fn quotes_of(entry: u64, connection: &Connection) -> Option<Vec<Quote>> {
    if entry == 0 {
        return Some(Vec::new());
    }

    let warn = |error: &anyhow::Error| {
        let warning = could_not_check("which entries quote it", error);
        errln!("warning: {}", escape(&warning));
    };
    let quotes = views::retention::quoting(entry, connection).await;
    quotes.inspect_err(warn).ok()
}

pub(super) fn quote_lines(left: Option<&[Quote]>) -> String {
    let line = |Quote { index, .. }: &Quote| {
        format!(
            "entry {index} may quote it, and needs an erasure of its own: proofline payload erase --entry {index}\n"
        )
    };
    left.into_iter().flatten().map(line).collect()
}

/// An entry is not erased while a quotation of it may be left.
pub(super) fn with_quotes(output: CommandOutput, left: Option<&[Quote]>) -> CommandOutput {
    match (output.exit, left) {
        (Exit::Done, None) => output.with_exit(Exit::Undecided),
        (Exit::Done, Some([_, ..])) => output.with_exit(Exit::Degraded),
        _ => output,
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
`proofline payload hold list` shows the erasures that wait, each with its entry.

Example:
  proofline payload withdraw 57 --tenant acme --reason 'request withdrawn' --signer alice=alice.key.pem --signer bob=bob.key.pem")]
pub(crate) struct WithdrawArguments {
    /// Entry that recorded the deferred erasure
    entry: u64,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn withdraw(
    arguments: WithdrawArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let action = Action::WithdrawErasure(v1::WithdrawErasure {
        tenant_id: arguments.tenant,
        order_index: arguments.entry,
        reason: arguments.reason,
    });
    submit(action, &arguments.signing, connection).await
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

/// Says under which other issuers the log has the same subject. Returns whether payloads are left
/// there, or may be.
pub(super) async fn under_other_issuers(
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

pub(super) fn with_other_issuers(output: CommandOutput, has_payloads: bool) -> CommandOutput {
    if has_payloads && output.exit == Exit::Done {
        output.with_exit(Exit::Degraded)
    } else {
        output
    }
}
