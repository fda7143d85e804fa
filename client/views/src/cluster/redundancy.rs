//! Warns where one more lost key or disk would be too many.

use proofline_proto::v1::{self, BackupContent};

use crate::{
    clock::{SECOND_NS, now_ns},
    describe,
};

/// A daily backup may fail once.
const BACKUP_AGE_MAX_NS: u64 = 2 * 86_400 * SECOND_NS;

/// The remedy for a backup that lacks payloads.
pub const CHOOSE_PAYLOADS: &str =
    "give the backup --payloads --keys DIR, or decline them with --without-payloads";

/// Warns of too few registrars, responders or administrators.
pub fn key_warnings(found: &v1::Redundancy) -> Vec<String> {
    let v1::Redundancy {
        registrars,
        responders,
        administrators,
        ..
    } = found;
    let admit = |role: &str| {
        format!("Admit another one with `proofline access join person NAME --signs {role}`")
    };

    let warnings = [
        (*registrars < 3).then(|| {
            format!(
                "registrar keys: {registrars}. If one is lost, nobody can replace a node or a key \
                 ever again. {}",
                admit("registrar")
            )
        }),
        (*responders < 2).then(|| {
            let blocked = if *responders == 0 {
                "stop an agent"
            } else {
                "release a containment"
            };
            format!(
                "responder keys: {responders}. Nobody can {blocked}, or confirm a recovery. {}",
                admit("responder")
            )
        }),
        (*administrators < 2).then(|| {
            format!(
                "certificates that may submit commands for all tenants: {administrators}. Without \
                 one, no command reaches the ledger. {}",
                admit("responder")
            )
        }),
    ];
    warnings.into_iter().flatten().collect()
}

pub(super) fn warnings(found: &v1::Redundancy) -> Vec<String> {
    let scarce = found
        .ended_logs
        .iter()
        .filter(|ended| ended.nodes.len() + ended.servers.len() < 2);
    let scarce = scarce.map(|ended| {
        format!(
            "log {}: {}. Copy it to a node, or serve it from a backup",
            ended.log,
            copies(ended)
        )
    });

    let is_overdue = now_ns().saturating_sub(found.last_backup_unix_ns) > BACKUP_AGE_MAX_NS;
    let backup = is_overdue.then(|| {
        "no backup in the last two days is known: run `proofline cluster backup DIR` every day"
            .to_owned()
    });

    let payloads = match found.last_backup_content() {
        BackupContent::PayloadsMissing => Some(format!(
            "the last backup lacks the payloads, such as prompts: {CHOOSE_PAYLOADS}"
        )),
        BackupContent::Unspecified if found.last_backup_unix_ns > 0 => Some(
            "the last backup may lack the payloads: upgrade the nodes and the program that makes it"
                .to_owned(),
        ),
        BackupContent::Unspecified | BackupContent::Complete | BackupContent::PayloadsDeclined => None,
    };

    key_warnings(found)
        .into_iter()
        .chain(scarce)
        .chain(backup)
        .chain(payloads)
        .collect()
}

/// Counts and names the copies of an ended log.
pub fn copies(ended: &v1::EndedLogCopies) -> String {
    let own = ended
        .nodes
        .iter()
        .filter(|it| !ended.shared_by.contains(it));
    let shared = (!ended.shared_by.is_empty()).then(|| {
        format!(
            "the shared directory (served by {})",
            ended.shared_by.join(", ")
        )
    });
    let holders: Vec<_> = own.chain(&ended.servers).cloned().chain(shared).collect();
    match holders.as_slice() {
        [] => "NO COPY responds".to_owned(),
        [only] => format!("ONE COPY, on {only}"),
        several => format!("{} copies, on {}", several.len(), several.join(", ")),
    }
}

pub fn last_backup(found: &v1::Redundancy) -> String {
    let content = match found.last_backup_content() {
        BackupContent::Unspecified | BackupContent::Complete => "",
        BackupContent::PayloadsDeclined | BackupContent::PayloadsMissing => ", without payloads",
    };
    match found.last_backup_unix_ns {
        0 => "none known".to_owned(),
        at => format!(
            "{}, {} hours ago{content}",
            describe::time(at),
            now_ns().saturating_sub(at) / SECOND_NS / 3_600
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_missing_spare_has_its_own_warning() {
        let ended = |nodes: &[&str], servers: &[&str]| {
            let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            vec![v1::EndedLogCopies {
                shared_by: Vec::new(),
                log: 0,
                nodes: owned(nodes),
                servers: owned(servers),
            }]
        };
        let (ended_logs, last_backup_unix_ns) = (ended(&["node-1"], &["cold:7443"]), now_ns());
        let safe = v1::Redundancy {
            registrars: 3,
            responders: 2,
            administrators: 2,
            ended_logs,
            last_backup_unix_ns,
            last_backup_content: BackupContent::PayloadsDeclined.into(),
            loss_reports: 0,
        };
        assert_eq!(warnings(&safe), [""; 0]);
        for (found, expected) in [
            (
                v1::Redundancy {
                    registrars: 2,
                    ..safe.clone()
                },
                "registrar keys: 2",
            ),
            (
                v1::Redundancy {
                    responders: 1,
                    ..safe.clone()
                },
                "release a containment",
            ),
            (
                v1::Redundancy {
                    responders: 0,
                    ..safe.clone()
                },
                "stop an agent",
            ),
            (
                v1::Redundancy {
                    administrators: 1,
                    ..safe.clone()
                },
                "for all tenants: 1",
            ),
            (
                v1::Redundancy {
                    ended_logs: ended(&["node-1"], &[]),
                    ..safe.clone()
                },
                "log 0: ONE COPY, on node-1",
            ),
            (
                v1::Redundancy {
                    last_backup_unix_ns: 0,
                    ..safe.clone()
                },
                "no backup",
            ),
            (
                v1::Redundancy {
                    last_backup_unix_ns: now_ns() - 2 * BACKUP_AGE_MAX_NS,
                    ..safe.clone()
                },
                "no backup",
            ),
            (
                v1::Redundancy {
                    last_backup_content: BackupContent::Unspecified.into(),
                    ..safe.clone()
                },
                "may lack the payloads",
            ),
        ] {
            assert!(
                matches!(warnings(&found).as_slice(), [only] if only.contains(expected)),
                "{expected}: {:?}",
                warnings(&found)
            );
        }
    }
}
