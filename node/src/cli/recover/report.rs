//! What the two steps of a recovery print.

use std::path::Path;

use proofline_ledger::TreeSize;
use proofline_proto::{logs, v1::Loss};

use super::checkpoints::{CheckpointRelation, KnownCheckpoints};

pub(super) fn planned(origin: &str, loss: &Loss, known: &KnownCheckpoints, committed: TreeSize, out: &Path) -> String {
    let (entries, uncommitted) = (logs::within(loss.size), loss.size - committed.0);
    let mut lines = vec![format!("{origin} would end with {entries} entries. This node never saw {uncommitted} of them committed.\n")];
    lines.push("Compared with:".to_owned());
    lines.extend(known.found.iter().map(|found| {
        let relation = match found.relation {
            CheckpointRelation::Agrees => "agrees",
            CheckpointRelation::IsLonger => "LONGER than this node's log",
            CheckpointRelation::Contradicts => "CONTRADICTS this node's journal",
        };
        format!("  {}: {} entries, {relation}", found.source, found.size.leaves())
    }));
    lines.extend(known.silent.iter().map(|(source, problem)| format!("  {source}: NOT COMPARED, {problem}")));
    lines.push(String::new());
    lines.extend(losses(loss, known, out));
    let nodes: Vec<_> = loss.lost_nodes.iter().map(ToString::to_string).collect();
    lines.push(format!("Nodes that are given up for good: {}.\n", if nodes.is_empty() { "none".to_owned() } else { nodes.join(", ") }));
    lines.push(format!(
        "The log has not changed. To continue, within 24 hours and with this node stopped:\n  1. two registrars: proofline cluster logs sign {0}/order \
         --signer ID=KEY\n  2. a new root for the peers: proofline ca new-peer-root\n  3. proofline-node recover begin --config FILE --plan {0}",
        out.display()
    ));
    lines.join("\n")
}

fn losses(loss: &Loss, known: &KnownCheckpoints, out: &Path) -> Vec<String> {
    let lost = loss.lost();
    if lost.is_empty() && loss.from_backup {
        let denied = "The new log denies every action until two responders run `proofline cluster logs confirm`.";
        return vec![format!("LOST: whatever followed the backup, from entry {} on, and all payloads. {denied}", loss.size)];
    }
    if lost.is_empty() {
        let more = "Only a newer checkpoint could show a loss: give every --profile, --checkpoint and --archive that you have.";
        return vec![format!("No entry is known to be lost. {more}")];
    }
    let mut lines = vec![format!(
        "LOST: {} entries, {} to {}, and any after them. The new log denies every action until two responders run `proofline cluster logs confirm`.",
        lost.end - lost.start,
        lost.start,
        lost.end - 1
    )];
    if loss.from_backup {
        lines.push("All payloads are lost: a backup has none.".to_owned());
    }
    if loss.set_aside > 0 {
        lines.push(format!("{} entries of this node are set aside in {}/set-aside, and are not continued.", loss.set_aside, out.display()));
    }
    if known.agreed.0 < loss.size {
        let unchecked = loss.size - known.agreed.0;
        lines.push(format!(
            "The last {unchecked} entries that are continued may differ from the longer log. Only an --archive can show that."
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

pub(super) fn begun(successor: &str, loss: &Loss) -> String {
    let mut steps = vec!["start this node", "give readers and witnesses a new policy: proofline cluster trust-policy"];
    if loss.from_backup || !loss.lost().is_empty() {
        steps.push(
            "every action is denied: repeat lost revocations, containments, holds and erasures, then run proofline cluster logs confirm",
        );
    }
    steps.push("add two nodes with new ids, because one disk now holds everything: proofline access join node, proofline access admit");
    let steps: Vec<_> = (1..).zip(steps).map(|(number, step)| format!("  {number}. {step}")).collect();
    format!("This node is the only member of {successor}. Next:\n{}", steps.join("\n"))
}
