//! Detects reboots: unsynced writes are lost only if the operating system stops.

use std::{fs, sync::OnceLock};

const LINUX: &str = "/proc/sys/kernel/random/boot_id";

/// Returns the boot id. On a system without one, every process start counts as a reboot.
pub(super) fn id() -> &'static [u8] {
    static ID: OnceLock<Vec<u8>> = OnceLock::new();
    ID.get_or_init(|| {
        let known = fs::read_to_string(LINUX)
            .ok()
            .map(|text| text.trim().as_bytes().to_vec());
        known
            .filter(|id| !id.is_empty())
            .unwrap_or_else(|| uuid::Uuid::now_v7().as_bytes().to_vec())
    })
}
