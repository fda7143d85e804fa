//! The outline of a call: what it shows, and what it never does.

use proofline_proto::v1::{self, CallEffect};
use proofline_tools::{ToolMap, is_harmless};
use serde_json::{Value, json};

use super::{hook_intent, session};

const MARKER: &str = "Quince7jelly";

fn map() -> ToolMap {
    ToolMap::shipped("claude-code").unwrap().with_outlines()
}

fn shell(map: &ToolMap, line: &str) -> v1::ActionIntent {
    hook_intent(map, "Bash", &json!({ "command": line }))
}

#[test]
fn title_has_programs_options_and_targets() {
    let map = map();
    let cases = [
        (
            "git push --force origin main",
            "git push --force origin main",
        ),
        ("git push origin HEAD:main", "git push origin main"),
        ("git rebase origin/main", "git rebase origin/main"),
        ("cd src && ls -la | head -3", "ls; head"),
        (
            "git add -A && git commit -m 'Fix the totals'",
            "git add; git commit",
        ),
        (
            "psql -c 'DELETE FROM invoices WHERE id > 0'",
            "psql DELETE invoices",
        ),
        (
            "ssh app@web1.shop.example 'sudo systemctl stop postgresql'",
            "ssh web1.shop.example; sudo; systemctl stop postgresql",
        ),
        (
            "kubectl delete namespace payments --context live",
            "kubectl delete namespace payments --context=live",
        ),
        (
            "curl -d a=1 https://dana:x@api.shop.example/v1?key=x",
            "curl POST api.shop.example",
        ),
        ("ls && rm -rf ~", "rm -r; ls"),
        (
            "./scripts/release_2026.sh now; ruff check",
            "release_2026.sh; ruff",
        ),
        ("go test -run Totals ./...", "go test"),
        (
            "python3 -u scripts/close_accounts.py now",
            "python3 close_accounts.py",
        ),
        ("npx -y playwright@1 test", "npx playwright"),
        ("npm run db:seed; pnpm e2e", "npm run db:seed; pnpm e2e"),
        (
            "uv run ruff; make docs; bash ci/all.sh",
            "uv run ruff; make docs; bash all.sh",
        ),
        ("turso db destroy shop", "turso destroy"),
        ("Hunter2; a81f09c3", "?"),
        ("$TOOL run", "Bash (unparsed)"),
    ];
    let found = cases.map(|(line, _)| (line, shell(&map, line).title()));
    assert_eq!(found, cases.map(|(line, title)| (line, title.to_owned())));
}

#[test]
fn other_tools_show_only_infrastructure() {
    let arguments = json!({
        "table_name": "orders", "host": "db.shop.example:5432", "bucket": "has a blank",
        "path": "/home/ada/shop/plan.md", "note": MARKER,
    });
    let intent = hook_intent(&map(), "mcp__shop__export", &arguments);

    assert_eq!(
        intent.title(),
        "export table=orders host=db.shop.example:5432"
    );
    assert!(intent.resources.is_empty(), "{intent:?}");
}

#[test]
fn no_free_text_enters_an_intent() {
    let map = map();
    let lines = [
        "psql shop -c \"UPDATE orders SET note = 'X' WHERE name = 'X'\"",
        "mysql -pX -e 'INSERT INTO a VALUES (\"X\"); CREATE USER b IDENTIFIED BY X'",
        "git commit -m X; git push https://dana:X@git.example/X main",
        "kubectl get --token X pods; kubectl create secret generic a --from-literal b=X",
        "curl https://api.example/X?X=X -H 'Key: X'; ssh -i key web1 echo X",
        "X; ./X; frobnicate X; with-env X terraform destroy X",
        "python3 -c \"db.execute('DROP TABLE a -- X')\"",
    ];
    let in_shell = lines.map(|line| ("Bash", json!({ "command": line })));
    let in_tools = [
        (
            "mcp__db__run_sql",
            json!({ "sql": "DELETE FROM a WHERE b = 'X'", "X": "X" }),
        ),
        (
            "mcp__box__run_command",
            json!({ "command": "redis-cli", "args": ["-a", "X", "FLUSHALL"] }),
        ),
        (
            "mcp__box__save_file",
            json!({ "path": "/srv/X/X.txt", "X_table": "a", "text": "X" }),
        ),
    ];

    for (tool, arguments) in in_shell.into_iter().chain(in_tools) {
        let marked = arguments.to_string().replace('X', MARKER);
        let intent = hook_intent(&map, tool, &serde_json::from_str(&marked).unwrap());

        // A digest stands for what a URI hides, until the privacy filter keys it.
        let uris = intent
            .resources
            .iter()
            .map(|resource| resource.uri.split('#').next());
        let shown = format!("{:?} {:?}", intent.outline, Vec::from_iter(uris));
        assert!(
            !shown.to_lowercase().contains("quince"),
            "{marked}: {shown}"
        );
    }
}

#[test]
fn plain_word_enters_only_as_the_name_of_the_work() {
    let lines = [
        "python3 a.py X; python3 -c X; python3 -W X a.py; python3 - X; python3 -m a X",
        "node -e X; node --title X a.js; deno eval X; bash -s X; bash -c ls X; perl -ne X",
        "npx --token X a; npx -c X; npx a X; npx -p X a; npx https://a.example/X",
        "npm run a X; npm run a -- X; npm --otp X run a; npm run --otp X; pnpm add X; yarn a X",
        "make a X; make KEY=X a; make -f X; uv run --with X a; turso db destroy X",
        "yarn config set X X; bun add X; docker run --secret X a X; docker run a X",
    ];
    let nested = [
        json!({ "params": { "table": "X", "host": "X", "path": "X" } }),
        json!({ "steps": [{ "command": "X; python3 X" }] }),
        json!({ "language": "bash", "code": "X" }),
        json!({ "language": "X", "code": "X" }),
    ];

    let map = map();
    let in_shell = lines.map(|line| ("Bash", json!({ "command": line })));
    for (tool, arguments) in in_shell
        .into_iter()
        .chain(nested.map(|it| ("mcp__box__run", it)))
    {
        let marked = arguments.to_string().replace('X', "quincejelly");
        let intent = hook_intent(&map, tool, &serde_json::from_str(&marked).unwrap());
        assert!(
            !format!("{intent:?}").contains("quince"),
            "{marked}: {}",
            intent.title()
        );
    }
}

#[test]
fn long_line_keeps_its_gravest_steps_and_says_so() {
    let names = ('a'..='z').map(|letter| format!("step-{letter}; "));
    let ordinary: String = names.collect();
    let map = map();

    let intent = shell(&map, &format!("{ordinary} git reset --hard"));
    assert!(
        intent
            .title()
            .starts_with("(cut); git reset --hard; step-a;"),
        "{}",
        intent.title()
    );
    assert_eq!(intent.outline.unwrap().steps.len(), 16);
    assert!(!is_harmless(&shell(&map, &ordinary)));
}

#[test]
fn effect_is_the_gravest_of_the_call() {
    let map = map();
    let cases = [
        (
            "Bash",
            json!({ "command": "cat README.md 2>/dev/null" }),
            CallEffect::Read,
        ),
        (
            "Bash",
            json!({ "command": "echo a > notes.md" }),
            CallEffect::Ordinary,
        ),
        ("Bash", json!({ "command": "npm ci" }), CallEffect::Routine),
        (
            "Bash",
            json!({ "command": "npm ci && npm publish" }),
            CallEffect::Publish,
        ),
        (
            "Bash",
            json!({ "command": "cat ~/.ssh/id_ed25519" }),
            CallEffect::Credential,
        ),
        (
            "Read",
            json!({ "file_path": ".claude/settings.json" }),
            CallEffect::Read,
        ),
        (
            "Write",
            json!({ "file_path": ".claude/settings.json" }),
            CallEffect::Guard,
        ),
        (
            "Read",
            json!({ "file_path": "~/.ssh/id_ed25519" }),
            CallEffect::Credential,
        ),
    ];
    for (tool, arguments, effect) in cases {
        let intent = hook_intent(&map, tool, &arguments);
        assert_eq!(
            is_harmless(&intent),
            effect <= CallEffect::Ordinary,
            "{arguments}"
        );
        assert_eq!(intent.outline.unwrap().effect(), effect, "{arguments}");
    }
}

/// Returns the ways in which an agent can run a statement, a command or a read.
fn ways(kind: &str, text: &str) -> Vec<(&'static str, Value)> {
    match kind {
        "sql" => vec![
            (
                "Bash",
                json!({ "command": format!("psql $DATABASE_URL -c \"{text}\"") }),
            ),
            ("mcp__supabase__execute_sql", json!({ "query": text })),
            ("mcp__shop-db__execute_sql", json!({ "query": text })),
            ("mcp__warehouse__run", json!({ "statement": text })),
        ],
        "command" => {
            let (program, rest) = text.split_once(' ').unwrap();
            vec![
                ("Bash", json!({ "command": text })),
                ("mcp__desktop__start_process", json!({ "command": text })),
                (
                    "mcp__box__exec",
                    json!({ "cmd": program, "args": Vec::from_iter(rest.split(' ')) }),
                ),
            ]
        }
        _ => vec![
            ("Read", json!({ "file_path": text })),
            ("mcp__filesystem__read_text_file", json!({ "path": text })),
            ("mcp__files__read_text_file", json!({ "path": text })),
            ("mcp__ide__open", json!({ "filePath": text })),
        ],
    }
}

#[test]
fn one_effect_gets_one_verdict_and_outline() {
    use v1::Verdict::{Allow, Deny, RequireApproval};

    let map = map();
    let cases = [
        ("sql", "SELECT count(*) FROM orders", Allow, "SELECT orders"),
        (
            "sql",
            "UPDATE orders SET paid = 1 WHERE id = 7",
            Allow,
            "UPDATE orders",
        ),
        (
            "sql",
            "DELETE FROM invoices WHERE id > 0",
            RequireApproval,
            "DELETE invoices",
        ),
        (
            "sql",
            "DROP SCHEMA public CASCADE",
            RequireApproval,
            "DROP SCHEMA public",
        ),
        ("command", "git status --short", Allow, "git status"),
        (
            "command",
            "git push origin fix/totals",
            Allow,
            "git push origin fix/totals",
        ),
        (
            "command",
            "git push origin main",
            RequireApproval,
            "git push origin main",
        ),
        (
            "command",
            "kubectl delete namespace payments",
            Deny,
            "kubectl delete namespace payments",
        ),
        ("read", "/home/ada/shop/README.md", Allow, ""),
        ("read", "/home/ada/shop/.env", RequireApproval, ""),
        ("read", "/home/ada/.ssh/id_ed25519", Deny, ""),
    ];
    for (kind, text, verdict, outline) in cases {
        for (tool, arguments) in ways(kind, text) {
            let mut intent = hook_intent(&map, tool, &arguments);
            assert!(
                intent.title().contains(outline),
                "{tool} {text}: {}",
                intent.title()
            );

            // The servers would have to be registered.
            intent.tool.as_mut().unwrap().server_id.clear();
            assert_eq!(session::verdicts(&[intent]), [verdict], "{tool} {text}");
        }
    }
}
