//! `proofline cluster status`

use anyhow::Result;
use proofline_verifier::escape;
use proofline_views::{
    self as views, Connection,
    cluster::{ClusterHealth, clients, redundancy},
};

use super::logs::UNCONFIRMED;
use crate::{
    exit::Exit,
    output::{CommandOutput, facts, table},
};

pub(super) async fn run(connection: &Connection) -> Result<CommandOutput> {
    let report = views::cluster::status(connection).await?.value;
    let status = &report.status;

    let leader = status
        .nodes
        .iter()
        .find(|node| node.node_id == status.leader_id)
        .map_or("none", |node| node.name.as_str());
    let warned = match report.warnings.len() {
        0 => String::new(),
        1 => ", with a warning".to_owned(),
        count => format!(", with {count} warnings"),
    };
    let state = if report.unconfirmed && report.health == ClusterHealth::Healthy {
        "UNCONFIRMED: every call is denied".to_owned()
    } else {
        report.health.in_words()
    };
    let mut rows = vec![
        ("origin", status.origin.clone()),
        ("state", state + &warned),
        ("leader", leader.to_owned()),
        ("term", status.term.to_string()),
        (
            "may still fail",
            format!(
                "{} of {} nodes",
                status.failure_tolerance,
                status.nodes.len()
            ),
        ),
        ("apply version", views::cluster::version(status)),
    ];
    if let Some(reserves) = &status.redundancy {
        rows.push((
            "signing keys",
            format!(
                "{} registrars, {} responders",
                reserves.registrars, reserves.responders
            ),
        ));
        rows.push(("last backup", redundancy::last_backup(reserves)));
        rows.extend(reserves.ended_logs.iter().map(|ended| {
            (
                "ended log",
                format!("{}: {}", ended.log, redundancy::copies(ended)),
            )
        }));
    }

    let mut text = facts(rows);
    text.push('\n');
    let headings = [
        "NODE",
        "ROLE",
        "CLIENTS",
        "ENTRIES",
        "CHECKPOINT",
        "RAFT LOG",
        "CLOCK",
        "VERSION",
        "ERROR",
    ];
    text.push_str(&table(
        headings,
        status.nodes.iter().map(views::cluster::row),
    ));

    if !status.clients.is_empty() {
        let headings = [
            "CLIENT",
            "ROLES",
            "LAST CALL",
            "CERTIFICATE ENDS",
            "RELEASE",
        ];
        let rows = status.clients.iter().take(clients::NAMED_MAX);
        text.push('\n');
        text.push_str(&table(headings, rows.map(clients::row)));
    }
    if let more @ 1.. = status.clients.len().saturating_sub(clients::NAMED_MAX) {
        text.push_str(&format!("{more} more clients: --output json has all\n"));
    }

    text.extend(
        views::cluster::node_problems(&status.nodes)
            .iter()
            .map(|line| format!("\n{line}\n")),
    );
    let checking = status.nodes.iter().filter(|it| it.unchecked_entries > 0);
    text.extend(checking.map(|node| {
        let entries = proofline_proto::logs::within(node.tree_size);
        format!(
            "\n{} has checked {} of {entries} entries; the others came in a snapshot\n",
            escape(&node.name),
            entries.saturating_sub(node.unchecked_entries)
        )
    }));
    text.extend(views::cluster::unreached(&status.nodes).map(|line| format!("\n{line}\n")));
    if !report.ending.is_empty() {
        text.push('\n');
        text.extend(
            report
                .ending
                .iter()
                .map(|expiry| format!("{}\n", escape(&expiry.in_words()))),
        );
    }

    text.extend(
        report
            .warnings
            .iter()
            .map(|warning| format!("\nwarning: {}\n", escape(warning))),
    );
    for tenant in &status.tenants_without_retention {
        let argument = escape(&proofline_text::shell::quote(tenant));
        let tenant = escape(tenant);
        text.push_str(&format!(
            "\nwarning: tenant {tenant} stores content without a retention, so it is never \
             deleted. Set one with `proofline payload retention set DAYS --tenant {argument} \
             --reason REASON`, which two registrars sign\n"
        ));
    }
    text.extend(
        report
            .recovery_unchecked
            .iter()
            .map(|why| format!("\n{why}\n")),
    );
    if report.unconfirmed {
        text.push_str(UNCONFIRMED);
    }

    let exit = match report.health {
        ClusterHealth::Healthy if !report.unconfirmed && report.recovery_unchecked.is_none() => {
            Exit::Done
        }
        ClusterHealth::Healthy | ClusterHealth::Degraded(_) | ClusterHealth::Unhealthy(_) => {
            Exit::Degraded
        }
        ClusterHealth::NoLeader | ClusterHealth::NoQuorum(_) => Exit::Unreachable,
        ClusterHealth::Diverged(_) => Exit::ProvenWrong,
    };
    Ok(CommandOutput::new(text, report).with_exit(exit))
}
