//! `proofline access admit`: issues certificates and registrations for people, collectors and
//! nodes.

mod certifier;
mod commands;
mod new_log;
mod new_node;
mod node_list;
mod own_profile;
mod preflight;
mod recovery;
mod restore;
mod whole_cluster;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{ArgGroup, Args};
use proofline_joining::{
    Fingerprint, JoinRequest, JoinResponse, Member, NodePlacement, RequestedIdentity, RootStore,
    passphrase,
};
use proofline_proto::v1;
use proofline_views::{
    Connection,
    report::admin::{Admission, AdmissionReport},
};
use prost::Message as _;

use self::certifier::Certifier;
use crate::{
    arguments::{SignerFile, VantageName, signer},
    output::{CommandOutput, table},
    prompt::confirm,
};

const ADMIT_HELP: &str = "\
Shows each request, and asks you to confirm. Then it signs: certificates with the keys in --roots, and registrations with the key of a \
registrar, from the profile or --signer. If a registration takes two registrars, send the request file on: the second one runs the same \
command. Once everything is signed, the command writes the answer next to the request. Tell its fingerprint by phone or in person.

With --nodes it also makes the keys of all nodes of a new or restored cluster, and writes a directory for each. The file has one table \
for each node:

  [[node]]
  name = \"node-1\"
  host = \"node-1.example\"

Examples:
  proofline access admit *.request --nodes nodes.toml --roots ./roots --new-log ledger.example/agents
  proofline access admit --nodes nodes.toml --roots ./roots --restores backup --policy ledger.policy --signer alice=alice.signing-key.pem
  proofline access admit gateway.request ann.request --roots ./roots
  proofline access admit node-4.request --roots ./roots --in-place-of 3
  proofline access admit *.request --roots ./roots --new-log ledger.example/agents
  proofline access admit *.request --roots ./roots --recovers plan";

#[derive(Debug, Args)]
#[command(
    after_help = ADMIT_HELP,
    group(ArgGroup::new("begins").args(["new_log", "restores"])),
    group(ArgGroup::new("orders").args(["nodes", "recovers"]))
)]
pub(crate) struct AdmitArguments {
    /// Request files
    #[arg(required_unless_present = "orders", value_name = "REQUEST")]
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
    /// Lost node that the new one replaces: it is retired and removed before the new one is added
    #[arg(long, value_name = "NODE_ID")]
    pub(crate) in_place_of: Option<u64>,
    /// Id of the new node [default: the next unused one]
    #[arg(long, value_name = "NODE_ID")]
    pub(crate) node_id: Option<u64>,
    /// Found a new log with this name, these nodes and these people
    #[arg(long, value_name = "ORIGIN", conflicts_with = "in_place_of")]
    pub(crate) new_log: Option<String>,
    /// All nodes are lost: restore this backup for --nodes, or admit one new node that will restore
    /// it; needs no cluster
    #[arg(long, value_name = "BACKUP", conflicts_with_all = ["in_place_of", "new_log"])]
    pub(crate) restores: Option<PathBuf>,
    /// A majority is lost: add the new nodes to this plan of `proofline-node recover plan`, make a
    /// new root for calls between nodes, and sign the order; needs no cluster
    #[arg(long, value_name = "PLAN", requires = "roots", conflicts_with_all = ["in_place_of", "node_id", "new_log", "restores"])]
    pub(crate) recovers: Option<PathBuf>,
    /// Admit without a confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// The requesters have lost their TLS keys, and keep their names and roles: make sure who they
    /// are
    #[arg(long, requires = "roots", conflicts_with_all = ["begins", "orders"])]
    rekey: bool,
    /// File that lists all nodes, for --new-log or --restores. With --new-log, it also creates the
    /// root keys if --roots does not exist
    #[arg(
        long,
        value_name = "FILE",
        requires = "begins",
        conflicts_with = "node_id"
    )]
    nodes: Option<PathBuf>,
    /// New directory for the directories of --nodes
    #[arg(long, value_name = "DIR", default_value = "nodes", requires = "nodes")]
    out: PathBuf,
    /// In a recovery: write a new profile for the first --signer, with this trust policy of the
    /// lost ledger
    #[arg(long, value_name = "FILE", requires_all = ["orders", "signers"], conflicts_with = "new_log")]
    policy: Option<PathBuf>,
    /// For that profile: use a certificate of your own CA, as `proofline access join --tls` does
    #[arg(long, value_name = "DIR", requires = "policy")]
    tls: Option<PathBuf>,
    /// Directory of your own profile, if this command writes it [default: ~/.config/proofline]
    #[arg(long, value_name = "DIR", env = "PROOFLINE_DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    replay: restore::ReplayArguments,
}

impl AdmitArguments {
    fn own_directory(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(crate::identity::directory)
    }

    fn open_roots(&self) -> Result<RootStore> {
        let roots = self
            .roots
            .as_ref()
            .context("give the directory of the root keys as --roots")?;
        RootStore::open(roots, || Ok(passphrase("the roots")?.to_string()))
    }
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
        let request = JoinRequest::read(path)?;
        let shown = || path.display().to_string();

        let signing_key = hex::decode(request.keys.signing.as_deref().unwrap_or(""))
            .context("the signing key is not hex")
            .with_context(shown)?;
        let vantages = match &request.wants {
            RequestedIdentity::Collector { vantages, .. } => vantages
                .iter()
                .map(|name| VantageName::parse(name))
                .collect(),
            RequestedIdentity::Person { .. } | RequestedIdentity::Node { .. } => Ok(Vec::new()),
        };

        Ok(Self {
            path: path.to_owned(),
            request,
            signing_key,
            vantages: vantages.with_context(shown)?,
        })
    }
}

/// The result of one request.
pub(crate) enum AdmissionResult {
    /// The answer is written.
    Admitted {
        answer: PathBuf,
        fingerprint: Fingerprint,
    },
    /// The request needs another person's signature first.
    Pending { whom: &'static str },
}

pub(super) async fn run(
    arguments: AdmitArguments,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    if let Some(plan) = &arguments.recovers {
        return recovery::admit(plan, &arguments, connect);
    }
    if let Some((nodes, backup)) = arguments.nodes.as_ref().zip(arguments.restores.as_ref()) {
        return whole_cluster::restore(nodes, backup, &arguments, connect);
    }

    let mut files = arguments
        .requests
        .iter()
        .map(|path| RequestFile::read(path))
        .collect::<Result<Vec<_>>>()?;
    if let Some((nodes, origin)) = arguments.nodes.as_ref().zip(arguments.new_log.as_ref()) {
        return whole_cluster::found(nodes, origin, files, &arguments);
    }
    ensure_no_name_twice(&files)?;
    confirm_requests(&files, "Admit all of them?", arguments.yes)?;

    let mut roots = Certifier::roots_for(&files, &arguments)?;
    let has_ledger = arguments.new_log.is_none() && arguments.restores.is_none();
    if has_ledger && let Some(roots) = &mut roots {
        roots
            .follow_recoveries(|| Ok(connect()?.client.clone()))
            .await?;
    }

    let certifier = Certifier::sign(roots, &mut files, &arguments)?;
    let outcomes = match (&arguments.new_log, &arguments.restores) {
        (Some(origin), _) => write_answers(&files, &new_log::found(&files, origin)?, &certifier)?,
        (None, Some(backup)) => write_answers(
            &files,
            &[restore::LostLedger::read(backup)?.admit(&files, arguments.node_id)?],
            &certifier,
        )?,
        (None, None) => commands::admit(&mut files, &certifier, &arguments, &connect()?).await?,
    };
    Ok(report(&files, &outcomes))
}

fn confirm_requests(files: &[RequestFile], question: &str, yes: bool) -> Result<()> {
    let row = |file: &RequestFile| {
        [
            file.request.name.clone(),
            file.request.summary(),
            file.request.fingerprint().to_string(),
        ]
    };
    err!(
        "{}",
        table(["NAME", "ASKS TO BE", "FINGERPRINT"], files.iter().map(row))
    );

    if !yes && !confirm(question, "use --yes to admit without a confirmation")? {
        bail!("no request was admitted");
    }
    Ok(())
}

fn write_answers(
    files: &[RequestFile],
    answers: &[JoinResponse],
    certifier: &Certifier,
) -> Result<Vec<AdmissionResult>> {
    certifier.record(files)?;
    files
        .iter()
        .zip(answers)
        .map(|(file, answer)| write_answer(file, answer))
        .collect()
}

/// Writes the answer beside the request.
pub(crate) fn write_answer(file: &RequestFile, answer: &JoinResponse) -> Result<AdmissionResult> {
    let path = file
        .path
        .with_file_name(format!("{}.answer", file.request.name));
    let fingerprint = answer.write(&path)?;
    Ok(AdmissionResult::Admitted {
        answer: path,
        fingerprint,
    })
}

/// Builds the part of an answer that all requesters get.
pub(crate) fn answer(
    file: &RequestFile,
    origin: &str,
    policy: &str,
    endpoints: &[String],
) -> Result<JoinResponse> {
    let certificates = file
        .request
        .certificates
        .clone()
        .context("the request has no certificates")?;
    let JoinRequest { name, wants, .. } = &file.request;
    Ok(JoinResponse::new(
        name.clone(),
        wants.clone(),
        origin.to_owned(),
        policy.to_owned(),
        endpoints.to_vec(),
        certificates,
    ))
}

/// Places a node in a ledger that exists already.
fn placement(node_id: u64, genesis: &v1::Genesis, members: Vec<Member>) -> NodePlacement {
    let log_public_key = hex::encode(&genesis.log_public_key);
    let genesis = hex::encode(genesis.encode_to_vec());
    NodePlacement {
        node_id,
        founds: false,
        genesis,
        log_public_key,
        members,
    }
}

fn report(files: &[RequestFile], outcomes: &[AdmissionResult]) -> CommandOutput {
    let row = |(file, outcome): (&RequestFile, &AdmissionResult)| match outcome {
        AdmissionResult::Admitted {
            answer,
            fingerprint,
        } => [
            file.request.name.clone(),
            answer.display().to_string(),
            fingerprint.to_string(),
        ],
        AdmissionResult::Pending { whom } => [
            file.request.name.clone(),
            file.path.display().to_string(),
            format!("goes to {whom}"),
        ],
    };
    let mut text = table(
        ["NAME", "FILE", "FINGERPRINT"],
        files.iter().zip(outcomes).map(row),
    );

    let has_answers = outcomes
        .iter()
        .any(|outcome| matches!(outcome, AdmissionResult::Admitted { .. }));
    if has_answers {
        text.push_str(
            "\nsend each answer to its requester, and tell the fingerprint by phone or in person: \
             anyone who can replace the file can forge the log\n",
        );
    }

    for (file, outcome) in files.iter().zip(outcomes) {
        if let AdmissionResult::Pending { .. } = outcome {
            text.push_str(&format!(
                "\nnext: proofline access admit {}\n",
                proofline_text::shell::quote(&file.path.to_string_lossy())
            ));
        }
    }

    let requests = files.iter().zip(outcomes).map(|(file, outcome)| {
        let name = file.request.name.clone();
        match outcome {
            AdmissionResult::Admitted {
                answer,
                fingerprint,
            } => Admission::Admitted {
                name,
                answer: answer.display().to_string(),
                fingerprint: fingerprint.to_string(),
            },
            AdmissionResult::Pending { whom } => Admission::Pending {
                name,
                request: file.path.display().to_string(),
                waits_for: whom,
            },
        }
    });
    let report = AdmissionReport {
        requests: requests.collect(),
    };
    CommandOutput::new(text, report)
}

/// Returns the node's host and ports.
pub(crate) fn addresses(wants: &RequestedIdentity) -> Option<(String, String)> {
    let RequestedIdentity::Node {
        host,
        peer_port,
        client_port,
        ..
    } = wants
    else {
        return None;
    };
    // An address of IPv6 needs brackets before a port.

    let host = if host.contains(':') {
        format!("[{host}]")
    } else {
        host.clone()
    };
    Some((
        format!("{host}:{peer_port}"),
        format!("{host}:{client_port}"),
    ))
}

/// Fails if two requests have the same name.
fn ensure_no_name_twice(files: &[RequestFile]) -> Result<()> {
    for (position, file) in files.iter().enumerate() {
        let is_twice = files
            .iter()
            .take(position)
            .any(|other| other.request.name == file.request.name);
        ensure!(
            !is_twice,
            "two requests have the same name: {}",
            file.request.name
        );
    }
    Ok(())
}
