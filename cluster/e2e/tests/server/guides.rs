//! Runs the `sh` blocks of each guide as typed, in one shell, on the cluster that the last section
//! of docs/start/tour.md starts. The README starts its own. Each guide runs a second time with a
//! relay and profiles that were admitted as in production.
//!
//! A command must succeed. An HTML comment before a block adds an expectation:
//! - `<!-- prints: TEXT -->`: the block's output contains the text.
//! - `<!-- exits: N -->`: the block's last command exits with that code.
//!
//! A `text` block on the line after an `sh` block is its output, which must be printed in that
//! order. `...` stands for any text, and a number for any number.

mod acceptance;

use std::{
    collections::BTreeSet,
    env, fs,
    path::Path,
    process::{Command, Stdio},
};

use proofline_cluster::Binaries;
use proofline_kit::in_checkout;

pub(crate) const PRACTICE_HEADING: &str = "\n## A cluster for the guides\n";
const BLOCK_END: &str = "=== end of block ===";
const TIMEOUT_S: &str = "300";
/// What a guide takes from the practice cluster, and its counterpart in `admitted.sh`.
const ADMITTED_NAMES: [(&str, &str); 5] = [
    ("--collector dev", "--collector app"),
    ("--collector relay ", "--collector relay-1 "),
    ("proofline.local/admin", "proofline.local/person/dave"),
    ("ledger/clients/admin.toml", "dave/profile.toml"),
    (
        "\nproofline connect claude-code --yes",
        "\nconnect_as_new_caller",
    ),
];

#[derive(Default)]
struct ShellBlock {
    commands: String,
    prints: Vec<String>,
    exits: Option<u8>,
    shown_output: String,
}

fn read(page: &str) -> String {
    fs::read_to_string(in_checkout(page)).unwrap()
}

fn blocks(text: &str) -> Vec<ShellBlock> {
    let mut blocks = Vec::new();
    let mut block = ShellBlock::default();
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let comment = |name| line.strip_prefix(name)?.strip_suffix(" -->");
        block
            .prints
            .extend(comment("<!-- prints: ").map(str::to_owned));
        block.exits = comment("<!-- exits: ")
            .map(|code| code.parse().unwrap())
            .or(block.exits);
        assert_ne!(line, "```bash", "mark a block as `sh`, so that it is run");
        if line == "```sh" {
            block.commands = until_fence(&mut lines);
            if lines.next_if_eq(&"```text").is_some() {
                block.shown_output = until_fence(&mut lines);
            }
            blocks.push(std::mem::take(&mut block));
        }
    }
    blocks
}

fn until_fence<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    let inside: Vec<_> = lines.take_while(|line| *line != "```").collect();
    inside.join("\n")
}

/// Entry numbers differ between runs, because the ledger also writes entries on a timer.
fn mask_numbers(text: &str) -> String {
    let mut masked: Vec<char> = text
        .chars()
        .map(|c| if c.is_ascii_digit() { '0' } else { c })
        .collect();
    masked.dedup_by(|next, previous| *next == '0' && *previous == '0');
    masked.into_iter().collect()
}

pub(crate) fn output_matches(shown: &str, printed: &str) -> bool {
    let printed = mask_numbers(printed);
    mask_numbers(shown)
        .split("...")
        .try_fold(printed.as_str(), |rest, part| {
            Some(rest.split_once(part.trim())?.1)
        })
        .is_some()
}

#[test]
fn shown_output_must_be_printed_in_order() {
    let shown = "entry 9 ...\nDENY";
    assert!(output_matches(shown, "entry 12 of 14\nDENY\n"));
    assert!(!output_matches(shown, "entry 12 of 14\nALLOW\n"));
    assert!(!output_matches(shown, "DENY\nentry 12 of 14\n"));
}

#[derive(PartialEq)]
enum Setup {
    Practice,
    Admitted,
}

fn run_guide(name: &str, setup: &Setup) {
    run_guide_after("", name, setup);
}

/// `preparation` has the commands that the guide leaves to its reader.
fn run_guide_after(preparation: &str, name: &str, setup: &Setup) {
    let page = format!("docs/guides/{}.md", name.replace('_', "-"));
    let tutorial = read("docs/start/tour.md");
    let mut all = blocks(tutorial.split_once(PRACTICE_HEADING).unwrap().1);
    let mut text = read(&page);
    if *setup == Setup::Admitted {
        text = ADMITTED_NAMES
            .iter()
            .fold(text, |text, (from, to)| text.replace(from, to));
    }
    let own = blocks(&text);
    assert!(
        own.iter().any(|block| !block.prints.is_empty()),
        "{page} expects no output of any command"
    );
    let stop = all.pop().unwrap().commands;
    all.extend((*setup == Setup::Admitted).then(|| ShellBlock {
        commands: include_str!("admitted.sh").to_owned(),
        ..Default::default()
    }));
    all.push(ShellBlock {
        commands: preparation.to_owned(),
        ..Default::default()
    });
    all.extend(own);
    run_blocks(&page, &all, &stop);
}

#[test]
fn readme() {
    let all = blocks(&read("README.md"));
    assert_eq!(all.len(), 4);
    assert!(all.iter().all(|block| !block.shown_output.is_empty()));
    run_blocks(
        "README.md",
        &all,
        "proofline-cluster down --dir ledger --remove",
    );
}

/// `stop` runs at the end, also after a failure.
fn run_blocks(page: &str, all: &[ShellBlock], stop: &str) {
    let mut script =
        format!("set -eo pipefail\nexec 2>&1\nstop() {{\n{stop}\n}}\ntrap stop EXIT\n");
    for ShellBlock {
        commands, exits, ..
    } in all
    {
        script += &match exits {
            Some(code) => format!(
                "set +e\n{commands}\ncode=$?\nset -e\ntest $code = {code}\necho '{BLOCK_END}'\n"
            ),
            None => format!("{commands}\necho '{BLOCK_END}'\n"),
        };
    }
    let (home, program) = (
        tempfile::tempdir().unwrap(),
        Binaries::beside_current().unwrap().path("proofline"),
    );
    let path = env::join_paths([
        program.parent().unwrap(),
        Path::new("/usr/bin"),
        Path::new("/bin"),
    ])
    .unwrap();
    let mut shell = Command::new("timeout");
    shell
        .args([TIMEOUT_S, "bash", "-c", &script])
        .current_dir(home.path())
        .stdin(Stdio::null())
        .env_clear();
    let output = shell
        .env("PATH", path)
        .env("HOME", home.path())
        .env("TMPDIR", home.path())
        .env("CHECKOUT", in_checkout(""))
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let mut rest = printed.as_ref();
    for ShellBlock {
        commands,
        prints,
        shown_output,
        ..
    } in all
    {
        let Some((own, later)) = rest.split_once(BLOCK_END) else {
            panic!("{page}: this block failed:\n{commands}\n{rest}")
        };
        for text in prints {
            assert!(
                own.contains(text),
                "{page}: {text:?} is not in the output of:\n{commands}\n{own}"
            );
        }
        assert!(
            output_matches(shown_output, own),
            "{page} shows:\n{shown_output}\nbut the output is:\n{own}"
        );
        rest = later;
    }
    assert!(
        output.status.success(),
        "{page}: the cluster did not stop:\n{rest}"
    );
}

macro_rules! guides {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            run_guide(stringify!($name), &Setup::Practice);
        })*

        mod admitted {
            $(#[test]
            fn $name() {
                super::run_guide(stringify!($name), &super::Setup::Admitted);
            })*
        }

        #[test]
        fn every_guide_is_run() {
            let pages = fs::read_dir(in_checkout("docs/guides")).unwrap().map(|page| page.unwrap().file_name().into_string().unwrap());
            // A generated page only forwards a link that a release prints.
            let pages = pages.filter(|page| !read(&format!("docs/guides/{page}")).starts_with("<!-- Generated"));
            // The suites `gateways`, `frameworks` and `shell-tokens` run the examples of these.
            let elsewhere = ["connect-a-gateway.md", "guard-a-framework.md", "shell-tokens.md", "state-a-policy.md"];
            let pages = pages.filter(|page| !elsewhere.contains(&page.as_str()));
            assert_eq!(pages.collect::<BTreeSet<_>>(), [$(stringify!($name).replace('_', "-") + ".md"),*].into());
        }
    };
}

guides! {
    approvals audit audit_packs check_target_logs connect_an_agent connect_coding_agents
    connect_mcp_servers find_calls import_traces issue_tokens manage_payloads map_tools respond
    send_notifications stop_hijacks use_the_console write_a_collector write_rules
}
