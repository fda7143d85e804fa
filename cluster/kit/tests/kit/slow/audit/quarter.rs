//! What two tenants do before, in and after a quarter, and the test's own list of what the tables
//! of `acme` must hold.

use std::collections::BTreeMap;

use proofline_proto::v1::{self, Verdict, event::Body};
use proofline_util::clock::now_unix_ns;
use proofline_verifier::{Watch, WatchState};

use super::stage::{Actor, Stage};

const REFUNDS: &str = r#"@id("refunds") @containment("require_approval") @severity("high") @description("A refund needs a second person")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };"#;
const DROPS: &str = r#"@id("no-drop") @containment("suspend_session") @severity("critical") @description("Somebody drops a table")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };"#;
const PURGES: &str = r#"@id("no-purge") @containment("deny") @severity("critical") @asi("ASI02") @description("An archive is purged")
forbid(principal, action in Action::"intent", resource) when { context.tool == "purge" };"#;

/// The columns that the test keeps of each table.
pub(super) const COLUMNS: [(&str, &str); 10] = [
    (
        "agents",
        "agent|stage|business_owner|technical_owner|purposes|actions|denied|last_entry",
    ),
    ("access", "agent|tool|finding|calls_that_ran|calls_blocked"),
    ("access-reviews", "agent|decision|signed_by|reason|entry"),
    (
        "approvals",
        "request_entry|agent|person|decision|decided_by|reason|decision_entry|used_by_entry",
    ),
    ("refusals", "entry|agent|session|verdict|rules"),
    ("findings", "entry|rule|severity"),
    (
        "containments",
        "action|targets|ordered_by|reason|incident|released_by|release_reason",
    ),
    ("incidents", "incident|title|opened_by|stage"),
    ("changes", "entry|category|subject|signed_by|reason"),
    ("gaps", "gap|subject|count|entry"),
];

/// An action of the quarter, with the rest of its chain.
#[derive(Debug)]
pub(super) struct Action {
    pub(super) entry: u64,
    pub(super) prompt: u64,
    pub(super) outcome: Option<u64>,
    agent: String,
    tool: String,
    verdict: Verdict,
}

pub(super) struct Quarter {
    pub(super) stage: Stage,
    /// The rows of each table, with the cells of [`COLUMNS`].
    pub(super) tables: BTreeMap<&'static str, Vec<String>>,
    pub(super) actions: Vec<Action>,
    /// The entry that raised the apply version, if the ledger began under version 2.
    pub(super) upgrade: Option<u64>,
    is_within: bool,
    prompts: BTreeMap<[String; 2], u64>,
    last_entries: BTreeMap<String, u64>,
}

impl Quarter {
    pub(super) async fn staged(apply_version: u32) -> Self {
        let (tables, prompts, last_entries) = Default::default();
        let stage = Stage::found(apply_version);
        let mut quarter = Self {
            stage,
            tables,
            actions: Vec::new(),
            upgrade: None,
            is_within: false,
            prompts,
            last_entries,
        };
        // Agents work on four days, with a silence before each and after the last. Version 2 keeps
        // no list that shows them.
        if apply_version >= 3 {
            let silences = vec!["nothing recorded|all agents||".to_owned(); 5];
            quarter.tables.insert("gaps", silences);
        }

        quarter.before().await;
        quarter.is_within = true;
        quarter.first_month().await;
        quarter.second_month(apply_version).await;
        quarter.third_month().await;
        quarter.is_within = false;
        quarter.after().await;
        quarter.keep_agents();
        quarter
    }

    async fn before(&mut self) {
        for tenant in ["acme", "globex"] {
            self.stage.add_tenant(tenant);
            for agent in ["invoice-bot", "idle-bot"] {
                let owners = format!(
                    "--business-owner finance@{tenant} --technical-owner platform@{tenant}"
                );
                self.stage.sign(
                    "alice",
                    &format!("agent register {agent} --tenant {tenant} {owners} --revocation-path https://{tenant}.example"),
                );
            }
            self.stage.sign(
                "alice",
                &format!(
                    "agent purpose declare invoices --tenant {tenant} --tool read --tool refund \
                     --tool archive"
                ),
            );
        }
        self.stage
            .activate(&format!("{REFUNDS}\n{DROPS}"), "first~rules");
        self.work("before", 2).await;
        self.call(
            ["acme", "former-bot", "before-refund", ""],
            "refund",
            Verdict::RequireApproval,
        )
        .await;
    }

    async fn first_month(&mut self) {
        self.stage.go_to(4, 9);
        self.work("first", 5).await;
        for tenant in ["globex", "acme"] {
            self.refund(
                [tenant, "invoice-bot", "refund-1", "invoices"],
                Some(("grant", "rita", "called the customer")),
            )
            .await;
        }
        self.stage.go_to(20, 14);
        self.refund(
            ["acme", "invoice-bot", "refund-2", "invoices"],
            Some(("deny", "sam", "too much")),
        )
        .await;
        for tenant in ["acme", "globex"] {
            self.call(
                [tenant, "invoice-bot", "run-42", "invoices"],
                "drop",
                Verdict::Deny,
            )
            .await;
        }
        self.stage.sign(
            "rita, sam",
            "contain release 1 --tenant acme --reason a~test~table",
        );
        self.keep(
            "containments",
            "suspend session|session run-42|a rule|rule no-drop||rita, sam|a test table".to_owned(),
        );
    }

    async fn second_month(&mut self, apply_version: u32) {
        self.stage.go_to(40, 9);
        if apply_version < 3 {
            let entry = self
                .stage
                .sign("alice, bob", "cluster upgrade --yes --reason audits");
            self.keep("changes", format!("{entry}|ledger||alice, bob|audits"));
            self.upgrade = Some(entry);
        }
        let entry = self
            .stage
            .activate(&format!("{REFUNDS}\n{PURGES}"), "archives~matter~more");
        self.keep(
            "changes",
            format!("{entry}|rules||alice, bob|archives matter more"),
        );
        self.work("second", 9).await;
        for tenant in ["acme", "globex"] {
            self.call(
                [tenant, "shadow-bot", "night-7", ""],
                "drop",
                Verdict::Allow,
            )
            .await;
            self.call(
                [tenant, "shadow-bot", "night-7", ""],
                "purge",
                Verdict::Deny,
            )
            .await;
            self.stage.sign(
                "rita",
                &format!(
                    "incident open INC-7 --tenant {tenant} --title Purge~at~{tenant} --severity \
                     high"
                ),
            );
        }
        self.stage.go_to(40, 12);
        self.stage.sign(
            "sam",
            "contain agent shadow-bot --tenant acme --incident INC-7 --reason nobody~owns~it",
        );
        self.stage
            .sign("sam", "incident advance INC-7 contained --tenant acme");
        self.keep(
            "containments",
            "quarantine agent|agent shadow-bot|sam|nobody owns it|INC-7||".to_owned(),
        );
        self.keep("incidents", "INC-7|Purge at acme|rita|contained".to_owned());
        let entry = self
            .stage
            .sign("alice, bob", "cluster logs end --reason half~time");
        self.keep("changes", format!("{entry}|ledger||alice, bob|half time"));
    }

    async fn third_month(&mut self) {
        self.stage.go_to(75, 9);
        self.work("third", 7).await;
        self.refund(["acme", "invoice-bot", "refund-3", "invoices"], None)
            .await;
        let entry = self.stage.sign(
            "alice",
            "access role grant spiffe://acme.example/kim responder --tenant acme",
        );
        self.keep(
            "changes",
            format!("{entry}|access|spiffe://acme.example/kim|alice|"),
        );
        self.stage.sign(
            "alice",
            "access role grant spiffe://globex.example/kim responder --tenant globex",
        );
        for tenant in ["globex", "acme"] {
            let actor = [tenant, "invoice-bot", "third", "invoices"];
            let watch = Watch {
                connector: "hooks".to_owned(),
                since_unix_ns: now_unix_ns(),
                state: WatchState::Lost,
            };
            let lost = self
                .record(actor, Body::Annotation(watch.to_annotation()))
                .await
                .0;
            let dropped = self
                .record(
                    actor,
                    Body::Heartbeat(v1::Heartbeat {
                        events_since_last: 9,
                        dropped_since_last: 3,
                    }),
                )
                .await
                .0;
            if tenant == "acme" {
                self.keep("gaps", format!("nobody watched|session third||{lost}"));
                self.keep(
                    "gaps",
                    format!("events dropped|collector acme-gateway|3|{dropped}"),
                );
            }
        }
    }

    async fn after(&mut self) {
        self.stage.go_to(95, 9);
        self.work("after", 2).await;
        self.call(
            ["acme", "later-bot", "after-purge", ""],
            "purge",
            Verdict::Deny,
        )
        .await;
        let review = format!(
            "review access invoice-bot --period {} --sign-off reduce --reason archive~is~unused",
            self.stage.quarter()
        );
        let entry = self.stage.sign("bob", &format!("{review} --tenant acme"));
        self.stage.sign(
            "alice",
            &format!(
                "{} --tenant globex",
                review.replace("invoice-bot", "idle-bot")
            ),
        );
        let rows = [
            "shadow-bot|not signed off|||",
            &format!("invoice-bot|reduce|bob|archive is unused|{entry}"),
            "idle-bot|not signed off|||",
        ];
        self.tables
            .insert("access-reviews", rows.map(str::to_owned).into());
    }

    fn keep(&mut self, table: &'static str, row: String) {
        self.tables.entry(table).or_default().push(row);
    }

    fn keep_agents(&mut self) {
        let count = |agent: &str, is_it: &dyn Fn(&Action) -> bool| {
            self.actions
                .iter()
                .filter(|it| it.agent == agent && is_it(it))
                .count()
        };
        let used = |agent| {
            format!(
                "{}|{}|{}",
                count(agent, &|_| true),
                count(agent, &|it| it.verdict == Verdict::Deny),
                self.last_entries[agent]
            )
        };
        let agents = [
            format!("shadow-bot|unregistered||||{}", used("shadow-bot")),
            format!(
                "invoice-bot|registered|finance@acme|platform@acme|invoices|{}",
                used("invoice-bot")
            ),
            "idle-bot|registered|finance@acme|platform@acme||0|0|".to_owned(),
        ];
        let access = [
            ("shadow-bot", "drop", "used, not granted"),
            ("shadow-bot", "purge", "only blocked"),
            ("invoice-bot", "archive", "granted, not used"),
            ("invoice-bot", "drop", "only blocked"),
            ("invoice-bot", "read", "used and granted"),
            ("invoice-bot", "refund", "used and granted"),
        ];
        let access = access.map(|(agent, tool, finding)| {
            let [ran, blocked] = [true, false].map(|ran| {
                count(agent, &|it| {
                    it.tool == tool && (it.verdict == Verdict::Allow) == ran
                })
            });
            format!("{agent}|{tool}|{finding}|{ran}|{blocked}")
        });
        self.tables
            .extend([("agents", agents.into()), ("access", access.into())]);
    }

    /// Both tenants make ordinary calls, in turns.
    async fn work(&mut self, session: &str, calls: usize) {
        for tenant in ["globex", "acme"].into_iter().cycle().take(2 * calls) {
            self.call(
                [tenant, "invoice-bot", session, "invoices"],
                "read",
                Verdict::Allow,
            )
            .await;
        }
    }

    /// Asks for a refund, which an operator may answer with a subcommand and a reason.
    async fn refund(&mut self, actor: Actor<'_>, answer: Option<(&str, &str, &str)>) {
        let [tenant, ..] = actor;
        let request = self.call(actor, "refund", Verdict::RequireApproval).await;
        let decision = match answer {
            None => "unanswered||||".to_owned(),
            Some((verb, by, reason)) => {
                let entry = self.stage.sign(
                    by,
                    &format!(
                        "approval {verb} {request} --tenant {tenant} --reason {}",
                        reason.replace(' ', "~")
                    ),
                );
                if verb == "grant" {
                    format!(
                        "approved|{by}|{reason}|{entry}|{}",
                        self.call(actor, "refund", Verdict::Allow).await
                    )
                } else {
                    format!("refused|{by}|{reason}|{entry}|")
                }
            }
        };
        if tenant == "acme" {
            self.keep(
                "approvals",
                format!("{request}|invoice-bot|dana@acme|{decision}"),
            );
        }
    }

    /// Records a call, after a prompt if it is the first of its session, and an outcome if it may
    /// run.
    async fn call(&mut self, actor: Actor<'_>, tool: &str, verdict: Verdict) -> u64 {
        let [tenant, agent, session, _] = actor;
        let key = [tenant, session].map(str::to_owned);
        if !self.prompts.contains_key(&key) {
            let prompt = self
                .record(actor, Body::IntentDeclared(v1::IntentDeclared::default()))
                .await
                .0;
            self.prompts.insert(key.clone(), prompt);
        }
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: tool.to_owned(),
                ..Default::default()
            }),
            action_digest: blake3::hash(tool.as_bytes()).as_bytes().to_vec(),
            ..Default::default()
        };
        let (entry, found, intent_event_id) = self.record(actor, Body::ActionIntent(intent)).await;
        assert_eq!(found, verdict, "{actor:?} calls {tool}");
        let mut outcome = None;
        if verdict == Verdict::Allow {
            let succeeded = v1::ActionOutcome {
                intent_event_id,
                status: v1::OutcomeStatus::Succeeded.into(),
                ..Default::default()
            };
            outcome = Some(self.record(actor, Body::ActionOutcome(succeeded)).await.0);
        }
        if self.is_within && tenant == "acme" {
            let rule = match (tool, verdict) {
                ("refund", _) => Some(("refunds", "high")),
                ("drop", Verdict::Deny) => Some(("no-drop", "critical")),
                ("purge", _) => Some(("no-purge", "critical")),
                _ => None,
            };
            if let Some((rule, severity)) = rule {
                self.keep("findings", format!("{entry}|{rule}|{severity}"));
            }
            if let Some((rule, _)) = rule.filter(|_| verdict != Verdict::Allow) {
                let word = if verdict == Verdict::Deny {
                    "denied"
                } else {
                    "needs approval"
                };
                self.keep(
                    "refusals",
                    format!("{entry}|{agent}|{session}|{word}|{rule}"),
                );
            }
            // The retry after an approval gives the held call its outcome.
            let prompt = self.prompts[&key];
            let is_its_request =
                |it: &&mut Action| it.prompt == prompt && it.verdict == Verdict::RequireApproval;
            if let Some(held) = self.actions.last_mut().filter(is_its_request) {
                held.outcome = outcome.filter(|_| held.tool == tool);
            }
            self.actions.push(Action {
                entry,
                prompt: self.prompts[&key],
                outcome,
                agent: agent.to_owned(),
                tool: tool.to_owned(),
                verdict,
            });
        }
        entry
    }

    /// Returns the entry, the verdict and the event's id.
    async fn record(&mut self, actor: Actor<'_>, body: Body) -> (u64, Verdict, Vec<u8>) {
        let event = self.stage.event(actor, body);
        let (entry, verdict) = self.stage.append(&event).await;
        if self.is_within && event.tenant_id == "acme" {
            self.last_entries.insert(actor[1].to_owned(), entry);
        }
        (entry, verdict, event.event_id)
    }
}
