//! `proofline access admit`: issues certificates and registrations for people, collectors and nodes.

mod commands;
mod new_log;
mod new_node;
mod restore;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_client::IfExists;
use proofline_joining::{Fingerprint, JoinRequest, JoinResponse as Given, RequestedIdentity, RootStore, passphrase};
use proofline_views::{
    Connection,
    report::admin::{Admission, AdmissionReport},
};

use crate::{
    arguments::{SignerFile, VantageName, signer},
    output::{CommandOutput, table},
    prompt::confirm,
};

const ADMIT_HELP: &str = "\
Shows each request, and asks you to confirm. Then it signs: certificates with the keys in --roots, and registrations with the key of a \
registrar, from the profile or --signer. If a registration takes two registrars, send the request file on: the second one runs the same \
command. Once everything is signed, the command writes the answer next to the request. Tell its fingerprint by phone or in person.

Examples:
  proofline access admit gateway.request ann.request --roots ./roots
  proofline access admit node-4.request --roots ./roots --in-place-of 3
  proofline access admit *.request --roots ./roots --new-log ledger.example/agents";

#[derive(Debug, Args)]
#[command(after_help = ADMIT_HELP)]
pub(crate) struct AdmitArguments {
    /// Request files
    #[arg(required = true, value_name = "REQUEST")]
    pub(crate) requests: Vec<PathBuf>,
    /// Directory of the root keys; without it, their keeper must first run `proofline ca sign`
    #[arg(long, env = "PROOFLINE_ROOTS", value_name = "DIR")]
    pub(crate) roots: Option<PathBuf>,
    /// Days that the certificates are valid
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..=825))]
    pub(crate) days: u32,
    /// Registrar and key file, repeatable [default: the profile's]
    #[arg(long = "signer", value_name = "OPERATOR=KEYFILE", value_parser = signer)]
    pub(crate) signers: Vec<SignerFile>,
    /// Lost node that the new one replaces: it is retired, and removed once the new one has caught up
    #[arg(long, value_name = "NODE_ID")]
    pub(crate) in_place_of: Option<u64>,
    /// Id of the new node [default: the next unused one]
    #[arg(long, value_name = "NODE_ID")]
    pub(crate) node_id: Option<u64>,
    /// Found a new log with this name, these nodes and these people
    #[arg(long, value_name = "ORIGIN", conflicts_with = "in_place_of")]
    pub(crate) new_log: Option<String>,
    /// All nodes are lost: admit one new node that will restore this backup; needs no cluster
    #[arg(long, value_name = "BACKUP", conflicts_with_all = ["in_place_of", "new_log"])]
    pub(crate) restores: Option<PathBuf>,
    /// Admit without a confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// A request and the file that it came in.
pub(crate) struct RequestFile {
    pub(crate) path: PathBuf,
    pub(crate) request: JoinRequest,
    /// The public half of the request's signing key; empty if it has none.
    signing_key: Vec<u8>,
    /// The vantages that a collector requests.
    vantages: Vec<VantageName>,
}

impl RequestFile {
    fn read(path: &Path) -> Result<Self> {
        let (request, shown) = (JoinRequest::read(path)?, || path.display().to_string());
        let signing_key =
            hex::decode(request.keys.signing.as_deref().unwrap_or("")).context("the signing key is not hex").with_context(shown)?;
        let vantages = match &request.wants {
            RequestedIdentity::Collector { vantages, .. } => vantages.iter().map(|name| VantageName::parse(name)).collect(),
            RequestedIdentity::Person { .. } | RequestedIdentity::Node { .. } => Ok(Vec::new()),
        };
        Ok(Self { path: path.to_owned(), request, signing_key, vantages: vantages.with_context(shown)? })
    }
}

/// The result of one request.
pub(crate) enum AdmissionResult {
    /// The answer is written.
    Admitted { answer: PathBuf, fingerprint: Fingerprint },
    /// The request needs another person's signature first.
    Pending { whom: &'static str },
}

pub(super) async fn run(arguments: AdmitArguments, connect: impl Fn() -> Result<Connection>) -> Result<CommandOutput> {
    let mut asked = arguments.requests.iter().map(|path| RequestFile::read(path)).collect::<Result<Vec<_>>>()?;
    let row = |it: &RequestFile| [it.request.name.clone(), it.request.summary(), it.request.fingerprint().to_string()];
    anstream::eprint!("{}", table(["NAME", "ASKS TO BE", "FINGERPRINT"], asked.iter().map(row)));
    if !arguments.yes && !confirm("Admit all of them?", "use --yes to admit without a confirmation")? {
        bail!("no request was admitted");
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
            "{} has no certificates yet: give the directory of the root keys as --roots, or have their keeper run `proofline ca sign`",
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
pub(crate) fn write_answer(file: &RequestFile, answer: &Given) -> Result<AdmissionResult> {
    let path = file.path.with_file_name(format!("{}.answer", file.request.name));
    let fingerprint = answer.write(&path)?;
    Ok(AdmissionResult::Admitted { answer: path, fingerprint })
}

/// Builds the part of an answer that all requesters get.
pub(crate) fn answer(file: &RequestFile, origin: &str, policy: &str, endpoints: &[String]) -> Result<Given> {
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
            [asked.request.name.clone(), asked.path.display().to_string(), format!("goes to {whom}: proofline access admit")]
        }
    };
    let mut text = table(["NAME", "FILE", "FINGERPRINT"], asked.iter().zip(outcomes).map(row));
    let has_answers = outcomes.iter().any(|it| matches!(it, AdmissionResult::Admitted { .. }));
    if has_answers {
        text.push_str(
            "\nsend each answer to its requester, and tell the fingerprint by phone or in person: anyone who can replace the file can forge the log\n",
        );
    }
    let requests = asked.iter().zip(outcomes).map(|(file, outcome)| {
        let name = file.request.name.clone();
        match outcome {
            AdmissionResult::Admitted { answer, fingerprint } => {
                Admission::Admitted { name, answer: answer.display().to_string(), fingerprint: fingerprint.to_string() }
            }
            AdmissionResult::Pending { whom } => Admission::Pending { name, request: file.path.display().to_string(), waits_for: whom },
        }
    });
    CommandOutput::new(text, AdmissionReport { requests: requests.collect() })
}

/// Reads the trust policy that all requesters get.
fn policy(path: &Path) -> Result<String> {
    proofline_client::read_text(path).with_context(|| path.display().to_string())
}

/// Returns the node's host and ports.
pub(crate) fn addresses(wants: &RequestedIdentity) -> Option<(String, String)> {
    let RequestedIdentity::Node { host, peer_port, client_port, .. } = wants else { return None };
    // An address of IPv6 needs brackets before a port.
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    Some((format!("{host}:{peer_port}"), format!("{host}:{client_port}")))
}

/// Fails if two requests have the same name.
pub(crate) fn ensure_no_name_twice(files: &[RequestFile]) -> Result<()> {
    for (at, it) in files.iter().enumerate() {
        let is_twice = files.iter().take(at).any(|other| other.request.name == it.request.name);
        ensure!(!is_twice, "two requests have the same name: {}", it.request.name);
    }
    Ok(())
}
