//! The resource usage of processes, read from /proc. A process that has ended is an error: counted
//! as zero, it would improve the result.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};

/// The start and end of a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasurementWindow {
    pub(crate) from: Instant,
    pub(crate) to: Instant,
}

impl MeasurementWindow {
    /// Waits for the end, and returns the processor time that the processes used in the span, in
    /// the kernel too.
    pub(crate) async fn processor_time(self, processes: &[u32]) -> Result<Duration> {
        tokio::time::sleep_until(self.from.into()).await;
        if std::env::var_os("PROFILING").is_some() {
            // profile.sh waits for this line.
            let ids: Vec<_> = processes.iter().map(u32::to_string).collect();
            eprintln!("measuring {}", ids.join(","));
        }

        let before = total_processor_time(processes)?;
        tokio::time::sleep_until(self.to.into()).await;
        Ok(total_processor_time(processes)?.saturating_sub(before))
    }
}

/// Returns the processor time that the processes and their children have used so far, in the kernel
/// too.
pub(crate) fn total_processor_time(processes: &[u32]) -> Result<Duration> {
    let with_children = |process: &u32| {
        let children = read(*process, &format!("task/{process}/children"))?;
        // The time of a child that has ended goes to its parent.
        let children = children
            .split_whitespace()
            .filter_map(|id| processor_time(id.parse().ok()?, "stat").ok());
        Ok(children.sum::<Duration>() + processor_time(*process, "stat")?)
    };
    processes.iter().map(with_children).sum()
}

/// Returns the processor time of the process's thread with this name.
pub(crate) fn thread_time(process: u32, name: &str) -> Result<Duration> {
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        let thread = format!("task/{}", thread?.file_name().display());

        // Other threads come and go.
        if read(process, &format!("{thread}/comm")).is_ok_and(|found| found.trim() == name) {
            return processor_time(process, &format!("{thread}/stat"));
        }
    }
    bail!("process {process} has no thread called {name}")
}

fn processor_time(process: u32, file: &str) -> Result<Duration> {
    let stat = read(process, file)?;
    let fields: Vec<_> = stat
        .rsplit_once(')')
        .map_or_else(Vec::new, |(_, after_name)| {
            after_name.split_whitespace().collect()
        });

    // A child keeps its entry until its parent waits for it.
    ensure!(fields.first() != Some(&"Z"), "process {process} has ended");

    // Its own and its ended children's, which Linux gives in hundredths of a second.
    let Some(times) = fields.get(11..15) else {
        bail!("/proc/{process}/{file} has no processor times");
    };
    let ticks = times
        .iter()
        .map(|it| it.parse::<u64>())
        .sum::<Result<u64, _>>()?;
    Ok(Duration::from_millis(ticks * 10))
}

/// Returns the most memory that a process has held so far.
pub(crate) fn peak_mib(process: u32) -> Result<u64> {
    mib(process, "VmHWM:")
}

pub(crate) fn memory_mib(process: u32) -> Result<u64> {
    mib(process, "VmRSS:")
}

fn mib(process: u32, field: &str) -> Result<u64> {
    let status = read(process, "status")?;
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.split_whitespace().next())
        .with_context(|| format!("process {process} has ended"))?;
    Ok(kib.parse::<u64>()? / 1024)
}

fn read(process: u32, file: &str) -> Result<String> {
    fs::read_to_string(format!("/proc/{process}/{file}"))
        .with_context(|| format!("cannot read the usage of process {process}"))
}
