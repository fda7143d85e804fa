//! The demo in a terminal: it ends in a console with the sample, and its printed commands work.

mod acceptance;

use std::{collections::BTreeSet, fs, os::unix::fs::PermissionsExt as _};

use serde_json::Value;

use crate::program::{Place, printed, processes_of};

/// Follows the launch file as a browser does, and keeps the address and the page at which it
/// arrives.
const BROWSER: &str = r#"#!/bin/sh
cd
open=$(sed 's/.*action="\([^"]*\)".*/\1/' "$1")
token=$(sed 's/.*name="token" value="\([^"]*\)".*/\1/' "$1")
curl -sS --noproxy '*' -H 'Origin: null' --cookie-jar cookies --data "token=$token" "$open"
curl -sS --noproxy '*' --location --cookie cookies --output page --write-out '%{url_effective}' "${open}ed" >address.part
# Once the address is there, no process of the browser names the home.
exec mv address.part address
"#;

fn install_browser(home: &std::path::Path) {
    fs::create_dir(home.join("bin")).unwrap();
    fs::write(home.join("bin/xdg-open"), BROWSER).unwrap();
    fs::set_permissions(home.join("bin/xdg-open"), fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs the demo on a pseudo-terminal, and returns its output once the browser has its page.
async fn demo(place: &Place) -> String {
    let line = "unset XDG_STATE_HOME XDG_RUNTIME_DIR XDG_CONFIG_HOME; cd; rm -f address; \
                PATH=$HOME/bin:$PATH script --quiet --return --command 'proofline-cluster demo' \
                /dev/null && until [ -e address ]; do sleep 0.1; done";
    place.typed(line).await.0.replace('\r', "")
}

#[tokio::test]
async fn demo_opens_and_reopens_a_filled_console() {
    let place = Place::new();
    let home = place.root.path();
    install_browser(home);

    let said = demo(&place).await;
    assert!(
        said.contains("PROVEN WRONG")
            && said.contains("6 answered by a responder, 3 waiting for you"),
        "{said}"
    );
    let address = fs::read_to_string(home.join("address")).unwrap();
    assert!(
        address.ends_with("/?range=30d")
            && fs::read_to_string(home.join("page"))
                .unwrap()
                .contains("Overview"),
        "{address}"
    );
    assert_eq!(
        processes_of(home).len(),
        5,
        "three nodes, the relay and the console"
    );

    let exports = printed(&said, "export PROOFLINE_PROFILE");
    let ask = async |command: &str| -> Value {
        serde_json::from_str(
            &place
                .typed(&format!("{exports}; proofline --output json {command}"))
                .await
                .0,
        )
        .unwrap()
    };
    assert_eq!(
        ask("approval list").await["approvals"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    assert_eq!(
        ask("incident list").await["incidents"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    let pack = ask("audit --from 0 --out $HOME/all.zip").await;
    let concerns = pack["concerns"].to_string();
    assert!(
        concerns.contains("Used without a grant: sql_query by build-fixer (1 call)\"")
            && !concerns.contains("without any purpose"),
        "{concerns}"
    );

    assert!(
        concerns.contains("Targets recorded 1 access that nobody asked for"),
        "{concerns}"
    );

    // Ordinary work stops no session: these are the incident's.
    assert_eq!(
        ask("contain list").await["containments"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    let (connected, _) = place
        .typed(&format!(
            "unset XDG_CONFIG_HOME CLAUDE_CONFIG_DIR; {exports}; proofline connect claude-code \
             --yes"
        ))
        .await;
    let pending = ask("approval list").await["approvals"][0]["intent_index"].take();
    let grant = printed(&connected, "approval grant").replace("NUMBER", pending.as_str().unwrap());
    place
        .typed(&format!(
            "{}\n{grant}\n{}",
            printed(&connected, "export "),
            printed(&connected, "agent server register")
        ))
        .await;

    let stop = printed(&said, "proofline-cluster down");
    let (stopped, _) = place.typed(stop).await;
    assert!(
        stopped.contains(stop.trim().replace(" down ", " up ").as_str()),
        "{stopped}"
    );
    assert_eq!(processes_of(home), [0_u32; 0]);
    let again = demo(&place).await;
    assert!(
        again.contains("an earlier demo") && !again.contains("PROVEN WRONG"),
        "{again}"
    );
    assert_eq!(
        ask("approval list").await["approvals"]
            .as_array()
            .unwrap()
            .len(),
        2,
        "the ledger is the same"
    );

    let cluster = home.join(".local/state/proofline/demo/cluster");
    for file in ["relay-process", "processes"] {
        let process: u32 = fs::read_to_string(cluster.join(file))
            .unwrap()
            .lines()
            .next()
            .unwrap()
            .parse()
            .unwrap();
        place
            .typed(&format!(
                "kill -9 {process}; while grep -qs . /proc/{process}/cmdline; do sleep 0.1; done"
            ))
            .await;
        demo(&place).await;
        assert_eq!(
            processes_of(home).len(),
            5,
            "the first of {file} runs again"
        );
    }
    place.typed(&format!("{stop} --remove")).await;
    assert!(processes_of(home).is_empty() && !cluster.exists());
}

#[tokio::test]
async fn sample_is_seeded_and_overwrites_nothing() {
    let place = Place::new();
    let mut months = Vec::new();
    for (directory, seed) in [("a", "1"), ("b", "1"), ("c", "2")] {
        let (code, said) = place.run(&["sample", directory, "--seed", seed]).await;
        assert_eq!(code, Some(0), "{said}");
        months.push(
            fs::read_to_string(place.root.path().join(directory).join("traces.jsonl")).unwrap(),
        );
    }
    let day = |line: &str| {
        let request: Value = serde_json::from_str(line).unwrap();
        let started = request
            .pointer("/resourceSpans/0/scopeSpans/0/spans/0/startTimeUnixNano")
            .unwrap()
            .as_str()
            .unwrap();
        started.parse::<u64>().unwrap() / 86_400_000_000_000
    };
    assert!(months[0].lines().map(day).collect::<BTreeSet<_>>().len() >= 29);
    let [first, same, other] = [0, 1, 2].map(|index| months[index].lines().next().unwrap());
    // The month moves on at midnight.
    assert!((first == same || day(first) != day(same)) && first != other);
    let (code, said) = place.run(&["sample", "a"]).await;
    assert!(code == Some(1) && said.contains("a/traces.jsonl"), "{said}");
}
