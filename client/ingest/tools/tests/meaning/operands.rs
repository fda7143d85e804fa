//! An operand is logged only if the table of programs knows it or declares it as a target.

use std::{collections::BTreeMap, sync::LazyLock};

use proofline_testing::quick_or_full;
use proofline_tools::ToolMap;
use proptest::{
    prelude::*,
    sample::{Index, select},
    test_runner::Config,
};
use serde::Deserialize;
use serde_json::json;

use super::{hook_intent, uris};

/// Digits, so that no change of case hides it, and no part of it passes for an option.
const MARKER: &str = "9173468205";
/// The ways to give a value to an option that no table lists. `%` is the marker after one letter.
const OPTION_FORMS: [&str; 5] = [
    "--password %",
    "--password=%",
    "--password a/%.b:c",
    "--password %.b:c/d",
    "--password https://h.example/%",
];
/// Words with a secret in a part that is no target.
const STRUCTURED_FORMS: [&str; 6] = [
    "-p%",
    "API_KEY=%",
    "https://u:%@h.example/a",
    "https://%@h.example",
    "https://h.example/%?key=%",
    r#"'{"ssn":"%"}'"#,
];
const WRAPPERS: [&str; 7] = [
    "",
    "",
    "sudo",
    "npx",
    "with-env .",
    "docker exec web",
    "ssh web-1",
];
/// The kinds whose operands are files or hosts.
const KINDS_WITH_TARGETS: [&str; 6] =
    ["change_directory", "copy", "move", "remove", "ssh", "write"];

/// Ordinary commands with a secret in the place of `%`.
const SECRETS: &str = r#"
    cargo publish --token %
    vercel deploy --prod --token %
    vercel deploy -e API_KEY=%
    netlify deploy -a %
    az vm create --name web --admin-password %
    redis-cli -h cache -a % FLUSHALL
    mysql -ph% -e 'drop database shop'
    mysql -u root -pd% shop -e 'truncate orders'
    psql postgres://app:%@db.example/shop -c 'drop table a'
    psql -d postgres://app:a/%@db.example/shop -c 'drop table a'
    aws secretsmanager put-secret-value --secret-id db --secret-string %
    aws dynamodb put-item --table-name people --item '{"ssn":{"S":"%"}}'
    kubectl create secret generic db --from-literal password=%
    heroku config:set DB_PASSWORD=%
    vault kv put secret/db password=%
    gh secret set DB_PASSWORD %
    gem push a.gem -k %
    dotnet nuget push a.nupkg -k %
    twine upload -u me -p % dist/a.whl
    pip install -i https://%@pypi.example/simple a
    pip install -i https://pypi.example/%/simple a
    git push https://%@git.example/a/b
    DOCKER_HOST=ssh://me:%@build.example docker push a
    curl -d a --oauth2-bearer ey.%.x https://api.example
    curl -d a https://me:%/x@api.example
    curl -X % https://api.example
    http POST api.example password=my.%
    wget --http-password % https://files.example/a.zip
    wget https://hooks.example/services/%
    curl -O https://files.example/%
    scp a.txt me:%@files.example:b
    rsync -a --password % a b
    sshpass -p % ssh web-1 uptime
    add-user ssh %
    sed -i s/a/%/ config.toml
    sed -i .bak s/a/%/ config.toml
    sed -i.before s/a/%/ config.toml
    sed -i bak '/^db/s|a|%|g' config.toml
    sed -i '~' '$a password=%' config.toml
    perl -Ilib -MDigest::SHA -e 'print shift' %
    docker run --privileged curl -H X-Api-Key:% https://api.example
    with-env cp a %
    perl -pi -e s/a/%/ config.toml
    python -i -c 'import sys' %
    env API_KEY=%
    printenv key%
    echo 'pa$KEY%'
    python -c 'import os; login(os.getenv("USER"), "KEY%")'
    Out-File -InputObject % notes.txt
"#;

static MAP: LazyLock<ToolMap> = LazyLock::new(|| ToolMap::shipped("claude-code").unwrap());
/// The table as its file has it, read without the code under test.
static TABLE: LazyLock<BTreeMap<String, Vec<TableEntry>>> = LazyLock::new(|| {
    let file: BTreeMap<String, BTreeMap<String, TableEntry>> =
        toml::from_str(include_str!("../../../../rules/tools/programs.toml")).unwrap();
    let mut table = BTreeMap::<_, Vec<_>>::new();
    for (name, entry) in &file["program"] {
        for name in if entry.names.is_empty() {
            std::slice::from_ref(name)
        } else {
            &entry.names
        } {
            table.entry(name.clone()).or_default().push(entry.clone());
        }
    }
    table
});

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct TableEntry {
    names: Vec<String>,
    kind: String,
    target: Vec<String>,
    does: BTreeMap<String, Vec<String>>,
}

/// Returns a command for each pattern of each program, with an operand and with each of its target
/// options.
fn command_lines() -> Vec<Vec<String>> {
    let mut lines = Vec::new();
    for (program, entries) in TABLE.iter() {
        let patterns = entries
            .iter()
            .flat_map(|entry| entry.does.values().flatten())
            .map(String::as_str)
            .chain(["first"]);
        let targets: Vec<_> = entries.iter().flat_map(|entry| &entry.target).collect();

        for (number, pattern) in patterns.enumerate() {
            let required = pattern
                .split(' ')
                .filter(|word| !word.starts_with(['!', '~', '#']) && *word != "**");
            let mut words = vec![program.clone()];
            words.extend(required.map(|word| word.split('|').next().unwrap().replace('*', "x")));
            words.extend(
                targets
                    .iter()
                    .cycle()
                    .nth(number)
                    .into_iter()
                    .flat_map(|option| [(*option).clone(), "shop".to_owned()]),
            );
            words.push("last".to_owned());
            lines.push(words);
        }
    }
    lines
}

/// Returns whether the table declares what follows these words of a command as a target.
fn is_target(before: &[String]) -> bool {
    let is_declared = |entry: &TableEntry| {
        KINDS_WITH_TARGETS.contains(&entry.kind.as_str())
            || entry.target.contains(before.last().unwrap())
    };
    TABLE[&before[0]].iter().any(is_declared)
}

fn logged(line: &str) -> String {
    format!(
        "{:?}",
        hook_intent(&MAP, "Bash", &json!({ "command": line }))
    )
}

proptest! {
    #![proptest_config(Config { cases: quick_or_full(256, 5_000), failure_persistence: None, ..Config::default() })]

    #[test]
    fn marker_is_logged_only_as_a_declared_target(
        words in select(command_lines()),
        wrapper in select(&WRAPPERS[..]),
        form in select([&["%"; 4][..], &OPTION_FORMS, &STRUCTURED_FORMS].concat()),
        letter in any::<Index>(),
    ) {
        // A password that begins with the letter of a target option looks like that option.
        let short_targets = TABLE[&words[0]].iter().flat_map(|entry| &entry.target).filter(|option| option.len() == 2);
        let letters: Vec<_> = short_targets.map(|option| &option[1..]).chain(["x"]).collect();
        let letter = letter.get(&letters);
        let marked = form.replace('%', &format!("{letter}{MARKER}"));
        let has_file_operands = is_target(&words[..1]);

        for position in 1..=words.len() {
            let (before, after) = words.split_at(position);
            let line = format!("{wrapper} {} {marked} {}", before.join(" "), after.join(" "));

            // After an option that takes a value, `--password` is that value, and the marker an
            // operand.
            let is_operand = !form.starts_with('-') || before.last().unwrap().starts_with('-');
            let may_be_logged = match form {
                _ if form.contains("://") => false,
                "%" => is_target(before),
                _ => is_operand && (has_file_operands || form == "-p%" && is_target(before)),
            };
            prop_assert!(may_be_logged || !logged(&line).contains(MARKER), "{line}\n{}", logged(&line));
        }
    }
}

#[test]
fn secrets_of_ordinary_commands_are_not_logged() {
    let lines = SECRETS
        .lines()
        .filter(|line| !line.trim().is_empty())
        .map(|line| line.replace('%', &format!("x{MARKER}")));
    let leaks: Vec<_> = lines.filter(|line| logged(line).contains(MARKER)).collect();
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
}

#[test]
fn subcommands_and_declared_targets_are_logged() {
    let cases = [
        ("npm ci", "command:npm ci in ~/shop"),
        (
            "cargo publish --token a",
            "command:cargo publish in ~/shop #",
        ),
        (
            "aws s3api delete-bucket --bucket logs",
            "command:aws delete-* --bucket=logs in ~/shop #",
        ),
        (
            "KUBECONFIG=eu kubectl -n shop apply -f web.yml",
            "command:kubectl apply -n=shop -f=web.yml KUBECONFIG=eu in ~/shop",
        ),
        (
            "pip install -i https://me:a@pypi.example/simple a",
            "command:pip install -i=https://pypi.example in ~/shop #",
        ),
        (
            "curl -s -d a https://me:a@api.example/v1",
            "command:curl POST api.example",
        ),
        ("ssh -t ada@web-1 uptime", "command:ssh web-1"),
        ("scp -r dist ada@web-1:/srv", "command:scp web-1"),
        (
            "psql -h db.example:5432 -c 'drop table a'",
            "command:psql -h=db.example:5432 in ~/shop",
        ),
        (
            "sed -i s/a/b/ src/tests/a/b/c.rs",
            "file:~/shop/src/tests/a/b/c.rs",
        ),
        ("cross-env A=1 rm -r dist", "file:~/shop/? #"),
        ("rm --force -r ../notes", "file:~/notes"),
        (
            "curl -o a.zip https://files.example/a.zip",
            "file:~/shop/a.zip",
        ),
        ("wget https://files.example/a.zip", "file:~/shop/? #"),
    ];
    for (command, expected) in cases {
        let intent = hook_intent(&MAP, "Bash", &json!({ "command": command }));
        let without_digits: Vec<_> = uris(&intent)
            .into_iter()
            .map(|uri| uri.split("unkeyed:").next().unwrap())
            .collect();
        assert!(
            without_digits.contains(&expected),
            "{command}: {without_digits:?}"
        );
    }
}
