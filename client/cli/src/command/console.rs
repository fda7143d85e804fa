//! `proofline console`: starts [`proofline_console`], and lends it the commands that export and
//! submit.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures::future::BoxFuture;
use proofline_client::TenantKeys;
use proofline_console::{
    AuditChoices, CommandOutcome, ConsoleOptions, ExportStatus, LaunchOptions, Operations, People,
    SharedConfig, SignerKey,
};
use proofline_proto::v1;
use proofline_verifier::Integrity;
use proofline_views::Connection;
use tokio::signal::unix::{SignalKind, signal};

use super::{
    audit,
    evidence::{export, options::ExportOptions, prove, verify::timestamp_roots},
    signing,
};
use crate::{
    arguments::{SignerFile, signer},
    exit::{self, Exit},
    identity::{self, ProfileIdentity},
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "\
The console listens on 127.0.0.1 until you stop it. If it runs already, the command only opens a new session in the browser. \
It signs only with a key that has a passphrase, and asks for that each time.

With --shared it is a service for a team instead: people sign in with OpenID Connect, and sign with passkeys.

Examples:
  proofline console
  proofline console --tenant acme --signer rita=rita.key.pem
  systemctl --user enable --now proofline-console
  proofline console --shared /etc/proofline-console/console.toml")]
pub(crate) struct ConsoleArguments {
    /// Serve a team over TLS, with this configuration file; the profile needs the role console, and
    /// no other
    #[arg(long, value_name = "FILE", conflicts_with_all = ["signer", "port", "start_page"])]
    shared: Option<PathBuf>,
    /// Tenant to show first [default: the first for which you have a role]
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Operator and key file [default: the profile's]
    #[arg(long, value_name = "OPERATOR=KEYFILE", value_parser = signer)]
    signer: Option<SignerFile>,
    /// A further pseudonym key, besides the tenant's and journals/pseudonym.key beside the profile;
    /// repeatable
    #[arg(long, value_name = "FILE")]
    pseudonym_key: Vec<PathBuf>,
    /// CSV file of display names, with the columns `subject` (or `id` or `email`), `name` and
    /// optionally `issuer`
    #[arg(long, env = "PROOFLINE_PEOPLE", value_name = "FILE")]
    people: Option<PathBuf>,
    /// Directory for the index behind lists, charts and search; deleting it loses nothing [default:
    /// in $XDG_CACHE_HOME/proofline]
    #[arg(long, env = "PROOFLINE_INDEX_DIR", value_name = "DIR")]
    index_dir: Option<PathBuf>,
    /// Root certificates of the timestamp authorities that you trust, in PEM, for audit reports
    #[arg(long, value_name = "FILE")]
    timestamp_roots: Option<PathBuf>,
    /// Port, or 0 for any. The links in outlet messages lead to the default
    #[arg(long, default_value_t = proofline_util::console::PORT)]
    port: u16,
    /// Directory for the file that opens a session; the browser must be able to read it [default:
    /// $XDG_RUNTIME_DIR/proofline]
    #[arg(long, env = "PROOFLINE_OPEN_DIR", value_name = "DIR")]
    open_dir: Option<PathBuf>,
    /// Page on which this console's sessions begin, such as '/?range=30d' or /approvals
    #[arg(long, value_name = "PATH", default_value = "/")]
    start_page: String,
    /// Do not start a browser
    #[arg(long)]
    no_browser: bool,
}

/// Serves until SIGINT or SIGTERM.
pub(super) async fn run(
    arguments: ConsoleArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;

    tokio::select! {
        served = serve(arguments, connect) => served?,
        _ = interrupted.recv() => (),
        _ = terminated.recv() => (),
    }
    Ok(CommandOutput::printed())
}

pub(super) async fn serve(
    arguments: ConsoleArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<()> {
    if let Some(config) = arguments
        .shared
        .as_deref()
        .map(SharedConfig::load)
        .transpose()?
    {
        // Each person begins with a tenant of their own.
        let arguments = ConsoleArguments {
            tenant: None,
            people: arguments.people.or_else(|| config.people.clone()),
            ..arguments
        };
        return proofline_console::serve_shared(config, options(arguments, connect()?)?).await;
    }

    let default_directory = || {
        env::var_os("XDG_RUNTIME_DIR").map_or_else(identity::directory, |runtime| {
            Path::new(&runtime).join("proofline")
        })
    };
    let directory = arguments.open_dir.clone().unwrap_or_else(default_directory);
    let start_page = arguments.start_page.clone();
    let launch = LaunchOptions {
        directory,
        port: arguments.port,
        starts_browser: !arguments.no_browser,
        start_page,
    };

    let connection = connect();
    // The desktop menu entry may have no profile, while the running service has one.
    let profile = connection
        .as_ref()
        .ok()
        .map(|connection| connection.profile.path.as_path());
    if !proofline_console::open_running(&launch, profile)? {
        proofline_console::serve(launch, options(arguments, connection?)?).await?;
    }
    Ok(())
}

fn options(arguments: ConsoleArguments, mut connection: Connection) -> Result<ConsoleOptions> {
    let given = arguments
        .signer
        .map(|SignerFile { operator_id, file }| SignerKey { operator_id, file });
    let own = ProfileIdentity::from_profile(&connection.profile.path)?
        .operator
        .map(|own| SignerKey {
            operator_id: own.id,
            file: own.key,
        });
    let practice = Some(SignerKey {
        operator_id: "rita".to_owned(),
        file: connection.beside_profile("../keys/rita.key.pem"),
    });
    let own = own.or(practice.filter(|it| connection.is_development() && it.file.exists()));

    for file in &arguments.pseudonym_key {
        ensure!(
            !TenantKeys::read_file(file)?.is_empty(),
            "{} does not exist",
            file.display()
        );
        connection.tenant_keys = connection.tenant_keys.with_older_file(file);
    }

    // A file that cannot be read is reported now, and not at the first download.
    timestamp_roots(arguments.timestamp_roots.as_deref())?;
    let operations = Box::new(CommandOperations {
        timestamp_roots: arguments.timestamp_roots,
    });
    Ok(ConsoleOptions {
        index_directory: arguments
            .index_dir
            .map_or_else(|| default_index_directory(&connection.profile.path), Ok)?,
        people: arguments
            .people
            .as_deref()
            .map(People::read)
            .transpose()?
            .inspect(|people| {
                people
                    .warning()
                    .iter()
                    .for_each(|it| errln!("warning: {it}"))
            })
            .unwrap_or_default(),
        connection,
        tenant: arguments.tenant,
        signer: given.or(own),
        default_profile: identity::profile(),
        operations,
    })
}

/// Each profile has its own, because its roles decide what the index holds.
fn default_index_directory(profile: &Path) -> Result<PathBuf> {
    let home = || env::var_os("HOME").map(|home| Path::new(&home).join(".cache"));
    let Some(cache) = env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute())
        .or_else(home)
    else {
        return Ok(profile.with_extension("index"));
    };

    let digest = blake3::hash(std::path::absolute(profile)?.as_os_str().as_encoded_bytes());
    Ok(cache
        .join("proofline")
        .join(format!("index-{:.16}", digest.to_hex().as_str())))
}

struct CommandOperations {
    timestamp_roots: Option<PathBuf>,
}

impl Operations for CommandOperations {
    fn export_evidence(
        &self,
        connection: Connection,
        query: v1::WalkQuery,
        purpose: String,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>> {
        Box::pin(async move {
            let options = ExportOptions {
                purpose,
                out,
                empty_is_fine: true,
                ..ExportOptions::default()
            };
            let exported = export::export(query, None, options, &connection).await?;
            Ok(file_status(&exported))
        })
    }

    fn export_audit(
        &self,
        connection: Connection,
        AuditChoices {
            period,
            frameworks,
            sample,
            purpose,
            is_report,
            has_calls,
        }: AuditChoices,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>> {
        Box::pin(async move {
            let (out, report) = if is_report {
                (out.with_extension("zip"), Some(out))
            } else {
                (out, None)
            };
            let options = ExportOptions {
                purpose,
                out,
                report,
                timestamp_roots: self.timestamp_roots.clone(),
                ..ExportOptions::default()
            };
            let mut scope = audit::scope(period, &frameworks, sample)?;
            if has_calls {
                audit::add_calls(&mut scope);
            }
            let exported = audit::export(scope, &options, &connection).await?;
            Ok(file_status(&exported))
        })
    }

    fn export_proof(
        &self,
        connection: Connection,
        index: u64,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>> {
        Box::pin(async move {
            Ok(export_status(
                prove::entry(index, &out, &connection).await?.exit,
            ))
        })
    }

    fn submit(
        &self,
        connection: Connection,
        command: v1::SignedCommand,
    ) -> BoxFuture<'_, Result<CommandOutcome>> {
        Box::pin(async move {
            let submission = signing::send(command, &connection).await?;
            let index = submission
                .committed()
                .context("the command was not submitted")?
                .index
                .0;
            Ok(CommandOutcome {
                index,
                is_verified: submission.exit == Exit::Done,
                message: submission.text,
            })
        })
    }

    fn hint<'a>(&self, error: &'a anyhow::Error) -> Option<&'a str> {
        exit::hint(error)
    }
}

fn file_status((output, integrity): &(CommandOutput, Integrity)) -> ExportStatus {
    let is_incomplete = output.exit == Exit::Undecided
        && output.failure.is_none()
        && *integrity == Integrity::Verified;
    if is_incomplete {
        ExportStatus::Incomplete
    } else {
        export_status(output.exit)
    }
}

fn export_status(exit: Exit) -> ExportStatus {
    match exit {
        Exit::Done => ExportStatus::Verified,
        Exit::ProvenWrong => ExportStatus::ProvenWrong,
        _ => ExportStatus::NotVerified,
    }
}
