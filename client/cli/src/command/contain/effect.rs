//! `proofline contain effect`: what happened after a containment began.

use std::collections::BTreeMap;

use anyhow::Result;
use proofline_client::Link;
use proofline_proto::v1::{self, entry_core::Body};
use proofline_verifier::escape;
use prost::Message as _;
use serde_json::{Value, json};

use crate::{
    command::sealed,
    connection::Connection,
    describe::{self, DecodedEntry},
    form,
    output::{CommandOutput, facts, table},
};

const PAGE_SIZE: u32 = 50;

/// Counts over the entries that a containment covers.
#[derive(Default)]
struct ContainmentEffect {
    containment: v1::ContainmentSummary,
    verdicts: BTreeMap<&'static str, u64>,
    /// Index and delay of the last event that was covered.
    last_event: Option<(u64, u64)>,
    /// Covered events that were allowed anyway. Empty in a correct ledger.
    allowed: Vec<u64>,
    /// Denied actions that ran anyway, by the index of the denial, with the first outcome that reports it.
    carried_out: BTreeMap<u64, (u64, v1::DeniedAction)>,
    /// Events that came for a sealed session.
    rejected: Vec<u64>,
    rejected_unknown: bool,
    rows: Vec<[String; 6]>,
    entries: Vec<Value>,
}

pub(super) async fn run(id: u64, tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let mut effect = ContainmentEffect::default();
    let mut after_index = 0;
    loop {
        let request = v1::AfterContainmentRequest { tenant_id: tenant.to_owned(), containment_id: id, after_index, page_size: PAGE_SIZE };
        let call = |link: Link| {
            let request = request.clone();
            async move { link.control_api().after_containment(request).await }
        };
        let page = connection.client.call(call).await?;
        effect.containment = page.containment.unwrap_or_default();
        effect.rejected_unknown = page.rejected_unknown;
        for entry in &page.entries {
            effect.take(entry)?;
        }
        if page.next_after == 0 {
            return effect.answer();
        }
        after_index = page.next_after;
    }
}

impl ContainmentEffect {
    fn take(&mut self, entry: &v1::AfterEntry) -> Result<()> {
        let core = v1::EntryCore::decode(v1::Entry::decode(entry.entry.as_slice())?.core)?;
        let described = DecodedEntry::new(&entry.entry)?;
        if let (Some(Body::Event(_)), Some(decision)) = (&core.body, &core.decision) {
            *self.verdicts.entry(describe::verdict(decision.verdict())).or_default() += 1;
            self.last_event = Some((entry.index, entry.delay_ns));
            if decision.verdict() == v1::Verdict::Allow {
                self.allowed.push(entry.index);
            }
        }
        if matches!(core.body, Some(Body::Rejection(_))) {
            self.rejected.push(entry.index);
        }
        let [index, _, kind, mut what, actor, decision] = described.row();
        if let Some(action) = &entry.carried_out {
            what = format!("{what}: {}", in_words(action));
            self.carried_out.entry(action.intent_index).or_insert_with(|| (entry.index, action.clone()));
        }
        self.rows.push([format!("+{}", describe::delay(entry.delay_ns)), index, kind, what, actor, decision]);
        self.entries.push(json!({ "index": entry.index.to_string(), "delay_ns": entry.delay_ns.to_string(), "entry": described.json()? }));
        Ok(())
    }

    /// The first line of the output: whether denied actions ran anyway. The ledger only denies; the agent's runtime enforces.
    fn violations_line(&self) -> String {
        let Some((outcome, action)) = self.carried_out.values().min_by_key(|(outcome, _)| *outcome) else {
            return "no denied action was reported as carried out\n".to_owned();
        };
        let what = in_words(action);
        let told = match self.carried_out.len() {
            1 => format!("1 action was carried out although it was denied: entry {outcome} ({what})"),
            count => format!("{count} actions were carried out although they were denied, the first by entry {outcome} ({what})"),
        };
        format!("{}\n", escape(&told))
    }

    fn answer(self) -> Result<CommandOutput> {
        let verdicts: Vec<String> = self.verdicts.iter().map(|(verdict, count)| format!("{count} {verdict}")).collect();
        let last =
            self.last_event.map_or_else(|| "none".to_owned(), |(index, delay)| format!("entry {index}, {} after", describe::delay(delay)));
        let target = self.containment.targets.first().map_or_else(String::new, describe::target);
        let allowed = match self.allowed.as_slice() {
            [] => "none".to_owned(),
            allowed => {
                format!("{} EVENTS WERE ALLOWED, the first is entry {}", allowed.len(), allowed.first().copied().unwrap_or_default())
            }
        };
        let state = if self.containment.released_by_index == 0 {
            "in force".to_owned()
        } else {
            format!("released by entry {}", self.containment.released_by_index)
        };
        let mut text = self.violations_line();
        text += &facts([
            ("containment", format!("{} {}", describe::containment_action(self.containment.action()), target)),
            ("began", describe::time(self.containment.began_unix_ns)),
            ("state", state),
            ("events since", if verdicts.is_empty() { "none".to_owned() } else { verdicts.join(", ") }),
            ("last event", last),
            ("allowed", allowed),
            ("rejected after a seal", sealed::rejected(&self.rejected, self.rejected_unknown)),
        ]);
        text.push('\n');
        text += &table(["AFTER", "ENTRY", "KIND", "WHAT", "WHO", "DECISION"], self.rows);
        let json = json!({
            "containment": form::to_json("ContainmentSummary", &self.containment)?,
            "verdicts": self.verdicts.iter().map(|(verdict, count)| ((*verdict).to_owned(), json!(count.to_string()))).collect::<serde_json::Map<_, _>>(),
            "last_event": self.last_event.map(|(index, delay)| json!({ "index": index.to_string(), "delay_ns": delay.to_string() })),
            "allowed": self.allowed.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "carried_out": self.carried_out.values().map(carried_out_json).collect::<Vec<_>>(),
            "rejected": self.rejected.iter().map(ToString::to_string).collect::<Vec<_>>(),
            "rejected_unknown": self.rejected_unknown,
            "entries": self.entries,
        });
        Ok(CommandOutput::new("proofline.containment-effect/v1", json, text))
    }
}

fn in_words(action: &v1::DeniedAction) -> String {
    let tool = if action.tool.is_empty() { "an action without a tool" } else { action.tool.as_str() };
    if action.resource.is_empty() { tool.to_owned() } else { format!("{tool} {}", action.resource) }
}

fn carried_out_json((outcome, action): &(u64, v1::DeniedAction)) -> Value {
    json!({
        "index": outcome.to_string(),
        "intent_index": action.intent_index.to_string(),
        "tool": action.tool,
        "resource": action.resource,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(index: u64, intent_index: u64, resource: &str) -> v1::AfterEntry {
        let said = v1::ActionOutcome { status: v1::OutcomeStatus::Succeeded.into(), ..Default::default() };
        let event = v1::Event { body: Some(v1::event::Body::ActionOutcome(said)), ..Default::default() };
        let core = v1::EntryCore {
            index,
            decision: Some(v1::Decision { verdict: v1::Verdict::Deny.into(), ..Default::default() }),
            body: Some(Body::Event(v1::RecordedEvent { at: None, event: event.encode_to_vec().into() })),
            ..Default::default()
        };
        let entry = v1::Entry { core: core.encode_to_vec().into(), session_root: Vec::new() }.encode_to_vec();
        let action = v1::DeniedAction { intent_index, tool: "refund".to_owned(), resource: resource.to_owned() };
        v1::AfterEntry { index, delay_ns: 1, entry, carried_out: (intent_index != 0).then_some(action) }
    }

    fn answer(entries: &[v1::AfterEntry]) -> CommandOutput {
        let mut effect = ContainmentEffect::default();
        entries.iter().for_each(|it| effect.take(it).unwrap());
        effect.answer().unwrap()
    }

    #[test]
    fn the_answer_begins_with_what_was_done_against_the_denial_each_call_once() {
        let told = answer(&[outcome(8, 0, ""), outcome(9, 5, "crm://7\u{1b}[2J"), outcome(10, 5, "crm://7"), outcome(11, 4, "crm://8")]);
        assert!(
            told.text
                .starts_with("2 actions were carried out although they were denied, the first by entry 9 (refund crm://7\\u{1b}[2J)\n"),
            "{}",
            told.text
        );
        assert_eq!(told.json["carried_out"][0], json!({ "index": "11", "intent_index": "4", "tool": "refund", "resource": "crm://8" }));
        assert_eq!(told.json["allowed"], json!([]));
        let none = answer(&[outcome(8, 0, "")]);
        assert!(none.text.starts_with("no denied action"), "{}", none.text);
    }
}
