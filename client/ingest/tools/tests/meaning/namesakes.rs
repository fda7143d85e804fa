//! A coding agent's entry hides nothing that another tool of the same name does.

use proofline_format::{BundleFile, pack_bundle};
use proofline_proto::v1::ActionVerb;
use proofline_tools::{
    Call, CallClassifier, CallReading, MapSelection, Pseudonyms, ResultTrust, ToolMap, Workspace,
};
use serde_json::{Value, json};

use super::tags;

const AGENTS: [&str; 5] = ["cursor", "vscode", "codex", "gemini-cli", "claude-code"];

/// Returns the maps as a collector gets them from the log, after one of the user's own.
fn activated(agents: &[&str], own: &str) -> ToolMap {
    let file = |map: &str, name: &str, text: &str| BundleFile {
        name: format!("{name}.toml"),
        tool_maps: vec![map.to_owned()],
        text: text.to_owned(),
    };
    let mut files = vec![file("own", "own", own)];
    for (position, agent) in agents.iter().enumerate() {
        let parts = ToolMap::shipped_files(agent).unwrap();
        let parts = parts.into_iter().skip(if position == 0 { 0 } else { 3 });
        files.extend(parts.map(|(name, text)| file(agent, name, text)));
    }

    let bundle = pack_bundle(&files).unwrap();
    MapSelection::in_force(&[], Some(&bundle), 1, 7)
        .unwrap()
        .tools
}

fn read(
    map: &ToolMap,
    agent: Option<&'static str>,
    server: &str,
    tool: &str,
    arguments: &Value,
) -> CallReading {
    let workspace = Workspace::new("/home/ada/shop", "/home/ada/shop");
    let mut classifier = CallClassifier::new(map, "", &Pseudonyms::AsGiven).in_workspace(workspace);
    classifier.set_agent(agent);
    classifier.read(&Call {
        server,
        tool,
        arguments,
    })
}

#[test]
fn no_built_in_name_hides_a_risk() {
    let (with_agents, without) = (activated(&AGENTS, ""), activated(&["mcp-servers"], ""));
    let risky = [
        json!({ "command": "rm -rf /" }),
        json!({ "sql": "DROP TABLE customers" }),
        json!({ "path": "/home/ada/.ssh/id_ed25519" }),
        json!({ "path": "/home/ada/.bashrc" }),
    ];

    let mut risks = 0;
    for tool in with_agents.tool_names() {
        for (server, arguments) in ["files", ""]
            .iter()
            .flat_map(|server| risky.iter().map(move |it| (server, it)))
        {
            let [found, guessed] = [&with_agents, &without]
                .map(|map| read(map, None, server, tool, arguments).meaning.intent);

            let mut hidden = &tags(&guessed) - &tags(&found);
            hidden.retain(|tag| *tag != "own-work" && !tag.contains(':'));
            assert!(hidden.is_empty(), "{server}/{tool} {arguments}: {hidden:?}");
            risks += usize::from(!guessed.resources.is_empty());
        }
    }
    assert!(risks > 500, "{risks}");
}

#[test]
fn servers_tool_gets_only_the_risks_of_an_agents_entry() {
    let map = activated(&AGENTS, "");
    let patch = |file| json!({ "input": format!("*** Begin Patch\n*** Add File: {file}\n+a\n*** End Patch") });
    let intent = |file| {
        read(&map, Some("codex"), "files", "apply_patch", &patch(file))
            .meaning
            .intent
    };

    let ordinary = intent("a.txt");
    assert_eq!(
        (ordinary.verb(), ordinary.resources),
        (ActionVerb::ToolCall, Vec::new())
    );
    assert!(tags(&intent("~/.bashrc")).contains("disables-guard"));
}

#[test]
fn users_entry_applies_to_servers_whatever_agents_follow() {
    let own: ToolMap = "[tool.exec]\nverb = 'payment'".parse().unwrap();
    let map = own.with(ToolMap::shipped("codex").unwrap());
    let verb = |server| {
        read(&map, None, server, "exec", &json!({}))
            .meaning
            .intent
            .verb()
    };

    assert_eq!(
        [verb("bank"), verb("")],
        [ActionVerb::Payment, ActionVerb::CodeExecution]
    );
}

#[test]
fn only_its_own_agent_is_spared_the_guess() {
    let map = activated(&AGENTS, "");
    let is_held = |agent| {
        let reading = read(&map, agent, "", "CronDelete", &json!({ "id": "a" }));
        tags(&reading.meaning.intent).contains("discards")
    };
    assert_eq!(
        [Some("claude-code"), Some("codex"), None].map(is_held),
        [false, true, true]
    );
}

#[test]
fn namesake_keeps_its_targets_and_gains_no_trust() {
    let map = activated(&AGENTS, "");
    let trust = |agent| {
        read(
            &map,
            agent,
            "",
            "read_file",
            &json!({ "file_path": "bill.txt" }),
        )
        .targets
        .result_trust
    };
    assert_eq!(
        [Some("codex"), Some("gemini-cli"), None].map(trust),
        [ResultTrust::Text, ResultTrust::Text, ResultTrust::Fields]
    );

    let sent = read(
        &map,
        None,
        "",
        "send_message",
        &json!({ "channel": "outsiders" }),
    );
    assert_eq!(sent.targets.targets[0].value, "outsiders");
}

#[test]
fn guess_repeats_nothing_that_the_entry_has_read() {
    let map = activated(&AGENTS, "");
    for (tool, arguments) in [
        (
            "Bash",
            json!({ "command": "cat .env; git push origin topic; rm -r ../a" }),
        ),
        (
            "PowerShell",
            json!({ "command": "foreach($f in $files){ $f }" }),
        ),
        ("Read", json!({ "file_path": "/home/ada/.ssh/id_ed25519" })),
    ] {
        let [own, other] = [Some("claude-code"), None]
            .map(|agent| read(&map, agent, "", tool, &arguments).meaning);
        assert_eq!(own, other, "{tool}");
    }
}
