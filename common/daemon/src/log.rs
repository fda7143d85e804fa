//! The log on standard error. One thread writes it, and a line that finds the queue full or cannot
//! be written is dropped and counted.

use std::{
    env,
    fs::File,
    io::{self, IsTerminal as _, Write},
    os::fd::AsFd as _,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::{Duration, Instant},
};

use tracing_subscriber::EnvFilter;

const FILTER_VARIABLE: &str = "PROOFLINE_LOG";
const QUEUE_LINES: usize = 4_096;
/// How long an ending process waits for a reader of its log.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(1);

static QUEUE: OnceLock<LineQueue> = OnceLock::new();

/// Sends the events of `tracing` to standard error. `PROOFLINE_LOG` overrides the filter. Call
/// [`flush`] before the process ends.
///
/// # Errors
/// When the process has no room for another file descriptor or thread.
pub fn init(default_filter: &str) -> io::Result<()> {
    // A descriptor of its own: a blocked write must not hold the lock of `io::stderr`.
    let started = LineQueue::start(File::from(io::stderr().as_fd().try_clone_to_owned()?))?;
    let queue = QUEUE.get_or_init(|| started);

    let (filter, filter_error) = match EnvFilter::try_from_env(FILTER_VARIABLE) {
        Ok(filter) => (filter, None),
        Err(error) => (
            EnvFilter::new(default_filter),
            env::var_os(FILTER_VARIABLE).map(|value| (value, error)),
        ),
    };

    // Log files are searched with grep.
    let has_colours =
        io::stderr().is_terminal() && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || queue)
        .with_ansi(has_colours)
        .log_internal_errors(false)
        .init();

    if let Some((value, error)) = filter_error {
        tracing::warn!(?value, %error, "PROOFLINE_LOG is not a valid log filter: using the default");
    }
    Ok(())
}

/// Writes a line to standard error, whatever the filter says. Unlike `eprintln!`, it does not panic
/// if that fails.
pub fn write_line(text: &str) {
    match QUEUE.get() {
        Some(queue) => queue.push(format!("{text}\n").into_bytes()),
        // There is nowhere to report a failure.
        None => drop(writeln!(io::stderr(), "{text}")),
    }
}

/// Waits until the queued lines are written, for two seconds at most.
pub fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.wait_until_empty();
    }
}

/// Returns how many lines were dropped since the process started.
pub fn dropped_lines() -> u64 {
    QUEUE
        .get()
        .map_or(0, |queue| queue.counts.dropped.load(Ordering::Relaxed))
}

struct LineQueue {
    lines: SyncSender<Vec<u8>>,
    counts: Arc<LineCounts>,
}

#[derive(Default)]
struct LineCounts {
    waiting: AtomicU64,
    dropped: AtomicU64,
}

impl LineQueue {
    fn start(sink: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, received) = sync_channel(QUEUE_LINES);
        let counts = Arc::<LineCounts>::default();

        let shared = Arc::clone(&counts);
        thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write_lines(&received, sink, &shared))?;
        Ok(Self { lines, counts })
    }

    fn push(&self, line: Vec<u8>) {
        self.counts.waiting.fetch_add(1, Ordering::AcqRel);
        if self.lines.try_send(line).is_err() {
            self.counts.dropped.fetch_add(1, Ordering::Relaxed);
            self.counts.waiting.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn wait_until_empty(&self) {
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        while self.counts.waiting.load(Ordering::Acquire) > 0 && Instant::now() < deadline {
            thread::sleep(FLUSH_POLL_INTERVAL);
        }
    }
}

/// The subscriber writes each event with one call.
impl Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines(lines: &Receiver<Vec<u8>>, mut sink: impl Write, counts: &LineCounts) {
    let mut reported = 0;
    for line in lines {
        let dropped = counts.dropped.load(Ordering::Relaxed);
        if dropped > reported
            && sink
                .write_all(format!("{} log lines were dropped\n", dropped - reported).as_bytes())
                .is_ok()
        {
            reported = dropped;
        }

        if sink.write_all(&line).is_err() {
            counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
        counts.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn lines_for_a_closed_pipe_are_counted() {
        let queue =
            LineQueue::start(File::options().write(true).open("/dev/full").unwrap()).unwrap();
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);

        for queue in [queue, LineQueue::start(writer).unwrap()] {
            (0..3).for_each(|_| queue.push(b"line\n".to_vec()));
            while queue.counts.waiting.load(Ordering::Acquire) > 0 {
                queue.wait_until_empty();
            }
            assert_eq!(queue.counts.dropped.load(Ordering::Relaxed), 3);
        }
    }

    #[test]
    fn unread_pipe_never_blocks_and_reports_drops() {
        const LINES: u64 = 3 * QUEUE_LINES as u64;
        let (mut reader, writer) = io::pipe().unwrap();
        let queue = LineQueue::start(writer).unwrap();

        (0..LINES).for_each(|_| queue.push(format!("{:1023}\n", "line").into_bytes()));
        let dropped = queue.counts.dropped.load(Ordering::Relaxed);
        drop(queue);

        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        let reported = text
            .lines()
            .filter_map(|line| line.strip_suffix(" log lines were dropped"))
            .map(|count| count.parse::<u64>().unwrap());
        let written = text.lines().filter(|line| line.starts_with("line")).count() as u64;
        assert!(dropped > 0);
        assert_eq!((reported.sum::<u64>(), written), (dropped, LINES - dropped));
    }
}
