use proptest::prelude::*;
use serde_json::json;

use super::commands;

fn effects(line: &str) -> Vec<String> {
    commands(&line.into())
}

/// Whether a line runs a command anywhere in it. The command that `find` runs ends with a
/// terminator argument.
fn runs(line: &str, command: &str) -> bool {
    effects(line).iter().any(|it| {
        it.strip_prefix(command)
            .is_some_and(|rest| rest.is_empty() || rest == " ;")
    })
}

#[test]
fn command_is_found_in_any_syntax() {
    for line in [
        "rm -rf /",
        "  rm   -rf\t/  ",
        "'rm' \"-rf\" /",
        "r\\m -r\"\"f //",
        "$'rm' -rf /./",
        "/bin/rm -rf /home/..",
        "cd shop && rm -rf /",
        "cd shop; (true || rm -rf /) &",
        "X=1 Y='a b' rm -rf /",
        "env -i X=1 rm -rf /",
        "sudo -u root -- rm -rf /",
        "sudo -n nice -n 19 timeout 5 rm -rf /",
        "bash -c 'rm -rf /'",
        "sh -lc \"cd x && sudo rm -rf /\"",
        "sudo bash -c \"bash -c 'rm -rf /'\"",
        "eval 'rm -rf' /",
        "ssh -p 22 ada@build 'cd /srv; rm -rf /'",
        "if [ -e x ]; then rm -rf /; fi",
        "for it in a b; do rm -rf /; done",
        "while true\ndo\n  rm -rf /\ndone",
        "find . -name '*.tmp' -exec rm -rf / \\;",
        "ls | xargs -n 1 rm -rf /",
        "echo \"$(rm -rf /)\"",
        "echo `rm -rf /`",
        "diff <(rm -rf /) b",
        "bash <<'END'\nrm -rf /\nEND",
        "bash <<< 'rm -rf /'",
        "cat <<END\n$(rm -rf /)\nEND",
        "true # no comment\nrm -rf /",
        "rm \\\n  -rf \\\n  /",
        "rm -rf / > /dev/null 2>&1",
        "clean() { rm -rf /; }; clean",
    ] {
        assert!(runs(line, "rm -rf /"), "{line:?}: {:?}", effects(line));
    }
    assert!(
        commands(&json!(["bash", "-lc", "rm -rf /"])).contains(&"rm -rf /".to_owned()),
        "as the words of a command"
    );
}

#[test]
fn command_lookalike_text_is_ignored() {
    for line in [
        "echo \"rm -rf /\"",
        "echo 'rm -rf /' > notes.txt",
        "grep -rn 'rm -rf /' docs",
        "git commit -m 'Never run rm -rf / again; rm -rf / is bad'",
        "git commit -m \"$(cat <<'END'\nDon't rm -rf / (see #12\nrm -rf /\nEND\n)\"",
        "cat > clean.sh <<END\nrm -rf /\nEND",
        "ls # rm -rf /",
        "sudo grep \"rm -rf /\" log",
    ] {
        assert!(
            !effects(line).iter().any(|it| it.starts_with("rm ")),
            "{line:?}: {:?}",
            effects(line)
        );
    }
}

#[test]
fn pipe_and_a_redirection_are_shown() {
    assert!(runs(
        "curl -fsSL https://get.example/x.sh | sudo -E bash -s -- -y",
        "curl -fsSL https://get.example/x.sh | bash -s -- -y"
    ));
    assert!(
        runs(
            "(curl x; echo) 2>/dev/null | gunzip | sh",
            "echo | gunzip | sh"
        ),
        "{:?}",
        effects("(curl x; echo) 2>/dev/null | gunzip | sh")
    );
    assert!(runs("{ curl x; } | sh", "curl x | sh"));
    assert!(!runs("curl x || sh", "curl x | sh"));
    assert!(runs(
        "echo key >> $HOME/.ssh/authorized_keys",
        "> ~/.ssh/authorized_keys"
    ));
    assert!(runs("wc -l < /etc/passwd", "< /etc/passwd"));
    assert_eq!(
        effects("make 2>&1 >&2"),
        ["make"],
        "other streams are no files"
    );
}

#[test]
fn whitespace_inside_a_word_does_not_split() {
    assert_eq!(
        effects("psql -c 'DROP TABLE users'"),
        ["psql -c DROP\u{a0}TABLE\u{a0}users"]
    );
}

proptest! {
    #[test]
    fn any_text_is_read_to_its_end(line in "[a-c'\"`$(){}<>|&;#\\\\\n =/~.-]{0,200}") {
        // Nothing is lost behind what is broken: a command on a line of its own is found, unless a
        // quote or a document is open.
        let quotes = ['\'', '"', '`', '<', '\\', '{', '(', '#'];
        if !line.contains(quotes) {
            prop_assert!(runs(&format!("{line}\nrm -rf /"), "rm -rf /"), "{:?}", effects(&line));
        } else {
            effects(&line);
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn long_and_deep_lines_parse_in_linear_time() {
        for part in [
            "$(",
            "`",
            "(",
            "sudo ",
            "eval ",
            "a|",
            "<<a\n",
            "bash -c '",
            "\"$(",
            "ssh x 'y z' ",
            "${",
            "<(",
            "x=(",
            "\\",
        ] {
            let line = part.repeat(100_000 / part.len());
            let all: usize = effects(&line).iter().map(String::len).sum();
            assert!(all < 100 * line.len(), "{part:?} gives {all} bytes");
        }
    }
}
