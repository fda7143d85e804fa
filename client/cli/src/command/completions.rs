//! `proofline completions`

use anyhow::Result;
use clap::{Args, CommandFactory as _};
use clap_complete::{Shell, generate};
use proofline_views::report::CompletionScript;

use super::Arguments;
use crate::output::CommandOutput;

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline completions bash > /etc/bash_completion.d/proofline")]
pub(crate) struct CompletionsArguments {
    /// Shell
    pub(super) shell: Shell,
}

pub(super) fn run(shell: Shell) -> Result<CommandOutput> {
    let mut script = Vec::new();
    generate(shell, &mut Arguments::command(), "proofline", &mut script);
    let script = String::from_utf8(script)?;
    Ok(CommandOutput::new(
        script.clone(),
        CompletionScript { script },
    ))
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;

    #[test]
    fn shells_complete_nested_subcommands() {
        for shell in Shell::value_variants() {
            let script = run(*shell).unwrap().text;
            for word in ["proofline", "contain", "release", "trust-policy"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }
}
