//! Runs the `sh` blocks of each guide as typed, in one shell, on the cluster that
//! docs/start/practice-cluster.md starts. The README starts its own.
//!
//! A command must succeed. An HTML comment before a block adds an expectation:
//! - `<!-- prints: TEXT -->`: the block's output contains the text.
//! - `<!-- exits: N -->`: the block's last command exits with that code.

use std::{
    collections::BTreeSet,
    env, fs,
    path::Path,
    process::{Command, Stdio},
};

use proofline_cluster::Binaries;
use proofline_kit::in_checkout;

const BLOCK_END: &str = "=== end of block ===";
const TIMEOUT_S: &str = "300";

#[derive(Default)]
struct ShellBlock {
    commands: String,
    prints: Vec<String>,
    exits: Option<u8>,
}

fn blocks(page: &str) -> Vec<ShellBlock> {
    let text = fs::read_to_string(in_checkout(page)).unwrap();
    let (mut blocks, mut block, mut lines) = (Vec::new(), ShellBlock::default(), text.lines());
    while let Some(line) = lines.next() {
        let comment = |name| line.strip_prefix(name)?.strip_suffix(" -->");
        block
            .prints
            .extend(comment("<!-- prints: ").map(str::to_owned));
        block.exits = comment("<!-- exits: ")
            .map(|code| code.parse().unwrap())
            .or(block.exits);
        assert_ne!(
            line, "```bash",
            "{page}: mark a block as `sh`, so that it is run"
        );
        if line == "```sh" {
            block.commands = lines
                .by_ref()
                .take_while(|line| *line != "```")
                .collect::<Vec<_>>()
                .join("\n");
            blocks.push(std::mem::take(&mut block));
        }
    }
    blocks
}

fn run_guide(name: &str) {
    let page = format!("docs/guides/{}.md", name.replace('_', "-"));
    let (mut all, own) = (blocks("docs/start/practice-cluster.md"), blocks(&page));
    assert!(
        own.iter().any(|block| !block.prints.is_empty()),
        "{page} expects no output of any command"
    );
    let stop = all.pop().unwrap().commands;
    all.extend(own);
    run_blocks(&page, &all, &stop);
}

#[test]
fn readme() {
    let all = blocks("README.md");
    assert_eq!(all.len(), 3);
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
        commands, prints, ..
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
            run_guide(stringify!($name));
        })*

        #[test]
        fn every_guide_is_run() {
            let pages = fs::read_dir(in_checkout("docs/guides")).unwrap().map(|page| page.unwrap().file_name().into_string().unwrap());
            assert_eq!(pages.collect::<BTreeSet<_>>(), [$(stringify!($name).replace('_', "-") + ".md"),*].into());
        }
    };
}

guides! {
    approve_with_a_passkey audit audit_packs check_target_logs connect_a_gateway connect_an_agent connect_coding_agents connect_mcp_servers feed_a_siem find_calls
    import_traces issue_tokens manage_payloads map_tools privacy record_content respond send_notifications stop_hijacks
    use_the_console write_a_collector write_rules
}
