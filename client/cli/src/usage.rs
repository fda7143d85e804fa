//! Usage errors, for people and for scripts.

use std::env;

use clap::{
    Arg, ValueEnum as _,
    builder::StyledStr,
    error::{ContextKind, ContextValue},
};
use itertools::Itertools as _;

use crate::{arguments::OutputFormat, command, exit::Exit, output::print_error};

/// Prints clap's help, version or error. A failure to print cannot be reported anywhere.
pub(crate) fn report(mut error: clap::Error) -> Exit {
    if !error.use_stderr() {
        let _ = error.print();
        return Exit::Done;
    }
    let words: Vec<String> = env::args_os()
        .skip(1)
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let tips = tips(&error, &words);
    if !tips.is_empty() {
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(tips.iter().map(StyledStr::from).collect()),
        );
    }
    let _ = error.print();
    if format(&words, env::var("PROOFLINE_OUTPUT").ok()) == Some(OutputFormat::Json) {
        let hint = Some(tips.join("; ")).filter(|hint| !hint.is_empty());
        let _ = print_error(
            Exit::Usage.name(),
            &in_one_line(&error.to_string()),
            hint.as_deref(),
        );
    }
    Exit::Usage
}

/// Names the environment variables that could give the missing arguments.
fn tips(error: &clap::Error, words: &[String]) -> Vec<String> {
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else {
        return Vec::new();
    };
    let program = command::program();
    let command = words.iter().fold(&program, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    });
    let mut tips = Vec::new();
    for name in missing.iter().filter_map(|shown| shown.split(' ').next()) {
        let argument = command
            .get_arguments()
            .find(|argument| is_called(argument, name));
        if let Some(variable) = argument.and_then(Arg::get_env) {
            tips.push(format!(
                "give {name}, or set {}",
                variable.to_string_lossy()
            ));
        }
    }
    tips
}

/// Compares an argument with its name in an error: `--tenant` or `<NAME>`.
fn is_called(argument: &Arg, name: &str) -> bool {
    match argument.get_long() {
        Some(long) => name.strip_prefix("--") == Some(long),
        None => argument.get_value_names().is_some_and(|names| {
            names
                .iter()
                .any(|value_name| name == format!("<{value_name}>"))
        }),
    }
}

/// Finds the output format in a command line that does not parse.
fn format(words: &[String], variable: Option<String>) -> Option<OutputFormat> {
    let mut words = words
        .iter()
        .map(String::as_str)
        .take_while(|word| *word != "--");
    let mut format = variable;
    while let Some(word) = words.next() {
        let given = match word {
            "--output" | "-o" => words.next(),
            _ => word
                .strip_prefix("--output=")
                .or_else(|| Some(word.strip_prefix("-o")?.trim_start_matches('='))),
        };
        format = given.map(str::to_owned).or(format);
    }
    OutputFormat::from_str(&format?, true).ok()
}

/// Returns what is wrong, without the usage below it.
fn in_one_line(text: &str) -> String {
    // Without a subcommand, clap prints the help instead of an error.
    let said = text
        .strip_prefix("error: ")
        .unwrap_or("a subcommand is missing");
    let paragraph = said.split("\n\n").next().unwrap_or(said);
    paragraph.lines().map(str::trim).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    /// The variables may be set where the tests run.
    fn without_environment(command: clap::Command) -> clap::Command {
        command
            .mut_args(|argument| argument.env(None))
            .mut_subcommands(without_environment)
    }

    #[test]
    fn missing_argument_names_its_env_variable() {
        let line = words("proofline payload put kept.jsonl --index 41");
        let error = without_environment(command::program())
            .try_get_matches_from(&line)
            .unwrap_err();
        assert_eq!(
            tips(&error, &line[1..]),
            ["give --collector, or set PROOFLINE_COLLECTOR"]
        );
        let line = words("proofline log show");
        assert!(
            tips(
                &command::program().try_get_matches_from(&line).unwrap_err(),
                &line[1..]
            )
            .is_empty()
        );
    }

    #[test]
    fn error_fits_on_one_line() {
        let error = command::program()
            .try_get_matches_from(words("proofline log show"))
            .unwrap_err()
            .to_string();
        assert_eq!(
            in_one_line(&error),
            "the following required arguments were not provided: <INDEX>"
        );
        let error = command::program()
            .try_get_matches_from(words("proofline access keys"))
            .unwrap_err()
            .to_string();
        assert_eq!(in_one_line(&error), "a subcommand is missing");
    }

    #[test]
    fn output_format_is_found_in_any_spelling() {
        for line in [
            "entry --output json",
            "-o json entry",
            "entry -ojson",
            "entry --output=json x",
            "-o table entry -o=json",
        ] {
            assert_eq!(
                format(&words(line), None),
                Some(OutputFormat::Json),
                "{line}"
            );
        }
        assert_eq!(format(&words("propose -- tool --output json"), None), None);
        assert_eq!(
            format(&words("entry"), Some("json".to_owned())),
            Some(OutputFormat::Json)
        );
        assert_eq!(
            format(&words("entry -o table"), Some("json".to_owned())),
            Some(OutputFormat::Table)
        );
    }
}
