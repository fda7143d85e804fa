//! Terminal prompts.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use anyhow::{Result, ensure};
pub(crate) use proofline_joining::read_key;

/// Returns whether somebody would see a question, and could answer it.
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal()
        && io::stderr().is_terminal()
        && !crate::output::streams::is_captured()
}

/// Prompts for a confirmation. A question that cannot be asked counts as "no".
///
/// # Errors
/// Standard input is not a terminal. `instead` names the flag that skips the prompt.
pub(crate) fn confirm(question: &str, instead: &str) -> Result<bool> {
    ensure!(
        io::stdin().is_terminal() && !crate::output::streams::is_captured(),
        "no terminal to ask on: {instead}"
    );
    err!("{question} [y/N] ");
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
