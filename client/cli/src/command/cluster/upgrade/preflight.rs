//! Checks what the changelog asks of an operator who raises the apply version.
//!
//! Each finding is only a warning, so that a script that upgrades keeps working.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use proofline_ledger::{BundleFile, Mode, RuleProblem, RuleSet};
use proofline_proto::{feature::Feature, v1};
use proofline_tools::ToolMap;
use proofline_views::{
    self as views, Connection, Listing,
    clock::{HOUR_NS, now_ns},
    cluster::redundancy,
    error::could_not_check,
    lineage::{self, Completeness, Window, WindowBound},
    names,
    retention::WaitingErasures,
    rules::format_problems,
};

use crate::command::{access::operator::clear_subject_warning, rules::pack::PACKS};

const BACKUP_AGE_MAX_HOURS: u64 = 24;
/// How far back to look for rules that fail.
const RECENT_NS: u64 = 7 * 24 * HOUR_NS;

/// Facts whose values change at the upgrade that brings a feature, and how.
const CHANGED_FACTS: [(Feature, &[&str], &str); 5] = [
    (
        Feature::UnknownFacts,
        &["session_records"],
        "will hold a tool's later calls in a session once its records could not be counted",
    ),
    (
        Feature::UnreadableCalls,
        &["amount"],
        "will stop a payment that its tool map cannot read",
    ),
    (
        Feature::DailyLimits,
        &["session_records"],
        "may fire one call earlier, because records will count when they are requested",
    ),
    (
        Feature::VolumeFacts,
        &["bytes_read", "session_bytes_read"],
        "may begin to fire, because relays and imports now measure each result",
    ),
    (
        Feature::VolumeFacts,
        &["turn_calls", "turn_writes", "turn_first_read"],
        "may fire less often, because a person's prompt will end a turn",
    ),
];

/// Returns the warnings for an upgrade to apply version `to`, and one for each check that failed
/// to run.
pub(super) async fn warnings(to: u32, connection: &Connection) -> Vec<String> {
    // Signing into a file also works offline.
    let connection = connection.with_short_timeout();
    let (cluster, rules, tenants) = tokio::join!(
        check_cluster(&connection),
        check_rules(to, &connection),
        check_tenants(to, &connection)
    );

    [
        ("the cluster's health and its last backup", cluster),
        ("the rules and tool maps", rules),
        ("the erasures, holds and keys of the tenants", tenants),
    ]
    .into_iter()
    .flat_map(|(topic, found)| found.unwrap_or_else(|error| vec![could_not_check(topic, &error)]))
    .collect()
}

async fn check_cluster(connection: &Connection) -> Result<Vec<String>> {
    let report = views::cluster::status(connection).await?.value;
    let mut warnings = Vec::new();

    let problems = report.problems();
    if !problems.is_empty() {
        warnings.push(format!(
            "the cluster needs attention: {}. See `proofline cluster status`",
            problems.join("; ")
        ));
    }

    if !connection.is_development() {
        warnings.extend(check_backup(report.status.redundancy.as_ref()));
    }
    Ok(warnings)
}

/// Lists what was signed under the earlier meanings, which the new defaults leave alone.
async fn check_tenants(to: u32, connection: &Connection) -> Result<Vec<String>> {
    let feature = Feature::StandingErasures;
    if !feature.is_in(to) || feature.is_in(connection.apply_version().await?) {
        return Ok(Vec::new());
    }

    let collectors = views::collector::list(None, connection).await?.value;
    let mut holds = BTreeMap::new();
    let mut warnings = Vec::new();
    for tenant in collectors.tenants() {
        let list = views::retention::holds(&tenant, Listing::Active, connection).await?;
        let in_force = views::containment::list(&tenant, Listing::Active, connection).await?;
        let is_in_force = |id| {
            in_force
                .value
                .containments
                .iter()
                .any(|it| it.containment_id == id)
        };
        for hold in list.holds.iter().filter(|it| it.containment_id != 0) {
            holds.insert(
                hold.hold_id,
                (hold.containment_id, is_in_force(hold.containment_id)),
            );
        }

        let mut lines = WaitingErasures::read(&tenant, connection).await.lines();
        if names::had_several_sets(&tenant, connection).await? {
            lines.push(
                "its relays have had different keys. Merge them with `proofline access keys tenant \
                 --add FILE`, and repeat the erasures and containments of persons"
                    .to_owned(),
            );
        }
        warnings.extend(lines.iter().map(|line| format!("tenant {tenant}: {line}")));
    }

    let operators = views::registry::operators(connection)
        .await?
        .value
        .operators;
    let active = operators.iter().filter(|it| it.revoked_at_index == 0);
    warnings.extend(active.filter_map(|it| {
        let warning = clear_subject_warning(it.operator.as_ref()?)?;
        Some(warning.trim_start_matches("warning: ").to_owned())
    }));

    warnings.extend(holds.iter().map(|(hold, (containment, is_in_force))| {
        if *is_in_force {
            format!(
                "containment {containment} is in force. When you release it, add --with-hold, or \
                 hold {hold} will stay"
            )
        } else {
            format!(
                "hold {hold} outlasts the release of containment {containment}, and defers \
                 erasures and expiry. To end it: proofline payload hold release {hold}"
            )
        }
    }));
    Ok(warnings)
}

fn check_backup(reported: Option<&v1::Redundancy>) -> Option<String> {
    let Some(reported) = reported else {
        let error = anyhow!("the node does not report it");
        return Some(could_not_check("the last backup", &error));
    };

    let age_ns = now_ns().saturating_sub(reported.last_backup_unix_ns);
    (age_ns > BACKUP_AGE_MAX_HOURS * HOUR_NS).then(|| {
        format!(
            "no backup in the last {BACKUP_AGE_MAX_HOURS} hours (last backup: {}). Run `proofline \
             cluster backup DIR`",
            redundancy::last_backup(reported)
        )
    })
}

async fn check_rules(to: u32, connection: &Connection) -> Result<Vec<String>> {
    let active = views::rules::activated(None, connection).await?.value;
    let Some(set) = active.parse()? else {
        return Ok(Vec::new());
    };

    let mut warnings = Vec::new();
    for (name, text) in PACKS {
        warnings.extend(check_pack(name, text, &set, to).unwrap_or_else(|problems| {
            let error = anyhow!(format_problems(name, &problems));
            Some(could_not_check("a shipped pack", &error))
        }));
    }

    let maps = active.bundled_maps();
    warnings.extend(ToolMap::shipped_names().filter_map(|name| check_map(name, &maps)));
    if Feature::MapsInForce.is_in(to) && !Feature::MapsInForce.is_in(active.apply_version) {
        warnings.extend(check_maps_in_force(&maps, connection).await?);
        if maps.is_empty() && set.rule("code-destroys").is_some() {
            warnings.push(
                "the pack coding-agents is active without its tool maps. After the upgrade, add \
                 them with `proofline rules activate coding-agents --add --reason upgrade`"
                    .to_owned(),
            );
        }
    }

    if Feature::ErrorsStop.is_in(to) && !Feature::ErrorsStop.is_in(active.apply_version) {
        let failing = check_failing_rules(&set, connection).await;
        let unchecked = |error| vec![could_not_check("which rules fail to evaluate", &error)];
        warnings.extend(failing.unwrap_or_else(unchecked));
    }

    for (feature, facts, change) in CHANGED_FACTS {
        if feature.is_in(to) && !feature.is_in(active.apply_version) {
            let read = facts.iter().filter(|fact| set.reads(fact));
            warnings.extend(read.map(|fact| {
                format!(
                    "rules that read `{fact}` {change}. Check their limits in `proofline rules show`"
                )
            }));
        }
    }
    Ok(warnings)
}

/// Names the rules that have lately failed to evaluate, which has not stopped the calls so far.
async fn check_failing_rules(set: &RuleSet, connection: &Connection) -> Result<Vec<String>> {
    let window = Window {
        from: Some(WindowBound::UnixNs(now_ns().saturating_sub(RECENT_NS))),
        to: None,
        purpose: "checking an upgrade".to_owned(),
    };

    let stopping = set
        .rules()
        .filter(|it| it.stops() && it.mode == Mode::Enforce);
    let stopping = Vec::from_iter(stopping.map(|it| it.id.as_str()));
    let mut failures = BTreeMap::<String, u64>::new();
    let mut gap = None;
    for tenant in views::collector::list(None, connection)
        .await?
        .value
        .tenants()
    {
        let keys = stopping
            .iter()
            .map(|id| lineage::key(&tenant, v1::Dimension::Rule, id));
        let results = lineage::each_entry(&Vec::from_iter(keys), &window, connection, |entry| {
            let allowed = entry
                .decision
                .iter()
                .filter(|it| it.verdict() == v1::Verdict::Allow);
            let failed = allowed
                .flat_map(|it| &it.findings)
                .filter(|it| it.kind() == v1::FindingKind::RuleError);
            failed.for_each(|it| *failures.entry(it.rule_id.clone()).or_default() += 1);
        })
        .await?;

        let mut incomplete = results
            .iter()
            .filter(|it| it.completeness() != Completeness::Complete);
        gap = gap.or(incomplete.next().map(|it| anyhow!(it.detail())));
    }

    let unchecked = gap.map(|it| could_not_check("whether further rules fail to evaluate", &it));
    let warnings = failures.iter().map(|(rule, count)| {
        format!(
            "rule {rule} has failed to evaluate on {count} allowed calls in the last week, and will \
             stop such calls. Correct it, or add @on_error(\"alert\")"
        )
    });
    Ok(warnings.chain(unchecked).collect())
}

/// Warns if a shipped pack is active, and activating it again would change a rule.
fn check_pack(
    name: &str,
    text: &str,
    active: &RuleSet,
    to: u32,
) -> Result<Option<String>, Vec<RuleProblem>> {
    let pack = RuleSet::parse(text)?;

    // The log does not record a rule's pack, and a few equal ids may be chance.
    let in_force: Vec<_> = pack
        .rules()
        .filter_map(|rule| active.rule(&rule.id))
        .collect();
    if in_force.len() * 2 <= pack.rules().count() {
        return Ok(None);
    }

    // The remedy must not begin to enforce a pack that only observes.
    let (pack, option) = if in_force.iter().all(|rule| rule.mode == Mode::Observe) {
        (pack.observing()?, " --observe")
    } else {
        (pack, "")
    };
    let pack = pack.for_version(to)?;

    let stale: Vec<_> = pack
        .rules()
        .map(|rule| rule.id.as_str())
        .filter(|id| active.source(id) != pack.source(id))
        .collect();
    Ok((!stale.is_empty()).then(|| {
        format!(
            "the active pack {name} differs from the shipped one in {}. Unless these are your own \
             changes, run `proofline rules activate {name} --add{option} --reason upgrade` after \
             the upgrade",
            stale.join(", ")
        )
    }))
}

/// Warns if an active tool map has the name of a shipped one, and another text.
fn check_map(name: &str, files: &[BundleFile]) -> Option<String> {
    let shipped = ToolMap::shipped_files(name)?.map(|(_, text)| text);
    let active: Vec<_> = files
        .iter()
        .filter(|file| file.tool_maps.iter().any(|map| map == name))
        .map(|file| file.text.as_str())
        .collect();

    (!active.is_empty() && active != shipped).then(|| {
        format!(
            "the active tool map {name} differs from the shipped one. Unless it is your own, \
             upgrade the relays, then give `--add --tools {name}` to `proofline rules activate`"
        )
    })
}

/// Names the maps whose amounts become unreadable, and the collectors that get no more ALLOW.
async fn check_maps_in_force(maps: &[BundleFile], connection: &Connection) -> Result<Vec<String>> {
    let mut warnings = Vec::from_iter(maps.iter().filter_map(|file| {
        let problem = file.text.parse::<ToolMap>().ok()?.missing_units()?;
        Some(format!(
            "calls will be unreadable by the tool map {}: {problem}",
            file.name
        ))
    }));
    if maps.is_empty() {
        return Ok(warnings);
    }

    let clients = connection
        .client
        .send(&v1::ClusterStatusRequest {})
        .await?
        .clients;
    let names_its_maps = |collector: &v1::RegisterCollector| {
        let own = clients
            .iter()
            .filter(|it| it.spiffe_id == collector.spiffe_id);
        own.max_by_key(|it| it.last_call_unix_ns)
            .is_some_and(|it| Feature::MapsInForce.is_in(it.apply_version_known))
    };
    let collectors = views::collector::list(None, connection)
        .await?
        .value
        .collectors;
    let active = collectors.iter().filter(|it| it.revoked_at_index == 0);
    let older = active
        .filter_map(|it| it.registration.as_ref())
        .filter(|it| !names_its_maps(it));

    warnings.extend(older.map(|collector| {
        format!(
            "collector {0} is not known to use the activated tool maps, so none of its calls may be \
             allowed. Upgrade it. If it states its intents itself, run after the upgrade: proofline \
             access collector map-exemption {0} on --tenant {1} --reason REASON",
            collector.collector_id, collector.tenant_id
        )
    }));
    Ok(warnings)
}
