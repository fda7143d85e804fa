//! Terminal prompts.

use std::{
    io::{self, BufRead as _, IsTerminal as _, Write as _},
    path::Path,
};

use anyhow::{Result, ensure};
use ed25519_dalek::SigningKey;
use proofline_client::{KeyFileError, read_key_with};
use proofline_joining::passphrase;

/// Prompts for a confirmation.
///
/// # Errors
/// Standard input is not a terminal. `instead` names the flag that skips the prompt.
pub(crate) fn confirm(question: &str, instead: &str) -> Result<bool> {
    ensure!(io::stdin().is_terminal(), "no terminal to ask on: {instead}");
    anstream::eprint!("{question} [y/N] ");
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Reads a key, and asks for its passphrase if it has one.
pub(crate) fn read_key(path: &Path) -> Result<SigningKey> {
    let mut refused = None;
    let read = read_key_with(path, || {
        passphrase(&path.display().to_string()).map_err(|error| {
            refused = Some(error);
            KeyFileError::Locked { path: path.to_owned() }
        })
    });
    match refused {
        Some(error) => Err(error),
        None => Ok(read?),
    }
}
