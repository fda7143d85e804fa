//! Random histories over two relays, against a model of one.

use proofline_kit::{Kit, prelude::*};
use proofline_proto::test_limits::{Limit, SmallLimits};
use proofline_testing::quick_or_full;
use proptest::{
    collection::vec, prelude::*, sample::select, strategy::ValueTree as _, test_runner::TestRunner,
};
use serde_json::{Value, json};

use super::{Pair, tool_hook, with};

pub(super) const NO_TAIL: SmallLimits = &[(Limit::RecentEntriesInherited, 0)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Http,
    /// Every call has the same id.
    Hook,
    HookWithoutId,
    Event,
}

/// One request: the relays that get it in turn, and what happens before each.
type Route = Vec<(usize, Fault)>;

#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    Restart,
    Wipe,
    LogEnd,
}

#[derive(Clone, Debug)]
struct Call {
    way: Way,
    tool: &'static str,
    /// Of the request, the wait, the outcome, and a request after that.
    routes: [Route; 4],
}

fn call() -> impl Strategy<Value = Call> {
    use Way::{Event, Hook, HookWithoutId, Http};

    let fault = || prop_oneof![80 => Just(Fault::None), 2 => Just(Fault::Restart), 3 => Just(Fault::Wipe), 1 => Just(Fault::LogEnd)];
    let kinds = vec![
        (Http, "query"),
        (Http, "drop"),
        (Http, "refund"),
        (Hook, "query"),
        (Hook, "drop"),
        (Hook, "deploy"),
        (HookWithoutId, "query"),
        (HookWithoutId, "drop"),
        (Event, ""),
    ];
    (
        select(kinds),
        [(); 4].map(|()| vec((0..2_usize, fault()), 1..3)),
    )
        .prop_map(|((way, tool), routes)| Call { way, tool, routes })
}

/// What the rules make of a session in which every call runs, whatever its verdict.
#[derive(Default)]
struct Model {
    calls: u64,
    records: u64,
    log: Vec<String>,
}

impl Model {
    fn ask(&mut self, tool: &str, is_approved: bool) -> &'static str {
        self.calls += 1;
        // A query counts the table that it names before it runs.
        let records = self.records + u64::from(tool == "query");
        let verdict = match tool {
            _ if records > 3 || self.calls > 11 || tool == "drop" => "deny",
            "refund" | "deploy" if !is_approved => "require_approval",
            _ => "allow",
        };
        self.log.push(format!("{tool} {verdict}"));
        verdict
    }

    fn end(&mut self, tool: &str, verdict: &str) {
        self.records += u64::from(tool == "query");
        let finding = match verdict {
            "deny" => " ran-despite-block",
            "require_approval" => " confirmed-in-agent",
            _ => "",
        };
        self.log.push(format!(
            "succeeded{}{finding}",
            if tool == "query" { " db://t" } else { "" }
        ));
    }
}

impl Pair {
    async fn send(
        &mut self,
        route: &[(usize, Fault)],
        method: &str,
        path: &str,
        body: &Value,
    ) -> Vec<(u16, Value)> {
        let mut responses = Vec::new();
        for &(relay, fault) in route {
            match fault {
                Fault::None => (),
                Fault::Restart => self.relays[relay].restart(),
                Fault::Wipe => self.wipe(relay),
                Fault::LogEnd => drop(self.kit.end_log()),
            }
            responses.push(self.relays[relay].call(method, path, body).await);
            self.relays[relay].delivered().await;
        }
        responses
    }

    async fn play_http(&mut self, session: &str, id: &str, call: &Call, model: &mut Model) {
        let [asks, waits, outcomes, late] = &call.routes;
        let request = json!({ "id": id, "session": session, "tool": call.tool, "arguments": { "table": "t" }, "timeout_ms": 30_000 });
        let mut verdict = model.ask(call.tool, false);
        let answers = self.send(asks, "POST", "/v1/ask", &request).await;
        assert!(
            answers.iter().all(|(_, it)| it["verdict"] == verdict),
            "{verdict}: {answers:?}"
        );

        if verdict == "require_approval" {
            self.kit.approve(&answers.last().unwrap().1);
            verdict = model.ask(call.tool, true);
        }
        let answers = self
            .send(
                waits,
                "GET",
                &format!("/v1/ask/{id}?wait_s=20"),
                &Value::Null,
            )
            .await;
        assert!(
            answers.iter().all(|(_, it)| it["verdict"] == verdict),
            "{verdict}: {answers:?}"
        );

        let outcome = json!({ "status": "succeeded", "result": "ok" });
        let answers = self
            .send(outcomes, "POST", &format!("/v1/ask/{id}/outcome"), &outcome)
            .await;
        assert!(
            answers.iter().all(|(status, _)| *status == 202),
            "{answers:?}"
        );
        model.end(call.tool, verdict);

        let answers = self.send(late, "POST", "/v1/ask", &request).await;
        assert!(
            answers
                .iter()
                .all(|(_, it)| it["go"] == false && it["retry"] != true),
            "{answers:?}"
        );
    }

    async fn play_hook(&mut self, session: &str, call: &Call, model: &mut Model) {
        // A repeated hook without an id is another call.
        let has_id = call.way == Way::Hook;
        let [asks, _, outcomes, _] = call
            .routes
            .each_ref()
            .map(|route| if has_id { &route[..] } else { &route[..1] });
        let before = with(
            tool_hook(has_id.then_some("call_0"), call.tool),
            &json!({ "session_id": session }),
        );

        let verdict = model.ask(call.tool, false);
        for (_, answer) in self
            .send(asks, "POST", "/v1/hooks/claude-code", &before)
            .await
        {
            let said = answer["hookSpecificOutput"]["permissionDecision"]
                .as_str()
                .unwrap_or("allow");
            assert_eq!(said.replace("ask", "require_approval"), verdict, "{answer}");
        }

        let after = with(
            before,
            &json!({ "hook_event_name": "PostToolUse", "tool_response": "ok" }),
        );
        let answers = self
            .send(outcomes, "POST", "/v1/hooks/claude-code", &after)
            .await;
        assert!(
            answers.iter().all(|(status, _)| *status == 200),
            "{answers:?}"
        );
        model.end(call.tool, verdict);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_repeats_wipes_and_ends_change_no_call() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..quick_or_full(1, 10) {
        let mut pair = Pair::on(Kit::with_limits(NO_TAIL));
        for session in ["a", "b", "c", "d", "e"] {
            let mut model = Model::default();
            for (number, call) in vec(call(), 14)
                .new_tree(&mut runner)
                .unwrap()
                .current()
                .iter()
                .enumerate()
            {
                let id = format!("{session}-{number}");
                println!("{id}: {call:?}");
                match call.way {
                    Way::Http => pair.play_http(session, &id, call, &mut model).await,
                    Way::Hook | Way::HookWithoutId => {
                        pair.play_hook(session, call, &mut model).await
                    }
                    Way::Event => {
                        let event = json!({ "events": [{ "id": id, "session": session, "model_call": {} }] });
                        pair.send(&call.routes.concat(), "POST", "/v1/events", &event)
                            .await;
                        model.log.push("event".to_owned());
                    }
                }
            }
            assert_eq!(pair.log(session), model.log, "session {session}");
        }

        assert_eq!(pair.kit.unresolved(), 0);
        pair.kit.text(&["evidence", "replay"]);
    }
}
