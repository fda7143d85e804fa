//! `proofline access keys`

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use ed25519_dalek::SigningKey;
use proofline_client::{generate_key, lock_key, write_key, write_pem};
use proofline_joining::new_passphrase;
use proofline_util::durable::{self, IfExists};
use proofline_views::{Connection, report::admin::KeyReport};
use zeroize::Zeroizing;

use super::tenant_keys::{self, TenantKeysArguments};
use crate::{
    output::{CommandOutput, facts},
    prompt::read_key,
};

#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Make a new Ed25519 key that only its owner can read
    #[command(after_help = "Example:\n  proofline access keys generate gateway.key.pem")]
    Generate {
        /// New key file
        file: PathBuf,
        /// Encrypt the key with a passphrase, which every use then asks for
        #[arg(long)]
        passphrase: bool,
    },
    /// Encrypt a key with a new passphrase; the console signs only with such a key
    #[command(after_help = "Example:\n  proofline access keys lock rita.key.pem")]
    Lock {
        /// Key file, which is replaced
        file: PathBuf,
    },
    /// Show the public half of a key
    #[command(after_help = "Example:\n  proofline access keys show gateway.key.pem")]
    Show {
        /// Key file
        file: PathBuf,
    },
    /// Show, create, add to and rotate the pseudonym and digest keys of a tenant
    Tenant(TenantKeysArguments),
}

pub(super) async fn run(
    command: KeysCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        KeysCommand::Generate { file, passphrase } => {
            let key = generate_key()?;
            if passphrase {
                write_pem(&file, &locked(&file, &key)?)?;
            } else {
                write_key(&file, &key)?;
            }
            Ok(show(&file, &key))
        }
        KeysCommand::Lock { file } => {
            // Through a link, the file that it points to is replaced: no plain copy may stay.
            let key = read_key(&file)?;
            let file = file.canonicalize()?;
            let pem = locked(&file, &key)?;

            durable::write_secret_file(&file, pem.as_bytes(), IfExists::Replaced)?;
            Ok(show(&file, &key))
        }
        KeysCommand::Tenant(arguments) => tenant_keys::run(&arguments, &connect()?).await,
        KeysCommand::Show { file } => Ok(show(&file, &read_key(&file)?)),
    }
}

fn locked(file: &Path, key: &SigningKey) -> Result<Zeroizing<String>> {
    Ok(lock_key(
        &proofline_client::key_pem(key),
        &new_passphrase(&file.display().to_string())?,
    )?)
}

fn show(file: &Path, key: &SigningKey) -> CommandOutput {
    let public_key = hex::encode(key.verifying_key().as_bytes());
    let text = facts([
        ("file", file.display().to_string()),
        ("public key", public_key.clone()),
    ]);
    CommandOutput::new(
        text,
        KeyReport {
            file: file.display().to_string(),
            public_key,
        },
    )
}
