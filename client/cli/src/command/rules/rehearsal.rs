//! Judges whole calls by a ledger in memory, as a relay would report them.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_ledger::{Rehearsal, UnixNanos};
use proofline_proto::v1::{self, command::Action, event::Body};
use proofline_tools::{
    Call, CallClassifier, Pseudonyms, ToolMap, ToolResult, Workspace, needs_refusal,
};
use serde_json::Value;

/// The project in which a call is taken to run.
const PROJECT: &str = "/project";
const OWNER: &str = "example";

pub(super) struct CallRehearsal<'a> {
    pub(super) ledger: Rehearsal,
    classifier: CallClassifier<'a>,
    /// The tenants with their agents, and with their servers.
    agents: BTreeSet<(String, String)>,
    servers: BTreeSet<(String, String)>,
}

impl<'a> CallRehearsal<'a> {
    pub(super) fn new(unix_ns: u64, rules: &str, maps: &'a ToolMap) -> Result<Self> {
        let classifier = CallClassifier::new(maps, "", &Pseudonyms::AsGiven);
        Ok(Self {
            ledger: Rehearsal::new(UnixNanos(unix_ns), rules)?,
            classifier: classifier.in_workspace(Workspace::new(PROJECT, PROJECT)),
            agents: BTreeSet::new(),
            servers: BTreeSet::new(),
        })
    }

    pub(super) fn advance_to(&mut self, unix_ns: u64) {
        self.ledger
            .wait(unix_ns.saturating_sub(self.ledger.now().0));
    }

    pub(super) fn intent(&mut self, call: &Call<'_>) -> v1::ActionIntent {
        self.classifier.intend(call).intent
    }

    pub(super) fn outcome(&mut self, call: &Call<'_>, result: &Value) -> v1::ActionOutcome {
        let result = ToolResult::read(result.clone());
        if result.is_error {
            return v1::ActionOutcome {
                status: v1::OutcomeStatus::Failed.into(),
                ..Default::default()
            };
        }

        let effects = self.classifier.happen(call, Some(&result.value));
        v1::ActionOutcome {
            status: v1::OutcomeStatus::Succeeded.into(),
            accesses: effects.accesses,
            records: effects.records,
            amount_minor: effects.amount_minor,
            ..Default::default()
        }
    }

    /// Registers the agent of an intent, and approves its server.
    pub(super) fn register(&mut self, event: &v1::Event) -> Result<()> {
        let (tenant_id, agent_id) = (event.tenant_id.clone(), event.agent_id().to_owned());
        if !agent_id.is_empty() && self.agents.insert((tenant_id.clone(), agent_id.clone())) {
            self.ledger
                .govern(Action::RegisterAgent(v1::RegisterAgent {
                    tenant_id: tenant_id.clone(),
                    agent_id,
                    business_owner: OWNER.to_owned(),
                    technical_owner: OWNER.to_owned(),
                    ..Default::default()
                }))?;
        }

        if let Some(Body::ActionIntent(v1::ActionIntent {
            tool: Some(tool), ..
        })) = &event.body
            && !tool.server_id.is_empty()
            && self
                .servers
                .insert((tenant_id.clone(), tool.server_id.clone()))
        {
            self.ledger
                .govern(Action::RegisterServer(v1::RegisterServer {
                    tenant_id,
                    server_id: tool.server_id.clone(),
                    approved: true,
                    ..Default::default()
                }))?;
        }
        Ok(())
    }

    /// Appends an intent, and returns its receipt. Its outcome follows unless it is denied: a held call
    /// that has one was approved.
    pub(super) fn call(
        &mut self,
        mut event: v1::Event,
        outcome: Option<v1::ActionOutcome>,
    ) -> Result<v1::EventReceipt> {
        event.observed_unix_ns = self.ledger.now().0;
        let (_, mut receipt) = self.ledger.append(&event)?;

        // A relay refuses what the rules could not judge.
        if let Some(Body::ActionIntent(intent)) = &event.body
            && receipt.verdict() == v1::Verdict::Allow
            && needs_refusal(intent, &receipt.findings)
        {
            receipt.set_verdict(v1::Verdict::Deny);
        }

        if let Some(mut outcome) = outcome.filter(|_| receipt.verdict() != v1::Verdict::Deny) {
            outcome.pack_accesses();
            let mut event = proofline_client::outcome_event(event, outcome, Vec::new());
            event.observed_unix_ns = self.ledger.now().0;
            self.ledger.append(&event)?;
        }
        Ok(receipt)
    }
}
