//! Key passphrases: read from the terminal, or from the environment for unattended use.

use std::{
    env,
    io::{self, IsTerminal as _},
};

use anyhow::{Result, ensure};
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
                "{label} is encrypted, and there is no terminal to ask for the passphrase: set {PASSPHRASE}"
            );
            Ok(Zeroizing::new(rpassword::prompt_password(format!("Passphrase of {label}: "))?))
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
