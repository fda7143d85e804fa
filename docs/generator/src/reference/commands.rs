//! Commands, exit codes and environment variables, from the `--help` of the built programs.

use std::{collections::BTreeMap, path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use proofline_cluster::Binaries;
use regex::Regex;

use crate::markdown;

const PROGRAMS: [&str; 7] = [
    "proofline",
    "proofline-node",
    "proofline-relay",
    "proofline-guard",
    "proofline-verify",
    "proofline-cluster",
    "proofline-witness",
];
/// The heading of the options that every subcommand of `proofline` repeats.
const GLOBAL_OPTIONS: &str = "Connection and output:";
/// Wide enough that no example is wrapped, so that it can be copied.
const COLUMNS: &str = "1000";

/// The help of each command, in the order of the help itself.
#[derive(Debug)]
pub(super) struct HelpPages(Vec<(Vec<String>, String)>);

impl HelpPages {
    pub(super) fn collect() -> Result<Self> {
        let (binaries, mut pages) = (Binaries::beside_current()?, Self(Vec::new()));
        for program in PROGRAMS {
            pages.add(&binaries.path(program), vec![program.to_owned()])?;
        }
        Ok(pages)
    }

    fn add(&mut self, program: &Path, words: Vec<String>) -> Result<()> {
        // The help shows the values of variables, so none may be set.
        let output = Command::new(program)
            .args(words.iter().skip(1))
            .arg("--help")
            .env_clear()
            .env("COLUMNS", COLUMNS)
            .output();
        let output = output
            .with_context(|| format!("cannot run {}: run `make build`", program.display()))?;
        ensure!(
            output.status.success(),
            "`{} --help` failed: {}",
            words.join(" "),
            String::from_utf8_lossy(&output.stderr)
        );
        let help = String::from_utf8(output.stdout)?;
        let children = subcommands(&help);
        self.0.push((words.clone(), help));
        children
            .into_iter()
            .try_for_each(|child| self.add(program, [words.clone(), vec![child]].concat()))
    }

    pub(super) fn render(&self, program: &str) -> Result<String> {
        let section = |(words, help): &(Vec<String>, String)| {
            let paragraphs: Vec<_> = help
                .trim_end()
                .split("\n\n")
                .filter(|paragraph| !paragraph.starts_with(GLOBAL_OPTIONS))
                .collect();
            let lines: Vec<_> = paragraphs
                .join("\n\n")
                .lines()
                .map(|line| line.trim_end().to_owned())
                .collect();
            format!(
                "{} `{}`\n\n```text\n{}\n```\n\n",
                "#".repeat(words.len().clamp(2, 3)),
                words.join(" "),
                lines.join("\n")
            )
        };
        let text: String = self
            .0
            .iter()
            .filter(|(words, _)| words.first().is_some_and(|first| first == program))
            .map(section)
            .collect();
        ensure!(!text.is_empty(), "unknown program");
        Ok(text)
    }

    pub(super) fn exit_codes(&self, program: &str) -> Result<String> {
        let (_, help) = self
            .0
            .iter()
            .find(|(words, _)| *words == [program])
            .context("unknown program")?;
        let codes = help
            .split("\n\n")
            .find_map(|paragraph| paragraph.strip_prefix("Exit codes:"))
            .context("the help has no exit codes")?;
        Ok(format!(
            "```text\n{}\n```",
            codes.trim_start_matches('\n').trim_end()
        ))
    }

    /// Lists each variable with its flag, in each program. Of several descriptions, the shortest is
    /// the most general.
    pub(super) fn variables(&self) -> Result<String> {
        let flag = Regex::new(
            r"(?m)^ +(?:-\w, )?(--[\w-]+|\[[A-Z]+\])(?: <[^>]+>)?\s+([^\n]*?)\s*\[env: (\w+)=\]",
        )?;
        let mut rows = BTreeMap::new();
        for (words, help) in &self.0 {
            for (_, [flag, meaning, name]) in flag.captures_iter(help).map(|found| found.extract())
            {
                let program = words.first().map_or("", String::as_str);
                let row = [
                    format!("`{name}`"),
                    format!("`{program}`"),
                    format!("`{flag}`"),
                    meaning.to_owned(),
                ];
                rows.entry((name, program))
                    .or_insert_with(Vec::new)
                    .push(row);
            }
        }
        Ok(markdown::table(
            ["variable", "program", "flag", "meaning"],
            rows.into_values()
                .filter_map(|uses| uses.into_iter().min_by_key(|[.., meaning]| meaning.len())),
        ))
    }
}

/// Returns the names below each heading that begins with "Commands".
fn subcommands(help: &str) -> Vec<String> {
    let lines = help
        .split("\n\n")
        .filter(|paragraph| paragraph.starts_with("Commands"))
        .flat_map(str::lines);
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names
        .filter(|name| !["", "help"].contains(name))
        .map(str::to_owned)
        .collect()
}
