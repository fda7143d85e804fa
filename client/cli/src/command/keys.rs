//! `proofline keys`

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use ed25519_dalek::{SigningKey, pkcs8::EncodePrivateKey as _};
use proofline_client::{generate_key, lock_key, write_key, write_pem};
use proofline_joining::new_passphrase;
use serde_json::json;

use crate::{
    asking::read_key,
    output::{Answer, facts},
};

#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Make a new Ed25519 key that only its owner can read
    #[command(after_help = "Example:\n  proofline keys generate gateway.key.pem")]
    Generate {
        /// New key file
        file: PathBuf,
        /// Encrypt the key with a passphrase, which every use then asks for
        #[arg(long)]
        passphrase: bool,
    },
    /// Show the public half of a key
    #[command(after_help = "Example:\n  proofline keys show gateway.key.pem")]
    Show {
        /// Key file
        file: PathBuf,
    },
}

pub(super) fn run(command: KeysCommand) -> Result<Answer> {
    match command {
        KeysCommand::Generate { file, passphrase } => {
            let key = generate_key()?;
            if passphrase {
                let plain = key.to_pkcs8_pem(Default::default())?;
                write_pem(&file, &lock_key(&plain, &new_passphrase(&file.display().to_string())?)?)?;
            } else {
                write_key(&file, &key)?;
            }
            Ok(show(&file, &key))
        }
        KeysCommand::Show { file } => Ok(show(&file, &read_key(&file)?)),
    }
}

fn show(file: &Path, key: &SigningKey) -> Answer {
    let public_key = hex::encode(key.verifying_key().as_bytes());
    let text = facts([("file", file.display().to_string()), ("public key", public_key.clone())]);
    Answer::new("proofline.key/v1", json!({ "file": file.display().to_string(), "public_key": public_key }), text)
}
