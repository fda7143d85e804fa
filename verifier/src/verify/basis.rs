//! What a verdict rests on: who vouches for the times, and what the reader's policy requires.

use proofline_proofs::{
    Attestation, Attestations, Attester, Checkpoint, EventRun, Integrity, Policy, Quorum, Registry,
    VerifiedCheckpoint, is_own_node,
};
use proofline_proto::logs;

use super::facts::fact;
use crate::describe::duration;
use crate::markup::count;
use crate::model::{Dating, DatingFault, HOUR_NS, SECOND_NS, SuspectStretch};
use crate::report::{Fact, Report, UNPROVEN};
use crate::rfc3339;

/// Name of the facts that say what outsiders confirm about the times.
pub(crate) const TIME: &str = "time";
/// Name of the facts that say what they do not confirm.
pub(crate) const TIME_DOUBT: &str = "time in doubt";
/// Name of the fact about the reader's policy.
pub(crate) const POLICY: &str = "policy";
/// Stretches that are named; the rest are counted.
const STRETCHES_MAX: usize = 5;

const UNATTESTED: &str = "nobody outside vouches for the times: they are the operator's claim, and the whole record may have been written just before its export";
const FALSE_TIME: &str = "so the commit time is false";
const UNCONFIRMED: &str = "that no root of yours confirms (--timestamp-roots)";
const LIMIT: &str = "a timestamp or cosignature shows only that entries existed. It excludes neither omissions nor a second history";

/// Says when some entries existed, according to those whom the reader trusts.
pub(super) fn time_facts(entries: Vec<EventRun>, attestations: &Attestations) -> Vec<Fact> {
    let dating = Dating::new(entries, &attestations.trusted);
    let untrusted = (attestations.untrusted_timestamps > 0).then(|| {
        let timestamps = count(attestations.untrusted_timestamps, "timestamp", "timestamps");
        format!("the file has {timestamps} {UNCONFIRMED}")
    });
    if dating.attesters.is_empty() {
        let doubts = [UNATTESTED.to_owned()].into_iter().chain(untrusted);
        return doubts.map(|doubt| fact(TIME_DOUBT, doubt)).collect();
    }

    let attesters: Vec<_> = dating.attesters.iter().map(name).collect();
    let entries = if dating.has_unstamped() {
        "every stamped entry"
    } else {
        "every entry"
    };
    let hours = count(
        dating.delay_max_ns.div_ceil(HOUR_NS).max(1),
        "hour",
        "hours",
    );
    let statement = format!(
        "{entries} existed no later than {hours} after its commit time, according to {}",
        attesters.join(" and ")
    );

    // The gravest doubts must not be among those that are only counted.
    let mut suspect = dating.suspect;
    suspect.sort_by_key(|stretch| {
        (
            stretch.fault != DatingFault::NotStamped,
            stretch.fault != DatingFault::DatedAfterStamp,
            std::cmp::Reverse(stretch.distance_ns),
        )
    });
    let further = suspect.len().saturating_sub(STRETCHES_MAX) as u64;
    let further = (further > 0).then(|| {
        format!(
            "{} stamped late, or dated after the stamp",
            count(further, "more stretch is", "more stretches are")
        )
    });
    let doubts = suspect
        .iter()
        .take(STRETCHES_MAX)
        .map(describe)
        .chain(further)
        .chain(untrusted);

    let mut facts = vec![fact(TIME, statement)];
    facts.extend(doubts.map(|doubt| fact(TIME_DOUBT, doubt)));
    facts.push(fact(TIME, LIMIT));
    facts
}

/// Without a container, a proof has no attestations but the cosignatures of its checkpoint. Only a
/// registry, or the policy's group of nodes, tells a witness from a node.
pub(super) fn witnesses(
    checkpoint: &VerifiedCheckpoint,
    policy: &Policy,
    registries: &[Registry],
) -> Attestations {
    let can_tell = !registries.is_empty() || policy.group("nodes").is_some();
    let cosigners = checkpoint.cosigners.iter();
    let witnesses =
        cosigners.filter(|cosigner| can_tell && !is_own_node(&cosigner.name, policy, registries));
    let trusted = witnesses.map(|witness| Attestation {
        attester: Attester::Witness(witness.name.clone()),
        first_index: logs::start(checkpoint.size.0),
        checkpoint: Checkpoint {
            origin: checkpoint.origin.clone(),
            size: checkpoint.size,
            root: checkpoint.root,
        },
        unix_ns: witness.unix_s.saturating_add(1).saturating_mul(SECOND_NS),
        token: Vec::new(),
    });
    Attestations {
        trusted: trusted.collect(),
        untrusted_timestamps: 0,
    }
}

impl Report {
    /// Returns whether a trusted attestation shows that a commit time is false.
    pub(crate) fn has_false_time(&self) -> bool {
        let mut facts = self.facts.iter();
        facts.any(|fact| fact.name == TIME_DOUBT && fact.value.contains(FALSE_TIME))
    }

    /// Makes the exit code 4 unless outsiders whom the reader trusts date every entry in time.
    pub fn require_time(&mut self) {
        let is_doubt = |fact: &Fact| fact.name == TIME_DOUBT && !fact.value.ends_with(UNCONFIRMED);
        let is_dated =
            self.facts.iter().any(|fact| fact.name == TIME) && !self.facts.iter().any(is_doubt);
        if !is_dated && self.integrity() == Integrity::Verified {
            self.facts
                .push(fact(UNPROVEN, "the time, which --require-time asks for"));
        }
    }
}

/// Gives the policy's fingerprint, and says whose signatures it requires.
pub(super) fn policy_fact(policy: &Policy, registries: &[&Registry]) -> Fact {
    let required = match policy.quorum() {
        Quorum::NotAsked => {
            "no cosignature: whoever holds the log key can sign any history".to_owned()
        }
        Quorum::Of(name) => format!("a cosignature of {}", requirement(name, policy, registries)),
    };
    fact(
        POLICY,
        format!(
            "{}; beside the log key, it requires {required}",
            policy.fingerprint()
        ),
    )
}

fn requirement(name: &str, policy: &Policy, registries: &[&Registry]) -> String {
    let is_own = |name: &str| {
        policy.group(name).is_none() && is_own_node(name, policy, registries.iter().copied())
    };
    let Some((needed, members)) = policy.group(name) else {
        let role = if is_own(name) {
            "the ledger's own node"
        } else {
            "the witness"
        };
        return format!("{role} {name}");
    };

    if members.iter().all(|member| is_own(member)) {
        return format!(
            "{needed} of the ledger's own nodes ({})",
            members.join(", ")
        );
    }
    let parts: Vec<_> = members
        .iter()
        .map(|member| requirement(member, policy, registries))
        .collect();
    if needed == parts.len() {
        parts.join(" and of ")
    } else {
        format!("{needed} of these: ({})", parts.join("; "))
    }
}

fn name(attester: &Attester) -> String {
    match attester {
        Attester::Authority(subject) => format!("the timestamp authority {subject}"),
        Attester::Witness(name) => format!("the witness {name}"),
    }
}

fn describe(stretch: &SuspectStretch) -> String {
    let time = |unix_ns: u64| rfc3339::format_seconds(unix_ns / SECOND_NS);
    let (first, last) = (stretch.first, stretch.last);
    let entries = if first.index == last.index {
        format!("entry {}, dated {}", first.index, time(first.unix_ns))
    } else {
        format!(
            "entries {} to {}, dated {} to {}",
            first.index,
            last.index,
            time(first.unix_ns),
            time(last.unix_ns)
        )
    };
    let stamped = stretch.stamped_unix_ns.map_or_else(String::new, time);
    let distance = duration(stretch.distance_ns);

    match stretch.fault {
        DatingFault::StampedLate => format!(
            "stamped up to {distance} late, so possibly made up or rewritten at any time until \
             {stamped}: {entries}"
        ),
        DatingFault::DatedAfterStamp => {
            format!("dated up to {distance} after the stamp of {stamped}, {FALSE_TIME}: {entries}")
        }
        DatingFault::NotStamped => format!("not yet stamped: {entries}"),
    }
}
