//! Key passphrases: read from the terminal, or from the environment for unattended use.

use std::{
    env,
    io::{self, IsTerminal as _},
    path::Path,
};

use anyhow::{Result, ensure};
use ed25519_dalek::SigningKey;
use proofline_client::{KeyFileError, read_key_with};
use zeroize::Zeroizing;

/// For unattended use.
const PASSPHRASE: &str = "PROOFLINE_PASSPHRASE";

/// Reads a passphrase from the environment, or prompts for it.
///
/// # Errors
/// When the variable is not set and there is no terminal.
pub fn passphrase(label: &str) -> Result<Zeroizing<String>> {
    match env::var(PASSPHRASE) {
        Ok(passphrase) => Ok(Zeroizing::new(passphrase)),
        Err(_) => {
            ensure!(
                io::stdin().is_terminal(),
                "{label} is encrypted, and there is no terminal to ask for the passphrase: set \
                 {PASSPHRASE}"
            );
            Ok(Zeroizing::new(rpassword::prompt_password(format!(
                "Passphrase of {label}: "
            ))?))
        }
    }
}

/// Prompts for a new passphrase and its confirmation.
///
/// # Errors
/// When there is no terminal, or the two entries differ.
pub fn new_passphrase(label: &str) -> Result<Zeroizing<String>> {
    let chosen = passphrase(label)?;
    ensure!(!chosen.is_empty(), "the passphrase is empty");
    if env::var_os(PASSPHRASE).is_none() {
        let again = Zeroizing::new(rpassword::prompt_password("Repeat the passphrase: ")?);
        ensure!(again == chosen, "the passphrases differ");
    }
    Ok(chosen)
}

/// Reads a key, and asks for its passphrase if it has one.
///
/// # Errors
/// When the file is not a private key file, or the passphrase is missing or wrong.
pub fn read_key(path: &Path) -> Result<SigningKey> {
    let mut refused = None;
    let read = read_key_with(path, || {
        passphrase(&path.display().to_string()).map_err(|error| {
            refused = Some(error);
            KeyFileError::Locked {
                path: path.to_owned(),
            }
        })
    });
    match refused {
        Some(error) => Err(error),
        None => Ok(read?),
    }
}
