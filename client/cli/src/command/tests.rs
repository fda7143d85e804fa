use proofline_testing::assert_error;

use super::{
    access::{AccessCommand, role::RoleCommand},
    lineage::LineageArguments,
    log::LogCommand,
    *,
};
use crate::arguments::SignerFile;

fn parse(line: &str) -> Result<Arguments, String> {
    Arguments::from_line(Arguments::command(), line.split_whitespace())
        .map_err(|error| error.to_string())
}

#[test]
fn arguments_are_consistent() {
    program().debug_assert();
}

#[test]
fn empty_period_is_refused() {
    for period in [
        "log calls --from 2026-11-03 --to 2026-11-03",
        "log calls --from today --to yesterday",
        "log calls --from 24h --to 24h",
        "log query --session s --happened-from 2026-11-03 --happened-to 2026-11-03",
        "evidence export --session s --out s.zip --from 2026-11-03 --to 2026-11-02",
        "review unasked --from 2026-11-03 --to 2026-11-03",
    ] {
        assert_error(
            parse(&format!("proofline {period} --tenant a")),
            "must be after",
        );
    }

    for period in [
        "log calls --from yesterday --to today",
        "log query --session s --from 7 --to 7",
    ] {
        parse(&format!("proofline {period} --tenant a")).unwrap();
    }
}

#[test]
fn every_leaf_command_has_an_example() {
    fn check(command: &clap::Command, path: &str) {
        let path = format!("{path} {}", command.get_name());
        if command.has_subcommands() {
            command
                .get_subcommands()
                .filter(|it| it.get_name() != "help")
                .for_each(|below| check(below, &path));
        } else {
            let text = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(text.contains("proofline "), "{path} has no example");
        }
    }
    check(&Arguments::command(), "");
}

#[test]
fn signer_is_an_operator_with_a_file() {
    let arguments = parse(
        "proofline access role grant spiffe://a/b auditor --tenant acme --signer alice=keys/a=1.pem",
    )
    .unwrap();
    let Command::Access(AccessCommand::Role(RoleCommand::Grant(grant))) = arguments.command else {
        panic!("another command")
    };
    assert_eq!(
        grant.signing.signers,
        [SignerFile {
            operator_id: "alice".to_owned(),
            file: "keys/a=1.pem".into()
        }]
    );
    for wrong in ["alice", "=file", "alice="] {
        assert_error(
            parse(&format!(
                "proofline access role grant spiffe://a/b auditor --tenant acme --signer {wrong}"
            )),
            "expected OPERATOR=KEYFILE",
        );
    }
}

#[test]
fn invalid_argument_combinations_fail() {
    for wrong in [
        "proofline evidence prove --out f",
        "proofline evidence prove --index 1 --session s --tenant t --out f",
        "proofline evidence prove --index 1 --position 2 --out f",
        "proofline evidence verify",
        "proofline evidence verify f --consistency-proof p",
        "proofline access collector register c --spiffe-id s --tenant t --signer a=b",
        "proofline access collector register c --key k --public-key 00 --spiffe-id s --tenant t --signer \
         a=b",
        "proofline access collector register c --public-key 00 --spiffe-id s --tenant t --signer a=b",
        "proofline event append - --collector c --key k --lane 64",
        "proofline session blast-radius --tenant t",
    ] {
        assert_error(
            parse(wrong),
            "invalid value|cannot be used with|were not provided",
        );
    }
    parse("proofline evidence prove --session s --tenant t --position 2 --out f").unwrap();
}

/// The lines of a help text that call this program, in words, without what a shell does with them.
fn examples(text: &str) -> Vec<Vec<String>> {
    let whole = text.replace("\\\n", " ");
    let calls = whole
        .lines()
        .map(str::trim)
        .filter(|line| line.starts_with("proofline "));
    let typed = |line: &str| {
        [" > ", " <<", " #"]
            .iter()
            .fold(line, |line, ends| line.split(ends).next().unwrap())
            .to_owned()
    };
    calls.map(|line| words(&typed(line))).collect()
}

fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for it in line.chars() {
        match quote {
            Some(end) if it == end => quote = None,
            Some(_) => word.push(it),
            None if it == '\'' || it == '"' => quote = Some(it),
            None if it == ' ' => {
                words.extend(Some(std::mem::take(&mut word)).filter(|word| !word.is_empty()))
            }
            None => word.push(it),
        }
    }
    words.extend(Some(word).filter(|word| !word.is_empty()));
    words
}

#[test]
fn help_examples_have_required_arguments() {
    let examples = all_examples(&Arguments::command());
    assert!(examples.len() > 50, "{} examples are found", examples.len());
    for words in examples {
        // Keys and digests are shortened for people.
        if let Err(error) = Arguments::try_parse_from(&words) {
            assert_eq!(
                error.kind(),
                clap::error::ErrorKind::ValueValidation,
                "{words:?}: {error}"
            );
        }
    }
}

#[test]
fn help_lists_few_commands() {
    let program = program();
    let listed = program
        .get_subcommands()
        .filter(|it| !it.is_hide_set())
        .count();
    assert!(listed <= 21, "{listed} commands");
    assert_eq!(
        listed,
        Arguments::command().get_subcommands().count(),
        "a command is hidden"
    );
}

#[test]
fn log_query_is_lineage_of_depth_zero() {
    let options =
        "--agent a --resource r --tenant t --from 3 --to 9 --reason p --verdict deny --format csv";
    let Command::Log(LogCommand::Query(query)) = parse(&format!("proofline log query {options}"))
        .unwrap()
        .command
    else {
        panic!()
    };
    let Command::Lineage(lineage) = parse(&format!("proofline lineage --depth 0 {options}"))
        .unwrap()
        .command
    else {
        panic!()
    };
    assert_eq!(
        format!("{:?}", LineageArguments::from(*query)),
        format!("{lineage:?}")
    );
}

fn all_examples(command: &clap::Command) -> Vec<Vec<String>> {
    let own = examples(
        &command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default(),
    );
    own.into_iter()
        .chain(command.get_subcommands().flat_map(all_examples))
        .collect()
}
