//! The top-level help: everyday questions first, then the commands in groups.

use clap::{Subcommand as _, builder::Styles};

use super::Command;

/// Everyday questions, and the command for each.
const QUESTIONS: [(&str, &str); 6] = [
    (
        "What was done for a person?",
        "proofline log calls --person SUBJECT",
    ),
    (
        "What touched this record?",
        "proofline log query --resource URI",
    ),
    (
        "What was denied, and why?",
        "proofline log calls --verdict deny",
    ),
    ("What did this session do?", "proofline session show ID"),
    ("Who ran this command?", "proofline search TEXT"),
    ("Is it stopped?", "proofline contain list"),
];
/// Every command once. `cluster/deploy/package/manual.sh` finds the commands below headings that
/// begin with "Commands".
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Commands to look things up",
        &["console", "session", "log", "search", "lineage", "review"],
    ),
    (
        "Commands to control agents",
        &["contain", "incident", "approval", "rules", "agent"],
    ),
    (
        "Commands to send events",
        &["connect", "doctor", "event", "payload"],
    ),
    ("Commands to prove and verify", &["audit", "evidence"]),
    (
        "Commands to administer",
        &["access", "ca", "cluster", "completions"],
    ),
];
const WIDTH: usize = 100;
/// Start of the second column: after the longest command name, and the longest question.
const ABOUT_AT: usize = 15;
const ANSWER_AT: usize = 32;

/// Returns the help template for clap.
pub(super) fn template() -> String {
    let commands = Command::augment_subcommands(clap::Command::new("proofline"));
    let styles = Styles::default();
    let header = styles.get_header();
    let literal = styles.get_literal();

    let mut text = "{before-help}{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    text.push_str(&format!(
        "{header}Everyday questions{header:#} (of the tenant in PROOFLINE_TENANT, or --tenant):\n"
    ));
    for (question, answer) in QUESTIONS {
        text.push_str(&format!(
            "  {question:<width$}{literal}{answer}{literal:#}\n",
            width = ANSWER_AT - 2
        ));
    }

    for (group, names) in GROUPS {
        text.push_str(&format!("\n{header}{group}:{header:#}\n"));
        for name in names {
            let about = commands
                .find_subcommand(name)
                .and_then(clap::Command::get_about)
                .map(ToString::to_string);
            let about = in_column(&about.unwrap_or_default(), ABOUT_AT);
            text.push_str(&format!(
                "  {literal}{name:<width$}{literal:#}{about}\n",
                width = ABOUT_AT - 2
            ));
        }
    }

    text.push_str("\n`proofline COMMAND --help` lists the options of a command.\n\n");
    text.push_str(&format!(
        "{header}Options:{header:#}\n{{options}}{{after-help}}"
    ));
    text
}

/// Wraps text so that all its lines begin in the same column.
fn in_column(text: &str, begin: usize) -> String {
    let mut wrapped = String::new();
    let mut column = begin;
    for word in text.split(' ') {
        if column > begin && column + 1 + word.len() > WIDTH {
            wrapped.push_str(&format!("\n{:begin$}", ""));
            column = begin;
        } else if column > begin {
            wrapped.push(' ');
            column += 1;
        }
        wrapped.push_str(word);
        column += word.len();
    }
    wrapped
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory as _, Parser as _};

    use super::*;
    use crate::command::Arguments;

    #[test]
    fn every_command_is_in_one_group() {
        let commands = Command::augment_subcommands(clap::Command::new("proofline"));
        let mut there: Vec<_> = commands
            .get_subcommands()
            .map(clap::Command::get_name)
            .collect();
        let mut grouped: Vec<_> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        there.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, there);
    }

    #[test]
    fn suggested_commands_parse() {
        for (question, answer) in QUESTIONS {
            let typed = answer.split(' ').chain(["--tenant", "acme"]);
            assert!(
                Arguments::try_parse_from(typed).is_ok() && !answer.contains("--depth"),
                "{question} {answer}"
            );
        }
    }

    #[test]
    fn help_lists_questions_first_and_lines_fit() {
        let help = Arguments::command()
            .term_width(WIDTH)
            .render_help()
            .to_string();
        let place = |text: &str| {
            help.find(text)
                .unwrap_or_else(|| panic!("{text} is not in\n{help}"))
        };
        assert!(place("What was done for a person?") < place("Commands to look things up:"));
        assert!(place("Commands to administer:") < place("--profile <FILE>"));
        assert!(place("--profile <FILE>") < place("Exit codes:"));
        let lists = &help[..place("Options:")];
        assert!(
            lists.lines().all(|line| line.chars().count() <= WIDTH),
            "{lists}"
        );
    }

    #[test]
    fn long_text_stays_in_its_column() {
        let text = ["word"; 30].join(" ");
        let lines = in_column(&text, ABOUT_AT);
        assert_eq!(lines.split_whitespace().count(), 30);
        assert!(
            lines
                .lines()
                .skip(1)
                .all(|line| line.starts_with(&format!("{:ABOUT_AT$}word", ""))),
            "{lines}"
        );
    }
}
