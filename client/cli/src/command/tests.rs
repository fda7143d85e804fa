use clap::Args as _;
use proofline_testing::assert_error;

use super::{
    access::{AccessCommand, role::RoleCommand},
    lineage::LineageArguments,
    log::LogCommand,
    session::SessionCommand,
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
        "proofline role grant spiffe://a/b auditor --tenant acme --signer alice=keys/a=1.pem",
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
                "proofline role grant spiffe://a/b auditor --tenant acme --signer {wrong}"
            )),
            "expected OPERATOR=KEYFILE",
        );
    }
}

#[test]
fn blast_radius_takes_session_in_both_forms() {
    for typed in [
        "proofline blast-radius run-42 --tenant t",
        "proofline blast-radius --session run-42 --tenant t",
    ] {
        let Command::Session(SessionCommand::BlastRadius(arguments)) =
            parse(typed).unwrap().command
        else {
            panic!("another command")
        };
        assert_eq!(arguments.keys().session, ["run-42"], "{typed}");
    }
}

#[test]
fn invalid_argument_combinations_fail() {
    for wrong in [
        "proofline prove --out f",
        "proofline prove --index 1 --session s --tenant t --out f",
        "proofline prove --index 1 --position 2 --out f",
        "proofline verify",
        "proofline verify f --consistency-proof p",
        "proofline collector register c --spiffe-id s --tenant t --signer a=b",
        "proofline collector register c --key k --public-key 00 --spiffe-id s --tenant t --signer \
         a=b",
        "proofline collector register c --public-key 00 --spiffe-id s --tenant t --signer a=b",
        "proofline append - --collector c --key k --lane 64",
        "proofline blast-radius --tenant t",
        "proofline blast-radius s --session s --tenant t",
    ] {
        assert_error(
            parse(wrong),
            "invalid value|cannot be used with|were not provided",
        );
    }
    parse("proofline prove --session s --tenant t --position 2 --out f").unwrap();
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
        // Without the old names. Keys and digests are shortened for people.
        if let Err(error) = Arguments::try_parse_from(&words) {
            assert_eq!(
                error.kind(),
                clap::error::ErrorKind::ValueValidation,
                "{words:?}: {error}"
            );
        }
    }
}

/// Every top-level command of release 0.2, with its subcommands.
const RELEASED: &str = "join person collector node log-server answer; admit; keys generate lock show; collector \
     register revoke list head; agent register revoke state list; operator register revoke list; \
     role grant revoke list; contain suspend revoke credential agent instance server halt; \
     containment list watch effect release; outlet key register list deliveries resume verify \
     remove; rules check test simulate activate show schema; decision export check; approval list \
     show grant deny withdraw; unresolved; incident open advance scope list; hold place release \
     list; payload commit put get erase erasure; retention set show; purpose declare list; server \
     register list; tool list pin accept; node register retire policy; membership add remove; log \
     list prepare end sign confirm; upgrade; command show sign submit; genesis create show; \
     append; propose; outcome; import otlp ocsf; console; session list show seal; entry; lineage; \
     blast-radius; review action authority access coverage unasked collector; evidence export \
     controls; prove; verify; checkpoint; status; tail; archive; backup; archive-check; replay; \
     completions";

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
        "an old name is listed"
    );
}

#[test]
fn old_names_are_listed_only_in_old_groups() {
    let help = |line| parse(line).unwrap_err();
    assert!(!help("proofline log --help").contains("prepare"));
    assert!(!help("proofline payload --help").contains("\n  erasure"));
    assert!(help("proofline membership --help").contains("\n  remove"));
}

#[test]
fn released_command_names_have_help() {
    assert_eq!(RELEASED.split(';').count(), 48);
    for group in RELEASED.split(';') {
        let mut names = group.split_whitespace();
        let first = names.next().unwrap();
        for path in names
            .map(|name| format!("{first} {name}"))
            .chain([first.to_owned()])
        {
            let help = parse(&format!("proofline {path} --help")).unwrap_err();
            assert!(
                help.contains(&format!("Usage: proofline {path} ")),
                "{path}: {help}"
            );
        }
    }
}

#[test]
fn old_names_parse_like_current_ones() {
    let meaning = |words: &[String]| {
        Arguments::from_line(Arguments::command(), words)
            .map(|parsed| format!("{parsed:?}"))
            .map_err(|error| error.kind())
    };
    let examples = all_examples(&Arguments::command());
    for (old, current) in legacy::RENAMED {
        let prefix = words(&format!("proofline {current}"));
        let mut parsed = 0;
        for example in examples
            .iter()
            .filter(|example| example.starts_with(&prefix))
        {
            // Examples shorten keys and digests.
            let whole = |word: &String| {
                if word.contains("...") {
                    "1".repeat(64)
                } else {
                    word.clone()
                }
            };
            let rest: Vec<_> = example[prefix.len()..].iter().map(whole).collect();
            let expected = meaning(&[&prefix[..], &rest].concat());

            // A time such as `24h` is another one at each parse.
            if expected != meaning(&[&prefix[..], &rest].concat()) {
                continue;
            }
            assert_eq!(
                meaning(&[words(&format!("proofline {old}")), rest].concat()),
                expected,
                "{old}"
            );
            parsed += usize::from(expected.is_ok());
        }
        assert!(parsed > 0, "no example of `{current}` parses");
    }
}

#[test]
fn global_options_work_around_old_names() {
    assert!(
        GlobalOptions::augment_args(clap::Command::new(""))
            .get_arguments()
            .all(|it| it.get_action().takes_values() || it.get_id() == "details")
    );
    let expected = format!(
        "{:?}",
        parse("proofline cluster trust-policy --out policy --node node --profile policy -o json")
            .unwrap()
    );
    for line in [
        "proofline --node node --profile policy -o json node policy --out policy",
        "proofline --node=node node --profile policy -ojson policy --out policy",
        "proofline -o=json node --node node policy --out policy --profile=policy",
    ] {
        assert_eq!(format!("{:?}", parse(line).unwrap()), expected, "{line}");
    }
}

#[test]
fn log_query_is_lineage_of_depth_zero() {
    let options =
        "--agent a --resource r --tenant t --from 3 --to 9 --purpose p --verdict deny --format csv";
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
