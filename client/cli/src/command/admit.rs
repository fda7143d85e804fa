//! `proofline admit`: issues certificates and registrations for people, collectors and nodes.

mod commands;
mod new_log;
mod new_node;
mod restore;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::IfExists;
use proofline_joining::{Fingerprint, JoinRequest, JoinResponse as Given, RequestedIdentity, RootStore, passphrase};
use serde_json::json;

use crate::{
    arguments::AdmitArguments,
    connection::Connection,
    exit::Exit,
    output::{CommandOutput, table},
    prompt::confirm,
};

/// A request and the file that it came in.
pub(super) struct RequestFile {
    pub(super) path: PathBuf,
    pub(super) request: JoinRequest,
}

/// The result of one request.
pub(super) enum AdmissionResult {
    /// The answer is written.
    Admitted { answer: PathBuf, fingerprint: Fingerprint },
    /// The request needs another person's signature first.
    Pending { whom: &'static str },
}

pub(super) async fn run(arguments: AdmitArguments, connect: impl Fn() -> Result<Connection>) -> Result<CommandOutput> {
    let read = |path: &PathBuf| Ok(RequestFile { path: path.clone(), request: JoinRequest::read(path)? });
    let mut asked = arguments.requests.iter().map(read).collect::<Result<Vec<_>>>()?;
    let row = |it: &RequestFile| [it.request.name.clone(), it.request.summary(), it.request.fingerprint().to_string()];
    anstream::eprint!("{}", table(["NAME", "ASKS TO BE", "FINGERPRINT"], asked.iter().map(row)));
    if !arguments.yes && !confirm("Admit all of them?", "use --yes to admit without a confirmation")? {
        bail!("nobody was admitted");
    }
    certify(&mut asked, &arguments)?;
    let outcomes = match (&arguments.new_log, &arguments.restores) {
        (Some(origin), _) => new_log::found(&asked, origin)?,
        (None, Some(backup)) => vec![restore::admit(&asked, backup, arguments.node_id)?],
        (None, None) => commands::admit(&mut asked, &arguments, &connect()?).await?,
    };
    Ok(report(&asked, &outcomes))
}

/// Signs certificates that are missing, if the roots are here.
fn certify(files: &mut [RequestFile], arguments: &AdmitArguments) -> Result<()> {
    let is_missing = |it: &RequestFile| it.request.certificates.is_none();
    if !files.iter().any(is_missing) {
        return Ok(());
    }
    let Some(roots) = &arguments.roots else {
        bail!(
            "{} has no certificates yet: give the directory of the root keys as --roots, or have their keeper run `proofline-cluster certificates sign`",
            files.iter().find(|it| is_missing(it)).map(|it| it.path.display().to_string()).unwrap_or_default()
        );
    };
    let keeper = RootStore::open(roots, || Ok(passphrase("the roots")?.to_string()))?;
    for it in files.iter_mut().filter(|it| is_missing(it)) {
        keeper.sign(&mut it.request, arguments.days).with_context(|| it.path.display().to_string())?;
        it.request.write(&it.path, IfExists::Replaced)?;
    }
    Ok(())
}

/// Writes the answer beside the request.
pub(super) fn write_answer(file: &RequestFile, answer: &Given) -> Result<AdmissionResult> {
    let path = file.path.with_file_name(format!("{}.answer", file.request.name));
    let fingerprint = answer.write(&path)?;
    Ok(AdmissionResult::Admitted { answer: path, fingerprint })
}

/// Builds the part of an answer that all requesters get.
pub(super) fn answer(file: &RequestFile, origin: &str, policy: &str, endpoints: &[String]) -> Result<Given> {
    let certificates = file.request.certificates.clone().context("the request has no certificates")?;
    let JoinRequest { name, wants, .. } = &file.request;
    Ok(Given::new(name.clone(), wants.clone(), origin.to_owned(), policy.to_owned(), endpoints.to_vec(), certificates))
}

fn report(asked: &[RequestFile], outcomes: &[AdmissionResult]) -> CommandOutput {
    let row = |(asked, outcome): (&RequestFile, &AdmissionResult)| match outcome {
        AdmissionResult::Admitted { answer, fingerprint } => {
            [asked.request.name.clone(), answer.display().to_string(), fingerprint.to_string()]
        }
        AdmissionResult::Pending { whom } => {
            [asked.request.name.clone(), asked.path.display().to_string(), format!("goes to {whom}: proofline admit")]
        }
    };
    let mut text = table(["NAME", "FILE", "FINGERPRINT"], asked.iter().zip(outcomes).map(row));
    let has_answers = outcomes.iter().any(|it| matches!(it, AdmissionResult::Admitted { .. }));
    if has_answers {
        text.push_str(
            "\nsend each answer to its requester, and tell the fingerprint by phone or in person: anyone who can replace the file can forge the log\n",
        );
    }
    let json = asked.iter().zip(outcomes).map(|(asked, outcome)| match outcome {
        AdmissionResult::Admitted { answer, fingerprint } => {
            json!({ "name": asked.request.name, "answer": answer.display().to_string(), "fingerprint": fingerprint.to_string() })
        }
        AdmissionResult::Pending { whom } => {
            json!({ "name": asked.request.name, "request": asked.path.display().to_string(), "waits_for": whom })
        }
    });
    CommandOutput::new("proofline.admitted/v1", json!({ "requests": json.collect::<Vec<_>>() }), text).with_exit(Exit::Done)
}

/// Reads the trust policy that all requesters get.
fn policy(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| path.display().to_string())
}

/// Returns the node's host and ports.
pub(super) fn addresses(wants: &RequestedIdentity) -> Option<(String, String)> {
    let RequestedIdentity::Node { host, peer_port, client_port, .. } = wants else { return None };
    // An address of IPv6 needs brackets before a port.
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    Some((format!("{host}:{peer_port}"), format!("{host}:{client_port}")))
}

/// Fails if two requests have the same name.
pub(super) fn ensure_no_name_twice(files: &[RequestFile]) -> Result<()> {
    for (at, it) in files.iter().enumerate() {
        let is_twice = files.iter().take(at).any(|other| other.request.name == it.request.name);
        ensure!(!is_twice, "two requests have the same name: {}", it.request.name);
    }
    Ok(())
}
