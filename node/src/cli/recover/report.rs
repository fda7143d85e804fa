//! What the two steps of a recovery print.

use std::path::Path;

use proofline_ledger::TreeSize;
use proofline_proto::{logs, v1::Loss};
use proofline_text::shell::quote;

use super::checkpoints::{CheckpointRelation, KnownCheckpoints};

pub(super) fn planned(
    origin: &str,
    loss: &Loss,
    known: &KnownCheckpoints,
    committed: TreeSize,
    payloads: Option<String>,
    out: &Path,
) -> String {
    let entries = logs::within(loss.size);
    let uncommitted = loss.size - committed.0;
    let mut lines = vec![format!(
        "{origin} would end with {entries} entries. This node never saw {uncommitted} of them \
         committed.\n"
    )];

    lines.push("Compared with:".to_owned());
    lines.extend(known.found.iter().map(|found| {
        let relation = match found.relation {
            CheckpointRelation::Agrees => "agrees",
            CheckpointRelation::IsLonger => "LONGER than this node's log",
            CheckpointRelation::Contradicts => "CONTRADICTS this node's journal",
        };
        format!(
            "  {}: {} entries, {relation}",
            found.source,
            found.size.leaves()
        )
    }));
    lines.extend(
        known
            .silent
            .iter()
            .map(|(source, problem)| format!("  {source}: NOT COMPARED, {problem}")),
    );

    lines.push(String::new());
    lines.extend(losses(loss, known, out));
    lines.extend(payloads);
    let nodes: Vec<_> = loss.lost_nodes.iter().map(ToString::to_string).collect();
    let nodes = if nodes.is_empty() {
        "none".to_owned()
    } else {
        nodes.join(", ")
    };
    lines.push(format!("Nodes that are given up for good: {nodes}.\n"));

    lines.push(format!(
        "The log has not changed. Continue within 24 hours, with this node stopped. Run `proofline \
         access join node` on each new machine, and take the requests and {0} to the registrar who \
         keeps the CA.\n\n\
         next: proofline access admit *.request --roots roots --recovers {0}",
        quote(&out.to_string_lossy())
    ));
    lines.join("\n")
}

fn losses(loss: &Loss, known: &KnownCheckpoints, out: &Path) -> Vec<String> {
    let lost = loss.lost();
    if lost.is_empty() && loss.from_backup {
        let denied = "The new log denies every call until two responders run `proofline cluster \
                      logs confirm`.";
        return vec![format!(
            "LOST: whatever followed the backup, from entry {} on. {denied}",
            loss.size
        )];
    }
    if lost.is_empty() {
        let more = "Only a newer checkpoint could show a loss: give every --profile, --checkpoint \
                    and --archive that you have.";
        return vec![format!("No entry is known to be lost. {more}")];
    }

    let mut lines = vec![format!(
        "LOST: {} entries, {} to {}, and any after them. The new log denies every call until \
         two responders run `proofline cluster logs confirm`.",
        lost.end - lost.start,
        lost.start,
        lost.end - 1
    )];

    if loss.set_aside > 0 {
        lines.push(format!(
            "{} entries of this node are set aside in {}/set-aside, and are not continued.",
            loss.set_aside,
            out.display()
        ));
    }
    if known.agreed.0 < loss.size {
        let unchecked = loss.size - known.agreed.0;
        lines.push(format!(
            "The last {unchecked} entries that are continued may differ from the longer log. Only \
             an --archive can show that."
        ));
    }
    if !loss.later_commands.is_empty() {
        lines.push(format!(
            "{} lost entries register or revoke operators. They count, also for who may sign now.",
            loss.later_commands.len()
        ));
    }
    lines
}

pub(super) fn begun(successor: &str, loss: &Loss, plan: &Path) -> String {
    let members = if loss.nodes.len() > 1 {
        format!(
            "It adds each new node of {} once that runs `proofline access join answer --start`.",
            plan.display()
        )
    } else {
        "One disk now holds everything: add two nodes with `proofline access join node` and \
         `proofline access admit`."
            .to_owned()
    };
    let next = if loss.from_backup || !loss.lost().is_empty() {
        "every call is denied. Repeat lost revocations, containments, holds and erasures. Then a \
         responder installs the new trust policy and confirms.\n\n\
         next: proofline cluster logs confirm --reason recovered --sign-to confirm.command"
    } else {
        "readers and witnesses need a new trust policy.\n\n\
         next: proofline cluster trust-policy --install"
    };

    format!("This node is the only member of {successor}. {members}\nOnce the nodes run: {next}")
}
