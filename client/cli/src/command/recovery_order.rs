//! The order that `proofline-node recover plan` writes, and that two registrars sign.

use std::{fs, path::Path};

use anyhow::{Context as _, Result};
use itertools::Itertools as _;
use proofline_client::{IfExists, write_file};
use proofline_proto::{logs, v1};
use proofline_text::shell::quote;
use proofline_verifier::decode_canonical;
use proofline_views::{cluster::logs::verifier_key, command_file::CommandFile, describe};
use prost::Message as _;

use crate::output::facts;

/// The plan's folder in a node's directory that `access admit --nodes` wrote.
pub(super) const PLAN: &str = "restore-plan";

pub(super) fn read(file: &Path) -> Result<CommandFile> {
    let no_order = || {
        format!(
            "{} is not an order of `proofline-node recover plan`",
            file.display()
        )
    };
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    let command =
        CommandFile::new(decode_canonical("SignedCommand", &bytes).with_context(no_order)?)
            .with_context(no_order)?;
    in_words(&command).with_context(no_order)?;
    Ok(command)
}

pub(super) fn write(file: &Path, order: CommandFile) -> Result<()> {
    write_file(
        file,
        &order.into_signed().encode_to_vec(),
        IfExists::Replaced,
    )
    .with_context(|| file.display().to_string())
}

/// Says who continues, and with which command.
pub(super) fn next_step(order: &CommandFile, file: &Path) -> String {
    let plan = file
        .parent()
        .filter(|plan| *plan != Path::new(""))
        .unwrap_or(Path::new("."));
    let shown = plan.to_string_lossy();
    if !order.is_signed_by_enough() {
        return format!(
            "two registrars must sign: take {shown} to the next\n\
             next: proofline cluster logs sign {}\n",
            quote(&file.to_string_lossy())
        );
    }

    let node = plan
        .parent()
        .filter(|node| plan.ends_with(PLAN) && node.file_name().is_some());
    match node {
        Some(node) => format!(
            "move each node's directory to its machine, and start it there like this one\n\
             next: proofline access join answer {} --start\n",
            quote(&node.to_string_lossy())
        ),
        None => format!(
            "take {shown} to the node that made it. If `access admit --nodes` made it, put it back, \
             and run `proofline access join answer DIRECTORY --start` on each node instead\n\
             next: proofline-node recover begin --plan {} --start\n",
            quote(&shown)
        ),
    }
}

/// Describes the order from its signed bytes.
pub(super) fn in_words(command: &CommandFile) -> Result<String> {
    let order = command.end_log().context("it does not end a log")?;
    let loss = order.loss.as_ref().context("it names no loss")?;

    let mut lines = vec![
        ("log that ends", command.origin().to_owned()),
        (
            "keeps",
            format!(
                "{} entries, root {}",
                logs::within(loss.size),
                hex::encode(&loss.root)
            ),
        ),
        ("lost", lost_entries(loss)),
        ("set aside", describe::count(loss.set_aside, "entry")),
        ("lost nodes", loss.lost_nodes.iter().join(", ")),
        (
            "successor",
            verifier_key(&order.successor_origin, &order.log_public_key)?,
        ),
        ("begins at", describe::time(loss.at_unix_ns)),
    ];

    lines.extend(loss.nodes.iter().map(|node| {
        (
            "with node",
            format!(
                "{} {}, key {}",
                node.node_id,
                node.name,
                hex::encode(&node.public_key)
            ),
        )
    }));
    lines.extend(
        loss.later_commands
            .iter()
            .map(|command| ("still counts", describe::command_detail(command))),
    );
    lines.extend([
        ("reason", order.reason.clone()),
        ("signed by", command.signers().join(", ")),
    ]);

    Ok(facts(lines))
}

pub(super) fn lost_entries(loss: &v1::Loss) -> String {
    match loss.lost() {
        lost if lost.is_empty() && loss.from_backup => {
            format!("every entry after the backup, from {} on", lost.start)
        }
        lost if lost.is_empty() => "none that a known checkpoint covers".to_owned(),
        lost => format!(
            "at least {}: entries {} to {}",
            lost.end - lost.start,
            lost.start,
            lost.end - 1
        ),
    }
}
