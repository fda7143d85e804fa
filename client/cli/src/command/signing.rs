//! Signs commands, and submits them or writes them to a file for the next signer.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use proofline_client::{
    CallError, Client, CommandError, CommandReceipt, ProofError, ProvenEntry, Reason, RetryPolicy,
    Signatory, sign_command,
};
use proofline_proto::{
    logs,
    v1::{self, SignedCommand, command::Action},
};
use proofline_util::clock;
use proofline_verifier::{command_authority, escape, escape_json};
use proofline_views::{
    Connection,
    command_file::{COMMAND_LIFETIME, CommandFile},
    command_names,
    describe::{self, cosigners},
    error::in_one_line,
    report::admin::{CommandDetails, CommandResult, SignedCommandDocument},
    retention::{WaitingErasures, release_effects},
    rules::changes::{ChangedNames, RuleChanges},
};
use prost::Message as _;

use crate::{
    arguments::{PublicKeyArguments, SignerFile, SigningArguments},
    exit::{Exit, UsageError},
    identity::ProfileIdentity,
    output::{CommandOutput, facts, waiting_lines},
    progress,
    prompt::read_key,
};

/// Margin for clock skew: the ledger rejects commands that expire more than 24 hours ahead of its
/// own time.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
const SUCCESSOR_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for each other node when the first node's acknowledgement cannot be proven.
const FALLBACK_TIMEOUT: Duration = Duration::from_secs(3);

/// A signed command that was submitted, or written to a file for the next signer.
pub(crate) struct Submission {
    pub(crate) text: String,
    pub(crate) exit: Exit,
    document: SubmissionDocument,
}

enum SubmissionDocument {
    Committed(Box<CommandResult>),
    Written(Box<SignedCommandDocument>),
}

impl Submission {
    /// Returns `None` if the command went to a file.
    pub(crate) fn committed(&self) -> Option<&CommandResult> {
        match &self.document {
            SubmissionDocument::Committed(result) => Some(result),
            SubmissionDocument::Written(_) => None,
        }
    }

    pub(crate) fn details(&mut self) -> &mut CommandDetails {
        match &mut self.document {
            SubmissionDocument::Committed(result) => &mut result.details,
            SubmissionDocument::Written(file) => &mut file.details,
        }
    }
}

impl From<Submission> for CommandOutput {
    fn from(
        Submission {
            text,
            exit,
            document,
        }: Submission,
    ) -> Self {
        let output = match document {
            SubmissionDocument::Committed(result) => Self::new(text, *result),
            SubmissionDocument::Written(file) => Self::new(text, *file),
        };
        output.with_exit(exit)
    }
}

/// Runs [`sign_and_submit`] for a command that adds nothing to its output.
pub(crate) async fn submit(
    action: Action,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    Ok(sign_and_submit(action, signing, connection).await?.into())
}

/// Submits commands in order, and returns the first one's document with the text of all. With
/// `--sign-to FILE`, the second goes to FILE.2, and so on. `label` names each later command.
pub(super) async fn submit_all(
    commands: Vec<Action>,
    label: fn(&Action) -> String,
    mut signing: SigningArguments,
    connection: &Connection,
) -> Result<Submission> {
    let mut commands = commands.into_iter();
    let first = commands.next().expect("there is a command");
    let mut all = sign_and_submit(first, &signing, connection).await?;

    let file = signing.sign_to.take();
    for (number, action) in (2..).zip(commands) {
        let what = label(&action);
        signing.sign_to = file
            .as_ref()
            .map(|it| it.with_added_extension(number.to_string()));

        let next = sign_and_submit(action, &signing, connection).await;
        let next = next.with_context(|| format!("the {what} did not take effect: repeat this"))?;
        all.text += &format!("{}: {}", escape(&what), next.text);
        if all.exit == Exit::Done {
            all.exit = next.exit;
        }
    }
    Ok(all)
}

/// Returns why the ledger has refused a command.
pub(super) fn refused_as(error: &anyhow::Error) -> Option<Reason> {
    match error.downcast_ref()? {
        CommandError::Call(error) => error.refusal().map(|refusal| refusal.reason),
        _ => None,
    }
}

/// Signs an action with every signer, and submits it or writes it to a file.
pub(super) async fn sign_and_submit(
    action: Action,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<Submission> {
    let prepared = Prepared::new(action, signing, connection).await?;
    prepared.submit(signing, connection).await
}

/// An action that its signers have been shown, with their opened keys.
pub(super) struct Prepared {
    action: Action,
    signatories: Vec<Signatory>,
}

impl Prepared {
    pub(super) async fn new(
        action: Action,
        signing: &SigningArguments,
        connection: &Connection,
    ) -> Result<Self> {
        let action = command_names::private_action(action, connection).await?;
        if let Some(target) = target_of(&action) {
            errln!("target: {}", escape(&target));
        }

        err!("{}", release_text(&action, connection).await);

        let (role, needed) = command_authority(&action);
        let signatories = signatories_for(role, needed, signing, connection)?;
        if signing.sign_to.is_some() {
            // Signing also works offline, for the newest log that the profile knows.
            drop(connection.with_short_timeout().client.learn_logs().await);
        }

        Ok(Self {
            action,
            signatories,
        })
    }

    pub(super) async fn submit(
        &self,
        signing: &SigningArguments,
        connection: &Connection,
    ) -> Result<Submission> {
        loop {
            let logs = connection.client.known_logs();
            let result = submit_for(
                logs.newest_origin(),
                self.action.clone(),
                &self.signatories,
                signing,
                connection,
            )
            .await;

            // A command is signed for one log. If a successor began meanwhile, sign it again for that
            // one.
            let is_refused = result.as_ref().is_err_and(|error| {
                matches!(
                    error.downcast_ref(),
                    Some(CommandError::Call(CallError::Refused(_)))
                )
            });
            if !is_refused || connection.client.known_logs().newest_origin() == logs.newest_origin()
            {
                return result;
            }
        }
    }
}

/// Says what a release would erase or let expire. Empty for any other command.
pub(super) async fn release_text(action: &Action, connection: &Connection) -> String {
    let effects = release_effects(action, connection).await;
    effects
        .iter()
        .map(|it| format!("{}\n", escape(it)))
        .collect()
}

/// Names what a command acts on, as it is signed.
fn target_of(action: &Action) -> Option<String> {
    match action {
        Action::Contain(v1::Contain { target, .. })
        | Action::PlaceHold(v1::PlaceHold { target, .. }) => target.as_ref().map(describe::target),
        Action::EraseSubject(_) | Action::ErasePayloads(_) | Action::SealSession(_) => {
            Some(describe::action_detail(action))
        }
        _ => None,
    }
}

/// Like [`signatories`], but a development profile signs with the `needed` practice keys of a role.
pub(super) fn signatories_for(
    role: v1::OperatorRole,
    needed: usize,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<Vec<Signatory>> {
    if !signing.signers.is_empty() || !connection.is_development() {
        return signatories(&signing.signers, connection);
    }

    // A file is for the next signer.
    let count = if signing.sign_to.is_some() { 1 } else { needed };
    practice_signatories(role, count, connection)
}

/// Returns the profile's signer for a command file. A development profile prefers a practice key
/// that has not signed it.
pub(super) fn next_signatory(command: &CommandFile, connection: &Connection) -> Result<Signatory> {
    let candidates = if connection.is_development() {
        let (role, needed) = command_authority(command.action());
        practice_signatories(role, needed, connection)?
    } else {
        signatories(&[], connection)?
    };

    candidates
        .into_iter()
        .min_by_key(|signatory| command.signers().contains(&signatory.operator_id.as_str()))
        .ok_or_else(|| anyhow!("no signer"))
}

/// Returns up to `count` operators of a development cluster that have a role.
pub(super) fn practice_signatories(
    role: v1::OperatorRole,
    count: usize,
    connection: &Connection,
) -> Result<Vec<Signatory>> {
    let operators = if role == v1::OperatorRole::Responder {
        ["rita", "sam"]
    } else {
        ["alice", "bob"]
    };

    let load = |id: &str| {
        SignerFile {
            operator_id: id.to_owned(),
            file: connection.beside_profile(&format!("../keys/{id}.key.pem")),
        }
        .load()
    };
    operators.into_iter().take(count).map(load).collect()
}

/// Returns the target as new events name it. If older entries spell it differently, this first
/// submits `action` for each such spelling.
pub(super) async fn cover_older_spellings(
    typed: &v1::Target,
    action: impl Fn(v1::Target) -> Action,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<v1::Target> {
    let mut targets = command_names::targets(typed, connection).await?.into_iter();
    let current = targets.next().unwrap_or_else(|| typed.clone());
    for older in targets {
        if signing.sign_to.is_some() {
            connection.mark_incomplete(&format!(
                "older entries spell it {}, which a command file cannot cover too: repeat this \
                 without --sign-to",
                older.id
            ));
        } else {
            let id = escape(&older.id);
            match sign_and_submit(action(older), signing, connection).await {
                Err(error) if refused_as(&error) == Some(Reason::AlreadyContained) => {
                    errln!("as {id}, in older entries: contained already");
                }
                submitted => err!("as {id}, in older entries: {}", submitted?.text),
            }
        }
    }
    Ok(current)
}

/// Returns the ids of the signers without opening their keys.
pub(super) fn signer_ids(given: &[SignerFile], connection: &Connection) -> Result<Vec<String>> {
    let own = if given.is_empty() {
        ProfileIdentity::from_profile(&connection.profile.path)?.operator
    } else {
        None
    };
    Ok(given
        .iter()
        .map(|signer| signer.operator_id.clone())
        .chain(own.map(|operator| operator.id))
        .collect())
}

/// Like `submit`, for a command that is meant for one log and must not be signed again for its
/// successor.
pub(super) async fn submit_for(
    origin: &str,
    action: Action,
    signatories: &[Signatory],
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<Submission> {
    let action = command_names::filter_texts(action, connection)?;
    if let Some(file) = &signing.sign_to {
        let life = Duration::from_secs(signing.valid_for * 3_600) - CLOCK_SKEW;
        let command = sign_command(
            origin,
            action,
            connection.ledger_time().await + life,
            signatories,
        )?;
        return write(&CommandFile::new(command)?, file);
    }

    // Asking for the ledger's time first would make every containment wait for the slowest node.
    let command = sign_command(
        origin,
        action.clone(),
        clock::now() + COMMAND_LIFETIME,
        signatories,
    )?;
    let refusal = match send(command, connection).await {
        Err(error) if is_refused_for_its_time(&error) => error,
        other => return other,
    };

    let now = connection.deviating_time().await.ok_or(refusal)?;
    let command = sign_command(origin, action, now + COMMAND_LIFETIME, signatories)?;
    send(command, connection).await
}

/// Such a command had no effect, so signing it again does not repeat it.
fn is_refused_for_its_time(error: &anyhow::Error) -> bool {
    let Some(CommandError::Call(CallError::Refused(refusal))) = error.downcast_ref() else {
        return false;
    };
    matches!(
        refusal.reason,
        Reason::CommandExpired | Reason::CommandLivesTooLong
    )
}

/// Returns the signers: those of the flags, else the profile's operator.
pub(super) fn signatories(given: &[SignerFile], connection: &Connection) -> Result<Vec<Signatory>> {
    if !given.is_empty() {
        return given.iter().map(SignerFile::load).collect();
    }
    let own = ProfileIdentity::from_profile(&connection.profile.path)?.operator;
    let own = own.ok_or(UsageError(
        "no signer: give --signer OPERATOR=KEYFILE, or use a profile with a signing key",
    ))?;
    Ok(vec![Signatory {
        operator_id: own.id,
        key: read_key(&own.key)?,
    }])
}

/// Like [`signatories`], for a command that also works without a signer or a profile.
pub(super) fn signatories_if_any(
    given: &[SignerFile],
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<Vec<Signatory>> {
    if !given.is_empty() {
        return given.iter().map(SignerFile::load).collect();
    }
    match connect().and_then(|connection| signatories(given, &connection)) {
        Err(error) if error.is::<UsageError>() => Ok(Vec::new()),
        found => found,
    }
}

/// Submits a signed command and verifies its inclusion: an acknowledgement alone is unverified. If
/// the proof fails, retries on every other node, which is safe because commands are idempotent.
pub(super) async fn send(command: SignedCommand, connection: &Connection) -> Result<Submission> {
    let releases_hold = matches!(
        command.decode_action(),
        Ok(Action::ReleaseHold(_)
            | Action::Release(v1::Release {
                ends_hold: true,
                ..
            }))
    );
    let mut submission = send_and_prove(command, connection).await?;

    // Nothing else would remind anybody of an erasure that still waits.
    if let Some(index) = submission
        .committed()
        .filter(|_| releases_hold)
        .map(|it| it.index.0)
    {
        let waiting = WaitingErasures::after_release(index, connection).await;
        submission.text += &waiting_lines(&waiting);
        submission.details().waiting = waiting;
    }
    Ok(submission)
}

async fn send_and_prove(command: SignedCommand, connection: &Connection) -> Result<Submission> {
    let committed = connection.client.submit(command.clone()).await?;
    let node = connection.client.link().endpoint().to_owned();
    if registers_second_node(&command, connection).await {
        return Ok(Submission {
            exit: Exit::Undecided,
            ..answer(&committed, ProofStatus::NotYet, String::new())
        });
    }

    let error = match prove(&connection.client, &command, &committed, connection).await {
        Ok(proven) => {
            return Ok(answer(
                &committed,
                ProofStatus::Proven(&proven),
                String::new(),
            ));
        }
        Err(error) => error,
    };

    let doubt = format!(
        "{node} acknowledged the command as entry {}, without proof: {}\n",
        committed.index,
        in_one_line(&error)
    );
    let found = retry_on_other_nodes(&command, connection).await;
    let lied = Exit::from_error(&error) == Exit::ProvenWrong
        || found
            .as_ref()
            .is_some_and(|(other, _)| other.index != committed.index);
    let exit = match (lied, &found) {
        (true, _) => Exit::ProvenWrong,
        (false, Some(_)) => Exit::Done,
        (false, None) => Exit::Undecided,
    };

    let is_unread = matches!(error.downcast_ref(), Some(ProofError::NotAllowed { .. }));
    let submission = match found {
        Some((committed, proven)) => answer(&committed, ProofStatus::Proven(&proven), doubt),
        None if is_unread => answer(&committed, ProofStatus::NotAllowed, doubt),
        None => answer(&committed, ProofStatus::Unproven, doubt),
    };
    Ok(Submission { exit, ..submission })
}

/// A majority of two registered nodes is both, so waiting for a checkpoint would only keep the
/// second one from joining.
async fn registers_second_node(command: &SignedCommand, connection: &Connection) -> bool {
    let Ok(v1::Command {
        action: Some(Action::RegisterNode(v1::RegisterNode { node: Some(new) })),
    }) = v1::Command::decode(&command.command[..])
    else {
        return false;
    };
    let request = v1::ClusterStatusRequest {};
    let status = connection.with_short_timeout().client.send(&request).await;
    status.is_ok_and(
        |status| matches!(status.nodes.as_slice(), [only] if only.node_id != new.node_id),
    )
}

/// The result of fetching the proof of a command.
#[derive(Clone, Copy)]
enum ProofStatus<'a> {
    Proven(&'a ProvenEntry),
    /// The caller may not read entries. Nothing suggests that the node is wrong.
    NotAllowed,
    /// No checkpoint can cover it before a new node has joined.
    NotYet,
    /// No node proves it.
    Unproven,
}

/// Proves that the command is in the log, and that the log extends the held checkpoint.
async fn prove(
    client: &Client,
    command: &SignedCommand,
    committed: &CommandReceipt,
    connection: &Connection,
) -> Result<ProvenEntry> {
    let proven = client
        .prove_command(&connection.policy()?, command, committed)
        .await?;
    connection.compare(&proven.note).await?;
    Ok(proven)
}

/// Retries on each other node until one commits or already has the command, and proves it.
async fn retry_on_other_nodes(
    command: &SignedCommand,
    connection: &Connection,
) -> Option<(CommandReceipt, ProvenEntry)> {
    let retry = RetryPolicy {
        within: FALLBACK_TIMEOUT.min(connection.client.retry().within),
        ..connection.client.retry()
    };
    let first = connection.client.link().endpoint().to_owned();
    for node in connection.client.each_node() {
        if node.link().endpoint() == first {
            continue;
        }
        let node = node.with_retry(retry);
        let Ok(committed) = node.submit(command.clone()).await else {
            continue;
        };
        if let Ok(proven) = prove(&node, command, &committed, connection).await {
            return Some((committed, proven));
        }
    }
    None
}

/// Formats the result of a command, after any warning about it.
fn answer(committed: &CommandReceipt, found: ProofStatus<'_>, doubt: String) -> Submission {
    let index = committed.index;
    let text = match found {
        ProofStatus::Proven(proven) => {
            let size = proven.checkpoint.size.within_log();
            let by = cosigners(&proven.checkpoint);
            format!(
                "{doubt}committed as entry {index}, proven in the tree of {size} entries, \
                 cosigned by {by}\n"
            )
        }
        ProofStatus::NotAllowed => {
            format!(
                "{doubt}NOT CHECKED: your certificate may not read the entry; nothing suggests \
                 that the node is wrong. Ask someone with the role AUDITOR of '*' to run \
                 `proofline log show {index}`, or have it granted to you\n"
            )
        }
        ProofStatus::NotYet => format!(
            "acknowledged as entry {index}, without proof for now: checkpoints need both nodes, \
             and pause until the new one is a member\n"
        ),
        ProofStatus::Unproven => {
            format!(
                "{doubt}NOT PROVEN: do not rely on it. No other node can prove it either; compare \
                 the nodes with `proofline cluster status`\n"
            )
        }
    };

    let proven = match found {
        ProofStatus::Proven(proven) => Some(proven),
        ProofStatus::NotAllowed | ProofStatus::NotYet | ProofStatus::Unproven => None,
    };
    let result = CommandResult {
        index: index.into(),
        proven: proven.is_some(),
        covered: proven.is_some(),
        checkpoint_size: proven.map(|proven| proven.checkpoint.size.into()),
        details: CommandDetails::default(),
    };
    Submission {
        text,
        exit: Exit::Done,
        document: SubmissionDocument::Committed(Box::new(result)),
    }
}

fn write(command: &CommandFile, file: &Path) -> Result<Submission> {
    command.create(file)?;
    written(command, file)
}

/// Describes a command file, and the next step.
pub(super) fn written(command: &CommandFile, file: &Path) -> Result<Submission> {
    let text = format!(
        "{}\nnext: {}\n",
        command_text(command)?,
        next_step(command, file)
    );
    Ok(Submission {
        text,
        exit: Exit::Done,
        document: SubmissionDocument::Written(Box::new(command.document())),
    })
}

/// Returns what the holder of a command file types.
pub(super) fn next_step(command: &CommandFile, file: &Path) -> String {
    let file = proofline_text::shell::quote(&file.to_string_lossy()).to_string();
    if command.is_signed_by_enough() {
        format!("proofline access command submit {file}")
    } else {
        format!("proofline access command sign {file} --submit")
    }
}

impl SignerFile {
    pub(super) fn load(&self) -> Result<Signatory> {
        Ok(Signatory {
            operator_id: self.operator_id.clone(),
            key: read_key(&self.file)?,
        })
    }
}

impl PublicKeyArguments {
    /// Returns the public key, from hex or from the key file.
    pub(super) fn load(&self) -> Result<Vec<u8>> {
        match (&self.public_key, &self.key) {
            (Some(key), _) => Ok(key.to_vec()),
            (None, Some(file)) => Ok(read_key(file)?.verifying_key().as_bytes().to_vec()),
            (None, None) => Err(UsageError("give --public-key or --key").into()),
        }
    }
}

/// Describes what is signed, by whom, and what is missing.
pub(crate) fn command_text(command: &CommandFile) -> Result<String> {
    let document = command.document();
    let (role, needed) = command_authority(command.action());
    let role = match role {
        v1::OperatorRole::Registrar => "registrar",
        v1::OperatorRole::Responder => "responder",
        v1::OperatorRole::Unspecified => "?",
    };

    let facts = facts([
        ("ledger", document.origin),
        ("command", document.summary),
        ("expires", document.expires),
        ("signed by", document.signed_by.join(", ")),
        (
            "needs",
            format!("{needed} different keys, each of a {role}"),
        ),
    ]);
    Ok(format!(
        "{facts}\n{}\n",
        escape_json(&serde_json::to_string_pretty(&document.command)?)
    ))
}

/// Describes what an activation of rules changes.
pub(crate) fn rule_changes_text(changes: &RuleChanges) -> String {
    let mut text = String::new();
    if !changes.is_of_exceptions_only() {
        text.push_str("note: all tenants share these rules and tool maps\n");
    }
    if changes.tool_maps != ChangedNames::default() {
        text.push_str("note: changed maps apply to the next call\n");
    }

    text.push_str(&facts(changes.rows()));
    text.extend(
        changes
            .warning()
            .map(|warning| format!("warning: {warning}\n")),
    );
    text
}

/// Waits for the successor that a committed order names, and adds it to the output.
pub(crate) async fn await_successor(
    order: &v1::EndLog,
    mut submission: Submission,
    connection: &Connection,
) -> CommandOutput {
    let origin = &order.successor_origin;
    let deadline = Instant::now() + connection.client.retry().within;

    let progress = progress::counter("attempts");
    progress.set_message("waiting for the successor");
    while !connection
        .client
        .learn_logs()
        .await
        .is_ok_and(|known| known.has(origin))
    {
        if Instant::now() > deadline {
            let late = anyhow!(
                "the log has ended, but {origin} has not begun yet. It needs a majority of the \
                 nodes: see `proofline cluster status`"
            );
            return CommandOutput::from(submission)
                .with_error(late)
                .with_exit(Exit::Unreachable);
        }
        progress.inc(1);
        tokio::time::sleep(SUCCESSOR_POLL_INTERVAL).await;
    }

    submission.details().successor = Some(origin.clone());
    submission.text.push_str(&format!(
        "log {0} has begun: {1}. Clients follow by themselves; witnesses and offline verifiers \
         need a new trust policy\n\n\
         next: proofline cluster trust-policy --out log-{0}.policy\n",
        logs::number(origin),
        escape(origin)
    ));
    submission.into()
}
