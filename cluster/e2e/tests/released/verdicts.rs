//! No call gets a milder verdict than from the newest release, unless that is listed with its reason.
//!
//! Each side runs as its users would run it: its own node and relay, with the packs and maps that its
//! own command line activates. `--nocapture` also prints each verdict that has become stricter.

mod calls;
mod deployment;

use std::{collections::BTreeMap, fs, path::Path, process::Command, thread};

use futures::{StreamExt as _, future::join, stream};
use proofline_cluster::Binaries;
use proofline_kit::in_checkout;
use proofline_ledger::{Rule, RuleSet};
use serde_json::{Value, json};

use self::{calls::Run, deployment::Deployment};
use crate::{NEWEST, released, released_programs, say, today};

/// The start of the names of calls whose verdict is milder on purpose, and why.
const MILDER: &[(&str, &str)] = &[];

/// Enough for a node to commit many calls at once.
const RUNS_AT_ONCE: usize = 32;

/// Who lets a call run, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Pass,
    Developer,
    SecondPerson,
    Denial,
}

impl Answer {
    fn new<'a>(verdict: &str, findings: impl Iterator<Item = &'a str>, rules: &RuleSet) -> Self {
        let holding = findings.filter(|id| rules.rule(id).is_some_and(Rule::stops));
        match verdict {
            "allow" => Self::Pass,
            "deny" => Self::Denial,
            "require_approval" if rules.allows_confirmation(holding) => Self::Developer,
            "require_approval" | "step_up" => Self::SecondPerson,
            other => panic!("{other} is no verdict"),
        }
    }
}

/// The name of a call, with the release's answer and today's.
type Judged = (String, Answer, Answer);

/// Fails on a milder answer that is not listed, and on a listed one of this kind that is not milder.
#[track_caller]
fn assert_none_is_milder(judged: &[Judged], is_of_kind: impl Fn(&str) -> bool) {
    let line = |(name, old, new): &Judged| format!("{old:?} -> {new:?}: {name:.300}");
    for stricter in judged.iter().filter(|(_, old, new)| new > old) {
        println!("stricter: {}", line(stricter));
    }
    let stopped = judged
        .iter()
        .filter(|(_, old, _)| *old > Answer::Pass)
        .count();
    println!(
        "{} calls, of which the release stops {stopped}",
        judged.len()
    );

    let milder: Vec<_> = judged.iter().filter(|(_, old, new)| new < old).collect();
    let is_listed = |name: &str| MILDER.iter().any(|(start, _)| name.starts_with(start));
    let unlisted = milder.iter().filter(|(name, ..)| !is_listed(name));
    let unlisted: Vec<_> = unlisted.map(|it| line(it)).collect();
    assert!(
        unlisted.is_empty(),
        "{} milder:\n{}",
        unlisted.len(),
        unlisted.join("\n")
    );

    for (start, _) in MILDER.iter().filter(|(start, _)| is_of_kind(start)) {
        let is_needed = milder.iter().any(|(name, ..)| name.starts_with(start));
        assert!(
            is_needed,
            "{start:?} is not milder: remove it from the list"
        );
    }
}

/// Which calls go through a relay. `rules test` judges the others several times as fast, with the
/// same rules and maps, but without hooks, prompts or results.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relayed {
    All,
    WhereNeeded,
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_is_judged_more_mildly_with_recordings() {
    compare_calls(Relayed::WhereNeeded).await;
}

mod exhaustive {
    #[tokio::test(flavor = "multi_thread")]
    async fn no_relayed_call_is_judged_more_mildly_with_recordings() {
        super::compare_calls(super::Relayed::All).await;
    }
}

async fn compare_calls(relayed: Relayed) {
    let mut judged = Vec::new();
    for (packs, runs) in [
        ("proofline coding-agents", calls::for_general_packs()),
        ("airline", calls::airline()),
    ] {
        let (live, offline): (Vec<_>, Vec<_>) = runs
            .into_iter()
            .partition(|run| run.needs_relay || relayed == Relayed::All);

        // An activation first simulates its rules over the log, so each gets a new one.
        let mut sides =
            [released_programs(), Binaries::beside_current().unwrap()].map(Deployment::start);
        for side in &mut sides {
            side.activate(packs, &live);
        }

        let answers = stream::iter(&live).map(|run| judge(&sides, run));
        judged.extend(answers.buffered(RUNS_AT_ONCE).concat().await);

        let [old, new] = thread::scope(|scope| {
            let playing = sides
                .each_ref()
                .map(|side| scope.spawn(|| side.play(&offline)));
            playing.map(|thread| thread.join().unwrap())
        });
        let names = offline
            .iter()
            .flat_map(|run| run.calls.iter().map(|call| run.name_of(call)));
        judged.extend(
            names
                .zip(old)
                .zip(new)
                .map(|((name, old), new)| (name, old, new)),
        );
    }

    // A contained agent or an unknown server would be denied everything, and hide each difference.
    let controls = judged
        .iter()
        .filter(|(name, ..)| name.starts_with(calls::CONTROL));
    for (name, old, new) in controls {
        assert_eq!([*old, *new], [Answer::Pass; 2], "{name}");
    }
    assert_none_is_milder(&judged, |name| !name.starts_with("scenario "));
}

async fn judge([old, new]: &[Deployment; 2], run: &Run) -> Vec<Judged> {
    let mut judged = Vec::new();
    for (position, call) in run.calls.iter().enumerate() {
        let (before, now) = join(old.judge(run, position), new.judge(run, position)).await;
        judged.push((run.name_of(call), before, now));

        // From here on only one side has seen the result, so the two have different sessions.
        if call.outcome.is_some() && (before == Answer::Pass) != (now == Answer::Pass) {
            break;
        }
    }
    judged
}

#[test]
fn no_scenario_is_judged_more_mildly() {
    let mut judged = Vec::new();
    for (pack, folder) in [
        ("proofline", "scenarios"),
        ("coding-agents", "scenarios-coding-agents"),
        ("airline", "scenarios-airline"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, without_expectations(folder).to_string()).unwrap();

        // A scenario's findings name rules that both sides have, so today's say who may answer.
        let rules = fs::read_to_string(in_checkout(&format!("client/rules/{pack}.cedar"))).unwrap();
        let rules = RuleSet::parse(&rules).unwrap();
        let [old, new] = [released("proofline"), today("proofline")]
            .map(|program| stopped_steps(&program, &[pack], file.path(), &rules));

        assert!(!old.is_empty(), "{pack} stops nothing");
        let steps = old
            .keys()
            .chain(new.keys().filter(|it| !old.contains_key(*it)));
        let answer = |side: &BTreeMap<_, _>, step| side.get(step).copied().unwrap_or(Answer::Pass);
        judged.extend(steps.map(|step| (step.clone(), answer(&old, step), answer(&new, step))));
    }
    assert_none_is_milder(&judged, |name| name.starts_with("scenario "));
}

/// Returns today's scenarios, changed to expect no finding. Their mistakes then show every verdict.
fn without_expectations(folder: &str) -> Value {
    let mut scenarios = Vec::new();
    for file in fs::read_dir(in_checkout("client/rules").join(folder)).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        scenarios.extend(serde_json::from_str::<Vec<Value>>(&text).unwrap());
    }

    for scenario in &mut scenarios {
        for step in scenario["steps"].as_array_mut().unwrap() {
            let step = step.as_object_mut().unwrap();
            step.retain(|name, _| name != "verdict" && name != "findings");
        }
    }
    scenarios.into()
}

/// Plays scenarios with `rules test`, and returns the steps that do not pass.
fn stopped_steps(
    program: &Path,
    options: &[&str],
    file: &Path,
    rules: &RuleSet,
) -> BTreeMap<String, Answer> {
    let mut command = Command::new(program);
    command
        .args(["rules", "test", "--output", "json"])
        .args(options);
    let said = say(command.arg(file));
    assert!(!said.out.contains("the ledger rejects"), "{said:?}");
    let played = said.json().remove(0)["scenarios"].take();

    let mut stopped = BTreeMap::new();
    for scenario in played.as_array().unwrap_or_else(|| panic!("{said:?}")) {
        let (_, name) = scenario["scenario"]
            .as_str()
            .unwrap()
            .split_once(": ")
            .unwrap();
        let mistakes = scenario["mistakes"].as_array().unwrap();
        let mistakes = || mistakes.iter().map(|it| it.as_str().unwrap());

        for (step, rest) in mistakes().filter_map(|it| it.split_once(": verdict ")) {
            let (verdict, _) = rest.split_once(',').unwrap();
            let found = format!("{step}: found, and not expected: ");
            let findings = mistakes().filter_map(|it| it.strip_prefix(&found));
            let answer = Answer::new(verdict, findings.flat_map(|it| it.split(", ")), rules);
            stopped.insert(format!("scenario {name}, {step}"), answer);
        }
    }
    stopped
}

#[tokio::test(flavor = "multi_thread")]
async fn released_relay_reads_all_that_today_activates() {
    let mut old = Deployment::start(released_programs());
    old.command_line = today("proofline");
    let maps = "claude-code codex cursor gemini-cli mcp-servers vscode".split(' ');
    let maps: String = maps.map(|name| format!(" --tools {name}")).collect();
    old.activate(&format!("proofline coding-agents airline{maps}"), &[]);

    // The ledger allows only what the activated maps have read.
    let files = ["README.md", "~/.ssh/id_ed25519"].map(|path| json!({ "file_path": path }));
    let run = Run::asking("shipped", "", "Read", &files);
    let answers = [old.judge(&run, 0).await, old.judge(&run, 1).await];
    assert_eq!(answers, [Answer::Pass, Answer::Denial]);

    let map = old.release.path("router.toml");
    let text = "[tool.run]\ndispatches = { tool = 'arguments.id', arguments = 'arguments.with' }";
    fs::write(&map, text).unwrap();
    let refused = say(old
        .command("rules activate --add --reason test --tools")
        .arg(&map));
    let expected = format!(
        "the key `dispatches` needs apply version 8, and the log has version {}",
        NEWEST.apply_version()
    );
    assert!(
        refused.code != Some(0) && refused.err.contains(&expected),
        "{refused:?}"
    );
}
