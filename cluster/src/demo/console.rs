//! The console in which a demo ends, and what to do from there.

use std::{
    env, fs,
    net::Ipv4Addr,
    os::unix::process::CommandExt as _,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{lock_key, write_pem};
use proofline_cluster::{Binaries, Plan, Port, TENANT};
use proofline_util::console::PORT;

use crate::{
    admin::{self, quoted},
    lifecycle, sample,
};

/// The console signs only with a key that has a passphrase.
const PASSPHRASE: &str = "only a demo";
const LOCKED_KEY: &str = "keys/rita.locked.key.pem";
/// Written last, so it also says that the demo has run to its end.
const PEOPLE: &str = "people.csv";
/// The console prints this once it listens.
const LISTENING: &str = "open this file in a browser: ";
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether a directory holds the cluster of a finished demo.
pub(super) fn is_prepared(root: &Path) -> bool {
    root.join(PEOPLE).is_file()
}

/// Writes a responder's key and the names of the sample's people.
pub(super) fn prepare(plan: &Plan) -> Result<()> {
    write_pem(
        &plan.root.join(LOCKED_KEY),
        &lock_key(&fs::read_to_string(plan.operator_key("rita"))?, PASSPHRASE)?,
    )?;

    let rows: String = sample::people()
        .map(|person| format!("{},{}\n", person.subject, person.name))
        .collect();
    Ok(fs::write(
        plan.root.join(PEOPLE),
        format!("subject,name\n{rows}"),
    )?)
}

/// Starts a console that outlives this process, in place of the cluster's earlier one. It opens the
/// browser.
pub(super) async fn open(plan: &Plan) -> Result<()> {
    lifecycle::stop_console(plan)?;

    // Reserved until the console listens, so that another demo takes another port.
    let default_port = Port::at((Ipv4Addr::LOCALHOST, PORT).into());
    let port = if default_port.is_some() { PORT } else { 0 };

    let log = plan.root.join("console.log");
    let mut command = admin::command_line(plan)?;
    command.args([
        "console",
        "--tenant",
        TENANT,
        "--start-page",
        "/?range=30d",
        "--port",
        &port.to_string(),
    ]);
    command.arg(format!(
        "--signer=rita={}",
        plan.root.join(LOCKED_KEY).display()
    ));
    command
        .arg("--people")
        .arg(plan.root.join(PEOPLE))
        .arg("--index-dir")
        .arg(plan.root.join("index"));
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(fs::File::create(&log)?)
        .process_group(0);

    let mut console = command.spawn().context("cannot start the console")?;
    lifecycle::record_console(plan, console.id())?;
    let deadline = Instant::now() + READY_TIMEOUT;

    loop {
        let output = fs::read_to_string(&log)?;
        ensure!(console.try_wait()?.is_none(), "the console ended: {output}");

        // The path ends with its line: whatever follows is output of the browser.
        if let Some((start, rest)) = output.split_once(LISTENING)
            && let Some((file, _)) = rest.split_once('\n')
        {
            print_line!("   {}", start.lines().next().unwrap_or_default());
            print_line!(
                "   If no browser opens, or to open another session, open this file in one: {file}"
            );
            return Ok(());
        }

        ensure!(
            Instant::now() < deadline,
            "the console does not listen: {}",
            log.display()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(super) fn print_next_steps(plan: &Plan) -> Result<()> {
    let programs = Binaries::beside_current()?.path("");
    let first_in_path = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .find(|directory| directory.join("proofline").is_file());
    let is_installed = first_in_path
        .is_some_and(|directory| directory.canonicalize().ok() == programs.canonicalize().ok());

    print_line!("   You sign as the responder rita, with the passphrase: {PASSPHRASE}");
    print_line!(
        "   Answer a pending approval, and take incident 4711 through its remaining stages."
    );
    print_line!("\nThe ledger keeps running. To use it from this shell:");
    if !is_installed {
        print_line!(
            "  export PATH={}:\"$PATH\"",
            quoted(programs.components().as_path())
        );
    }

    print_line!("  {}", admin::exports(plan));
    print_line!("  proofline log calls --verdict deny");
    print_line!(
        "A responder's commands need --signer rita={}",
        quoted(&plan.operator_key("rita"))
    );
    print_line!(
        "\nTo connect your own agent (or codex, gemini-cli; `--undo` disconnects it):\n  \
         proofline connect claude-code"
    );
    print_line!(
        "\nTo stop it (`--remove` also deletes it; otherwise the next demo opens it again):"
    );
    print_line!("  proofline-cluster down --dir {}", quoted(&plan.root));
    Ok(())
}
