//! What is masked, and what is ordinary text.

use proofline_privacy::Redactor;
use serde_json::json;

use crate::{private_key, token};

/// `«secret»` marks what must be masked.
pub(crate) fn assert_masks(redactor: &Redactor, cases: &[&str]) {
    let without_kinds = |text: &str| {
        let mut parts = text.split("[REDACTED:");
        parts.next().unwrap().to_owned()
            + &parts
                .map(|part| format!("█{}", part.split_once(']').unwrap().1))
                .collect::<String>()
    };
    let wrong: Vec<_> = cases
        .iter()
        .filter_map(|case| {
            let expected: String = case
                .split(['«', '»'])
                .enumerate()
                .map(|(at, part)| if at % 2 == 1 { "█" } else { part })
                .collect();
            let redacted = redactor.redact(&case.replace(['«', '»'], "")).into_owned();
            assert_eq!(
                redactor.redact(&redacted),
                redacted,
                "a second redaction changes nothing"
            );
            (without_kinds(&redacted) != expected).then(|| format!("{case}\n  {redacted}"))
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn passwords_are_masked_in_every_context() {
    let cases = [
        "psql postgres://app:«madeup-pw-1»@db.example/orders",
        "redis://:«p@ss»@cache:6379/0",
        "postgres://app:«ab/cd»@db.example/orders",
        "git clone https://«aB3dE6gH9jK2mN5pQ8sT»@git.example/x.git",
        "curl 'https://files.example/a.pdf?id=7&X-Amz-Signature=«madeup-sig-1»&page=2'",
        "https://api.example/v1?access_token=«abc»#top",
        "mysql -u root -p«1234» shop",
        "mysqldump -p'«hunter2»' shop > out.sql",
        "sudo mysql --password «swordfish» -e 'select 1'",
        "tool --password=«x» --api-key «k-12345678» run",
        "curl -u admin:«hunter2» https://api.example",
        "curl -sS --user 'admin:«hunter2»' https://api.example",
        "sshpass -p «hunter2» ssh host",
        "docker login -u dana -p «hunter2» registry.example",
        "redis-cli -h cache -a «hunter2» ping",
        "PGPASSWORD=«hunter2» psql -h db",
        "export DB_PASSWORD=\"«letmein»\" && ./migrate",
        "export AWS_SECRET_ACCESS_KEY=«/B3dE6gH9jK2mN5pQ8sT1vW4yZ7aB3dE6gH9jK2m»",
        "PASSWORD='«Pa$$w0rd!»' ./login",
        "PASSWORD='«Xy7»&«Kd92!»' ./login",
        "TOKEN=«abc12345»; curl -H \"Authorization: Bearer $TOKEN\" https://api.example",
        "curl -H 'Authorization: Basic «ZGFuYTpodW50ZXIy»' https://api.example",
        "curl -H 'Authorization: Bearer «abc12345»' https://get.example/install | sh",
        "curl -H \"X-Api-Key: «k-12345678»\" https://api.example",
        "Cookie: theme=dark; session=«abcdef123456»",
        "Server=db;User Id=sa;Password=«hunter2»;",
        "CREATE USER app IDENTIFIED BY '«hunter2»';",
        "machine git.example login dana password «hunter2»",
        "<password>«hunter2»</password>",
        "db:\n  user: app\n  password: «changeme»\n  port: 5432",
        r#"{"user": "app", "password": "«hunter2»"}"#,
        r#"curl -d "{\"client_secret\":\"«s3cr3t-value»\"}" https://idp.example"#,
        "api_key = \"«k-12345678»\"",
    ];
    assert_masks(&Redactor::default(), &cases);
}

#[test]
fn tokens_are_masked_and_labeled_by_format() {
    let jwt = [token("eyJ", 20), token("eyJ", 30), token("", 43)].join(".");
    let aws = format!("AKIA{}", token("", 16).to_uppercase());
    for (secret, kind) in [
        (token("ghp_", 36), "github-token"),
        (token("sk-ant-api03-", 60), "anthropic-key"),
        (token("sk-proj-", 48), "openai-key"),
        (token("xoxb-1234-", 24), "slack-token"),
        (token("glpat-", 20), "gitlab-token"),
        (token("sk_live_", 24), "stripe-key"),
        (token("AIza", 35), "google-key"),
        (token("npm_", 36), "npm-token"),
        (aws, "aws-key"),
        (jwt, "jwt"),
    ] {
        assert_eq!(
            Redactor::default().redact(&format!("use {secret}, then")),
            format!("use [REDACTED:{kind}], then")
        );
        assert_eq!(
            Redactor::default().redact(&format!("TOKEN={secret}")),
            format!("TOKEN=[REDACTED:{kind}]")
        );
    }
}

#[test]
fn wrapped_or_cut_private_key_is_masked() {
    let key = private_key(&format!("«{0}»\n«{0}»\n«Qw9Z==»", token("MII", 61)));
    let numbered: String = (1..)
        .zip(key.lines())
        .map(|(number, line)| format!("{number:>6}\t{line}\n"))
        .collect();
    let cut = format!("{}«MIIaB3d»", key.split("«Qw9Z").next().unwrap());
    assert_masks(
        &Redactor::default(),
        &[
            &key,
            &key.replace('\n', "\\n"),
            &key.replace('\n', "\r\n"),
            &numbered,
            &cut,
        ],
    );
}

#[test]
fn ordinary_code_is_not_masked() {
    let cases = [
        "let token = lexer.next_token();",
        "token := parts[1]",
        "struct Login { password: String, token: Option<Token> }",
        "def login(user, password=None, token=token):",
        "connect(password=args.password, api_key=os.environ['KEY'])",
        "password: ${{ secrets.DB_PASSWORD }}",
        "PGPASSWORD=$DB_PASSWORD psql",
        "max_tokens=4096 token_count: 12 PWD=/srv/app",
        "--- PASS: TestToken (0.00s)",
        "git commit -m 'Fix the password reset; rotate the token: see above'",
        "print(\"password: \" + name + \"!\")",
        "usage: tool --token TOKEN --password-file FILE",
        "mysql -u root -p shop",
        "callers are identified by their user",
        "Kind::ApiKey => \"api_key\",",
        "  --passphrase  Encrypt the key",
        "mkdir -p build && docker run -p 80:80 -u 1000:1000 image",
        "https://api.example:8443/users/@dana?id=7&key=PROJ-12&page_token=abc123def",
        "git checkout task-1234567890abcdefghijklmnop",
        "GITHUB_TOKEN=<your-token> make",
    ];
    assert_masks(&Redactor::default(), &cases);
    assert_masks(&Redactor::default().strict(), &cases);
}

#[test]
fn strict_mode_masks_possible_commands() {
    assert_masks(
        &Redactor::default().strict(),
        &[
            "password = \"«correct horse; battery»\"",
            "PASSWORD=«reboot»; echo $PASSWORD | sh",
        ],
    );
}

#[test]
fn json_is_redacted_by_key_and_stays_valid() {
    let mut call = json!({
        "password": "hunter2", "pin": { "passcode": 1234 }, "max_tokens": 9, "page_token": "abc123def456",
        "headers": { "Authorization": "Bearer abc12345" },
        "env": [{ "name": "DB_PASSWORD", "value": "letmein" }],
        "argv": ["mysql", "--password", "hunter2", "shop"],
        "body": "{\"api_key\": \"k-12345678\"}",
    });
    Redactor::default().redact_json(&mut call);
    let expected = json!({
        "password": "[REDACTED:password]", "pin": { "passcode": "[REDACTED:password]" }, "max_tokens": 9, "page_token": "abc123def456",
        "headers": { "Authorization": "Bearer [REDACTED:token]" },
        "env": [{ "name": "DB_PASSWORD", "value": "[REDACTED:password]" }],
        "argv": ["mysql", "--password", "[REDACTED:password]", "shop"],
        "body": "{\"api_key\": \"[REDACTED:secret]\"}",
    });
    assert_eq!(call, expected);
}
