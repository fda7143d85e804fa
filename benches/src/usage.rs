//! The resource usage of processes, read from /proc.

use std::time::{Duration, Instant};

/// The start and end of a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasurementWindow {
    pub(crate) from: Instant,
    pub(crate) to: Instant,
}

impl MeasurementWindow {
    /// Waits for the end, and returns the processor time that the processes used in the span, in
    /// the kernel too.
    pub(crate) async fn processor_time(self, processes: &[u32]) -> Duration {
        tokio::time::sleep_until(self.from.into()).await;
        let before = total_processor_time(processes);
        tokio::time::sleep_until(self.to.into()).await;
        total_processor_time(processes).saturating_sub(before)
    }
}

/// Returns the processor time that the processes have used so far, in the kernel too.
pub(crate) fn total_processor_time(processes: &[u32]) -> Duration {
    processes
        .iter()
        .filter_map(|process| processor_time(*process))
        .sum()
}

fn processor_time(process: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // utime and stime, which Linux gives in hundredths of a second.
    let ticks = stat
        .rsplit_once(')')?
        .1
        .split_whitespace()
        .skip(11)
        .take(2)
        .map(|it| it.parse::<u64>().ok())
        .sum::<Option<u64>>()?;
    Some(Duration::from_millis(ticks * 10))
}

/// Returns the most memory that a process has held so far.
pub(crate) fn peak_mib(process: u32) -> u64 {
    mib(process, "VmHWM:")
}

pub(crate) fn memory_mib(process: u32) -> u64 {
    mib(process, "VmRSS:")
}

fn mib(process: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .unwrap_or_default();
    line.split_whitespace()
        .next()
        .and_then(|kib| kib.parse::<u64>().ok())
        .unwrap_or(0)
        / 1024
}
