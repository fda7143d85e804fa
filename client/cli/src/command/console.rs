//! `proofline console`: serves the ledger as web pages on loopback, using the user's own profile.
//!
//! A request passes the [`gate`], then [`server`] opens a [`view`] of one of the [`screens`]. The view queries the ledger once and then
//! follows the tenant's entry stream. Browsers get rendered HTML, first as a page and then as updates.

mod export;
mod forecast;
mod frame;
mod gate;
mod html;
mod launch;
mod peer;
mod query;
mod said;
mod screens;
mod server;
mod shell;
mod sign;
mod stopping;
mod trail;
mod view;
mod visit;

use std::{net::Ipv4Addr, path::PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};

use self::{gate::AuthGate, launch::LaunchFile, visit::ConsoleState};
use crate::{
    arguments::{SignerFile, signer},
    connection::Connection,
    identity::ProfileIdentity,
    otlp::content::known_pseudonyms,
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "\
The console listens on 127.0.0.1 until you stop it. If it runs already, the command only opens a new session in the browser. \
It signs only with a key that has a passphrase, and asks for that each time.

Examples:
  proofline console
  proofline console --tenant acme --signer rita=rita.key.pem
  systemctl --user enable --now proofline-console")]
pub(crate) struct ConsoleArguments {
    /// Tenant to show first [default: the first for which you have a role]
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Operator and key file [default: the profile's]
    #[arg(long, value_name = "OPERATOR=KEYFILE", value_parser = signer)]
    signer: Option<SignerFile>,
    /// Key of an import's pseudonyms, to find people by their own ids; repeatable [default: journals/pseudonym.key beside the profile]
    #[arg(long, value_name = "FILE")]
    pseudonym_key: Vec<PathBuf>,
    /// Port, or 0 for any. The links in outlet messages lead to the default
    #[arg(long, default_value_t = proofline_proto::console::PORT)]
    port: u16,
    /// Directory for the file that opens a session; the browser must be able to read it [default: $XDG_RUNTIME_DIR/proofline]
    #[arg(long, env = "PROOFLINE_OPEN_DIR", value_name = "DIR")]
    open_dir: Option<PathBuf>,
    /// Do not start a browser
    #[arg(long)]
    no_browser: bool,
}

pub(super) async fn run(arguments: ConsoleArguments, connect: impl FnOnce() -> Result<Connection>) -> Result<CommandOutput> {
    let (directory, port, connection) = (arguments.open_dir.clone().unwrap_or_else(launch::directory), arguments.port, connect());
    // The desktop menu entry may have no profile, while the running service has one.
    if let Some(file) = LaunchFile::running(&directory, port, connection.as_ref().ok().map(|it| it.profile.path.as_path()))? {
        launch::show(&file, port, !arguments.no_browser);
        return Ok(CommandOutput::printed());
    }
    let console = console(&arguments, connection?)?;
    let taken = || format!("cannot listen on 127.0.0.1:{port}. Do not type your passphrase into a page there; --port takes another port");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.with_context(taken)?;
    let port = listener.local_addr()?.port();
    let launch = LaunchFile::begin(&directory, port, &console.connection.profile.path)?;
    let (file, gate) = (launch.file.clone(), AuthGate::new(launch)?);
    let (mut interrupted, mut terminated) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    launch::show(&file, port, !arguments.no_browser);
    tokio::select! {
        served = server::serve(listener, gate, console) => served?,
        _ = interrupted.recv() => {}
        _ = terminated.recv() => {}
    }
    Ok(CommandOutput::printed())
}

fn console(arguments: &ConsoleArguments, connection: Connection) -> Result<ConsoleState> {
    let own = ProfileIdentity::of(&connection.profile.path).operator.map(|own| SignerFile { operator_id: own.id, file: own.key });
    let mut pseudonyms = Vec::from_iter(known_pseudonyms(&connection.beside_profile("journals/pseudonym.key"))?);
    for file in &arguments.pseudonym_key {
        pseudonyms.push(known_pseudonyms(file)?.with_context(|| format!("{} does not exist", file.display()))?);
    }
    Ok(ConsoleState::new(connection, arguments.tenant.clone(), arguments.signer.clone().or(own), pseudonyms))
}
