//! `proofline rules explain`: how one call is read and judged, by a ledger in memory.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_ledger::RuleSet;
use proofline_proto::v1::{self, Verdict, event::Body};
use proofline_tools::{ToolMap, needs_refusal};
use proofline_verifier::model::Currency;
use proofline_views::{
    self as views, Connection, Proto, clock::now_ns, describe, report::rules::CallExplanation,
};

use super::{pack, rehearsal::CallRehearsal};
use crate::{
    arguments::CallArguments,
    identity::default_tenant,
    output::{CommandOutput, facts, table},
};

/// The name of the tenant, session, agent and person in the ledger in memory.
const EXAMPLE: &str = "example";

#[derive(Debug, Args)]
pub(crate) struct ExplainArguments {
    /// Cedar files or shipped packs (proofline, coding-agents, airline), combined into one set
    /// [default: the rules in force]
    #[arg(value_name = "FILE")]
    rules: Vec<PathBuf>,
    #[command(flatten)]
    call: CallArguments,
    /// Person that the call is made for: SUBJECT, or "ISSUER SUBJECT"
    #[arg(long, default_value = EXAMPLE)]
    person: String,
    /// Tenant, whose exceptions apply [default: the profile's]
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: Option<String>,
    /// Assume that a token has verified the person
    #[arg(long)]
    verified: bool,
}

pub(super) async fn run(
    arguments: &ExplainArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let map = &arguments.call.map;
    let connection = connect();
    let of_profile = connection.as_ref().ok().and_then(default_tenant);
    let tenant = arguments.tenant.clone().or(of_profile);

    let (set, maps) = if arguments.rules.is_empty() {
        let connection = connection?;
        let set = views::rules::activated(None, &connection).await?.parse()?;
        (
            set.context("no rules are in force: name a file or a pack")?,
            map.load_with_activated(&connection).await?,
        )
    } else {
        (
            pack::load(&arguments.rules)?,
            map.load_if_connected(connection).await?,
        )
    };

    // A relay reads the hooks of an agent with that agent's map, whether it is activated or not.
    let mut tools = maps.selection.tools;
    let is_of_map = |tools: &ToolMap| tools.tool_names().any(|name| name == arguments.call.tool);
    if map.tools.is_empty() && arguments.call.server.is_empty() && !is_of_map(&tools) {
        let mut shipped =
            ToolMap::shipped_names().filter_map(|name| Some((name, ToolMap::shipped(name)?)));
        if let Some((name, own)) = shipped.find(|(_, own)| is_of_map(own)) {
            errln!("note: read as a call of {name}. --tools chooses another map");
            tools = own.with(tools);
        }
    }
    let call = arguments.call.classify(&tools, "")?;

    if tenant.is_none() && set.rules().any(|rule| rule.is_exception()) {
        errln!("note: no exception applies, because the profile names no tenant. Give --tenant");
    }
    let receipt = judge(
        &set,
        &call.intent,
        tenant.as_deref().unwrap_or(EXAMPLE),
        arguments,
    )?;
    let is_refused =
        receipt.verdict() == Verdict::Allow && needs_refusal(&call.intent, &receipt.findings);
    let explanation = CallExplanation {
        go: receipt.verdict() == Verdict::Allow && !is_refused,
        is_mapped: call.is_mapped,
        unreadable: call.unreadable.iter().map(ToString::to_string).collect(),
        intent: Proto(call.intent),
        receipt: Proto(receipt),
    };
    let note = "Judged as the first call of a new session, by a registered agent and an approved \
                server. Nothing was recorded.";
    Ok(
        CommandOutput::new(text(&explanation, &set, call.currency), explanation)
            .with_note(note.to_owned()),
    )
}

fn judge(
    set: &RuleSet,
    intent: &v1::ActionIntent,
    tenant: &str,
    arguments: &ExplainArguments,
) -> Result<v1::EventReceipt> {
    let example = || EXAMPLE.to_owned();
    let (issuer, subject) = views::names::split_person(&arguments.person);
    ensure!(
        !proofline_client::has_address(subject),
        "rules see the pseudonym of an address: give the result of `proofline access keys tenant \
         --pseudonym-of ADDRESS`"
    );
    let initiator = v1::Principal {
        kind: v1::PrincipalKind::Human.into(),
        issuer: issuer.to_owned(),
        subject: subject.to_owned(),
        ..Default::default()
    };
    let agent = v1::Agent {
        agent_id: example(),
        ..Default::default()
    };
    let event = v1::Event {
        event_id: vec![1; 16],
        tenant_id: tenant.to_owned(),
        observed_unix_ns: now_ns(),
        vantage: v1::Vantage::SelfReported.into(),
        session: Some(v1::SessionRef {
            session_id: example(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            initiator_verified: arguments.verified,
            agent: Some(agent),
            ..Default::default()
        }),
        body: Some(Body::ActionIntent(intent.clone())),
        ..Default::default()
    };

    let maps = ToolMap::default();
    let mut rehearsal = CallRehearsal::new(now_ns(), set.text(), &maps)?;
    rehearsal.register(&event)?;
    let (_, receipt) = rehearsal.ledger.append(&event)?;

    let reason = receipt.rejection();
    ensure!(
        reason == v1::RejectionReason::Unspecified,
        "the ledger would reject the call: {} {}",
        reason.label(),
        receipt.field
    );
    Ok(receipt)
}

fn text(explanation: &CallExplanation, set: &RuleSet, currency: Option<Currency>) -> String {
    let intent = &explanation.intent.0;
    let receipt = &explanation.receipt.0;
    let tool = intent.tool.clone().unwrap_or_default();
    let verdict = match receipt.verdict() {
        Verdict::Allow if !explanation.go => "refused, because a value is unreadable",
        verdict => describe::verdict(verdict),
    };
    let mapped = if explanation.is_mapped {
        ""
    } else {
        " (in no tool map, so rules see only its name: give --tools)"
    };
    let amount = match currency {
        Some(currency) => currency.format(intent.amount_minor),
        None if intent.amount_minor == 0 => String::new(),
        None => format!("{} minor units", intent.amount_minor),
    };

    let mut rows = vec![
        ("verdict", verdict.to_owned()),
        ("tool", format!("{}{mapped}", tool.name)),
        ("server", tool.server_id.clone()),
        ("verb", word(intent.verb().label())),
        ("tier", word(tool.tier().label())),
        ("egress", word(intent.egress().label())),
        ("amount", amount),
        (
            "records",
            Some(intent.requested_records)
                .filter(|it| *it > 0)
                .map_or_else(String::new, |it| it.to_string()),
        ),
    ];
    if let Some(outline) = &intent.outline {
        rows.insert(1, ("outline", intent.title()));
        rows.insert(2, ("effect", word(outline.effect().label())));
    }
    rows.extend(
        explanation
            .unreadable
            .iter()
            .map(|value| ("unreadable", value.clone())),
    );
    rows.extend(receipt.findings.iter().map(|finding| {
        let description = set
            .rules()
            .find(|rule| rule.id == finding.rule_id)
            .map_or("", |rule| &rule.description);
        ("finding", format!("{}  {description}", finding.rule_id))
    }));

    let resource = |resource: &v1::Resource| {
        [
            resource.uri.clone(),
            word(resource.environment().label()),
            word(resource.classification().label()),
            resource.tags.join(" "),
        ]
    };
    format!(
        "{}\n{}",
        facts(rows),
        table(
            ["RESOURCE", "ENVIRONMENT", "CLASSIFICATION", "TAGS"],
            intent.resources.iter().map(resource)
        )
    )
}

/// Writes a value of an enumeration as rules and tool maps do.
fn word(label: &str) -> String {
    label.to_ascii_lowercase().replace("unspecified", "")
}
