//! The process's limit of open files, and the share of it for connections.
//!
//! A process that runs out of descriptors can neither accept a connection nor open a table of its
//! databases, and one that cannot write must stop. So connections get only a share, whatever the
//! configuration says.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Returns the soft limit.
pub fn limit() -> usize {
    let soft = getrlimit(Resource::Nofile).current;
    soft.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX)
}

/// Raises the soft limit to the hard one. systemd sets them to 1,024 and 524,288.
pub fn raise_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "the limit of open files could not be raised");
    }
}

/// Returns a listener's connection limit: `wanted`, capped at a share of the limit.
pub fn connections(wanted: usize, part_of_files: usize) -> usize {
    within(limit(), wanted, part_of_files)
}

fn within(limit: usize, wanted: usize, part_of_files: usize) -> usize {
    let places = wanted.min(limit / part_of_files.max(1)).max(1);
    if places < wanted {
        tracing::warn!(
            limit,
            wanted,
            places,
            "the limit of open files allows fewer connections than configured; raise it \
             (LimitNOFILE)"
        );
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_databases() {
        assert_eq!(
            [
                within(1_024, 2_048, 2),
                within(1_024, 1_024, 8),
                within(1_024, 256, 16)
            ]
            .iter()
            .sum::<usize>(),
            512 + 128 + 64
        );
        assert_eq!(within(20_000, 2_048, 2), 2_048);
        assert_eq!(within(usize::MAX, 16, 2), 16);
    }
}
