//! The console: serves the ledger as web pages, on loopback with the user's own profile, or as a
//! service that people sign in to.
//!
//! A request passes `auth`, then `server` opens a `view` of one of the `screens`. The view reads
//! from [`proofline_views`] once, and then follows the tenant's entry stream. Browsers get rendered
//! HTML, first as a page and then as updates.
//!
//! A new page is a file in `screens/` that implements `view::Screen`, a route in `screens.rs`, and
//! an entry of the menu in `layout.rs`.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod auth;
mod call_table;
mod chart;
mod config;
mod confirm;
mod containment_state;
mod content;
mod context;
mod export;
mod filter;
mod forecast;
mod health;
mod html;
mod icon;
mod indexed;
mod launch;
mod layout;
mod loadable;
mod options;
mod params;
mod peer;
mod people;
mod reader;
mod screens;
mod server;
mod session;
mod shell;
mod sign;
mod targets;
mod tls;
mod trace;
mod view;

use std::{net::Ipv4Addr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use tokio::net::TcpListener;

use self::{
    auth::{AuthGate, Entrance, LaunchGate, SignInGate},
    context::ConsoleState,
    launch::LaunchFile,
    options::PasskeySigning,
    peer::PeerAccount,
};
pub use self::{
    config::SharedConfig,
    options::{
        AuditChoices, CommandOutcome, ConsoleOptions, ExportStatus, LaunchOptions, Operations,
        SignerKey,
    },
    people::People,
};

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Opens a new session in a console that already runs on the port, and returns whether there is
/// one. It must use `profile`, if given.
pub fn open_running(launch: &LaunchOptions, profile: Option<&Path>) -> Result<bool> {
    let file = LaunchFile::running(&launch.directory, launch.port, profile)?;
    Ok(file
        .inspect(|file| launch::show(file, launch.port, launch.starts_browser))
        .is_some())
}

/// Serves the console until it fails, or is dropped. The runtime's workers run [`Operations`], and
/// need the stack for that.
pub async fn serve(
    LaunchOptions {
        directory,
        port,
        starts_browser,
        start_page,
    }: LaunchOptions,
    options: ConsoleOptions,
) -> Result<()> {
    anyhow::ensure!(
        params::local(&start_page) == start_page,
        "the start page {start_page:?} is no page of the console, such as /approvals"
    );

    let taken = || {
        format!(
            "cannot listen on 127.0.0.1:{port}. Do not type your passphrase into a page there; \
             --port takes another port"
        )
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .with_context(taken)?;
    let port = listener.local_addr()?.port();

    let launch = LaunchFile::begin(&directory, port, &options.connection.profile.path)?;
    let file = launch.file.clone();
    let entrance = Entrance::Personal(Box::new(LaunchGate::new(
        launch,
        start_page,
        options.connection.clone(),
    )?));
    let gate = Arc::new(AuthGate::new(
        entrance,
        format!("http://127.0.0.1:{port}"),
        None,
    )?);

    let routes = server::routes(Arc::clone(&gate), ConsoleState::new(options, None));
    run(&gate, async {
        launch::show(&file, port, starts_browser);
        Ok(axum::serve(
            listener,
            routes.into_make_service_with_connect_info::<PeerAccount>(),
        )
        .await?)
    })
    .await
}

/// Like [`serve`], over TLS and for everybody who signs in. It never uses a signing key.
pub async fn serve_shared(config: SharedConfig, options: ConsoleOptions) -> Result<()> {
    let certificate = tls::certificate(&config.tls)?;
    let origin = config.origin();

    let entrance = Entrance::Shared(Box::new(
        SignInGate::new(&config, options.connection.clone()).await?,
    ));
    let page = config.signing_page.as_ref();
    let gate = Arc::new(AuthGate::new(
        entrance,
        origin.clone(),
        page.map(|page| page.origin().ascii_serialization()),
    )?);
    let passkeys = page.map(|page| PasskeySigning {
        page_url: page.to_string(),
        console_origin: origin.clone(),
    });

    let listener = TcpListener::bind(config.listen)
        .await
        .with_context(|| format!("cannot listen on {}", config.listen))?;
    let options = ConsoleOptions {
        signer: None,
        ..options
    };
    let routes = server::routes(Arc::clone(&gate), ConsoleState::new(options, passkeys));

    run(&gate, async {
        anstream::eprintln!("the console listens on {} for {origin}", config.listen);
        match tls::serve(listener, certificate, routes).await? {}
    })
    .await
}

async fn run(gate: &AuthGate, serving: impl Future<Output = Result<()>>) -> Result<()> {
    let sweeping = async {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            gate.sessions.sweep();
        }
    };

    tokio::select! {
        served = serving => served,
        () = sweeping => Ok(()),
    }
}
