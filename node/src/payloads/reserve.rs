//! Disk space that the payload store leaves free. It shares the disk with the Raft log, and a node
//! that cannot write its log exits.

use std::path::Path;

use super::VaultError;

const GIB: u64 = 1 << 30;
/// The default reserve is the disk size divided by this.
const DEFAULT_DIVISOR: u64 = 20;
/// Lower bound of the default reserve.
const DEFAULT_BYTES_MIN: u64 = GIB;
/// Upper bound of the default reserve.
const DEFAULT_BYTES_MAX: u64 = 16 * GIB;

/// How much of its disk the payload store never fills.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskReserve {
    /// A twentieth of the disk, at least 1 GiB, at most 16 GiB.
    Default,
    /// A fixed number of bytes.
    Bytes(u64),
}

impl DiskReserve {
    fn bytes_for(self, disk_bytes: u64) -> u64 {
        match self {
            Self::Default => {
                (disk_bytes / DEFAULT_DIVISOR).clamp(DEFAULT_BYTES_MIN, DEFAULT_BYTES_MAX)
            }
            Self::Bytes(bytes) => bytes,
        }
    }

    /// Returns how many bytes of the disk under a directory are free beyond the reserve.
    pub(super) fn available_bytes(self, directory: &Path) -> Result<u64, VaultError> {
        let failed = |source: rustix::io::Errno| VaultError::File {
            action: "checking free space at",
            path: directory.to_owned(),
            source: source.into(),
        };
        let disk = rustix::fs::statvfs(directory).map_err(failed)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        Ok(free.saturating_sub(self.bytes_for(disk.f_blocks.saturating_mul(disk.f_frsize))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_reserve_is_a_bounded_share_of_disk() {
        let reserves = [10, 40, 1_000].map(|size| DiskReserve::Default.bytes_for(size * GIB));
        assert_eq!(reserves, [GIB, 2 * GIB, 16 * GIB]);
        assert_eq!(DiskReserve::Bytes(7).bytes_for(GIB), 7);
    }
}
