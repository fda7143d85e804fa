//! `proofline-witness`: a small witness for logs that speak C2SP tlog-witness.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use ed25519_dalek::{SigningKey, pkcs8::DecodePrivateKey as _};
use proofline_text::text_file::{read_lines, read_text};
use proofline_witness::{Witness, serve};
use tokio::net::TcpListener;
use zeroize::Zeroizing;

/// Includes the commit, if the build knows it.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

#[derive(Debug, Parser)]
#[command(
    name = "proofline-witness",
    version = VERSION,
    about = "Cosigns the checkpoints of logs, if they extend what it cosigned before",
    after_help = "Example:\n  proofline access keys generate witness.key.pem\n  proofline-witness --policy cluster.policy --name witness.example/w1 --key witness.key.pem --data witness --listen 127.0.0.1:7900\n\nIt prints its verifier key, for [[witnesses]] in the configuration of nodes, and for the policy of auditors. Keep the data directory:\na witness without it would cosign another history. The witness has no TLS, so it listens only on loopback: put a TLS proxy in front."
)]
struct Arguments {
    /// Policy file (C2SP tlog-policy) with the logs to cosign for
    #[arg(long, value_name = "FILE")]
    policy: PathBuf,
    /// Name of the witness, for its verifier key
    #[arg(long)]
    name: String,
    /// Key file of the witness (Ed25519, PKCS#8 PEM)
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Directory in which the witness remembers what it cosigned
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Address to listen on
    #[arg(long, default_value = "127.0.0.1:7900")]
    listen: SocketAddr,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("proofline-witness: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<()> {
    ensure!(
        arguments.listen.ip().is_loopback(),
        "{} is not a loopback address: the witness has no TLS",
        arguments.listen
    );
    let policy =
        read_lines(&arguments.policy).with_context(|| arguments.policy.display().to_string())?;
    let key = read_key(&arguments.key).with_context(|| arguments.key.display().to_string())?;
    let witness = Witness::open(&policy, &arguments.name, key, &arguments.data)?;
    let listener = TcpListener::bind(arguments.listen)
        .await
        .with_context(|| arguments.listen.to_string())?;
    println!("{}", witness.verifier_key());
    eprintln!("listening on http://{}/", listener.local_addr()?);
    tokio::select! {
        served = serve(Arc::new(witness), listener) => Ok(served?),
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

fn read_key(path: &Path) -> Result<SigningKey> {
    let mode = fs::metadata(path)?.permissions().mode() & 0o7777;
    ensure!(
        mode & 0o007 == 0,
        "other users can read the key: its mode is {mode:o}, and must be 600"
    );

    let pem = Zeroizing::new(read_text(path)?);
    SigningKey::from_pkcs8_pem(pem.trim())
        .context("not an Ed25519 key file (PKCS#8 PEM) without a passphrase")
}
