//! Writes a history as it happens.
//!
//! A line is queued for the file before the operation that it announces is sent, so a crash of the
//! harness leaves a history whose open operations are known. Memory is bounded: with
//! [`QUEUE_CAPACITY`] lines queued, the workload blocks.

use std::{
    fs::File,
    io::{self, BufWriter, Write as _},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
    time::Instant,
};

use tokio::sync::{mpsc, oneshot};

use super::{
    fault::{Fault, FaultEvidence, FaultId, Installed, Mark},
    header::RunHeader,
    line::Line,
    operation::{Action, Observed, Outcome},
    value::{Moment, NodeId, OperationId, Process},
};

/// Lines that may wait for the disk.
const QUEUE_CAPACITY: usize = 4_096;

/// How much a finished recorder wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteStats {
    /// Lines.
    pub lines: u64,
    /// Bytes.
    pub bytes: u64,
}

/// Records one run. Clones record into the same file.
#[derive(Clone, Debug)]
pub struct Recorder {
    lines: mpsc::Sender<WriterCommand>,
    began: Instant,
    numbers: Arc<IdCounters>,
}

#[derive(Debug, Default)]
struct IdCounters {
    operation: AtomicU64,
    process: AtomicU64,
    fault: AtomicU64,
}

#[derive(Debug)]
enum WriterCommand {
    Line(Box<Line>),
    Finish(oneshot::Sender<io::Result<WriteStats>>),
}

impl Recorder {
    /// Begins a new history file.
    ///
    /// # Errors
    /// When the file exists, or cannot be written.
    pub fn create(path: &Path, header: RunHeader) -> io::Result<Self> {
        let file = File::options().write(true).create_new(true).open(path)?;
        let (lines, waiting) = mpsc::channel(QUEUE_CAPACITY);
        let mut writer = HistoryWriter {
            out: BufWriter::new(file),
            written: WriteStats { lines: 0, bytes: 0 },
            failed: None,
        };
        writer.write(&Line::Run(header))?;
        writer.out.flush()?;
        let _: JoinHandle<()> = std::thread::Builder::new()
            .name("history".to_owned())
            .spawn(move || writer.run(waiting))?;
        Ok(Self {
            lines,
            began: Instant::now(),
            numbers: Arc::default(),
        })
    }

    /// Returns the moment that it is now.
    pub fn now(&self) -> Moment {
        Moment(u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Begins a new process.
    pub fn actor(&self) -> Actor {
        Actor {
            process: self.next_process(),
            recorder: self.clone(),
            has_open_operation: false,
        }
    }

    fn next_process(&self) -> Process {
        Process(self.numbers.process.fetch_add(1, Ordering::Relaxed))
    }

    /// Records that a fault begins. Dropped without an end, it counts as indeterminate.
    pub async fn fault(&self, fault: Fault, targets: &[NodeId], detail: &str) -> OpenFault {
        let id = FaultId(self.numbers.fault.fetch_add(1, Ordering::Relaxed));
        let (targets, detail) = (targets.to_vec(), detail.to_owned());
        self.line(Line::Fault {
            id,
            fault,
            targets,
            detail,
            at: self.now(),
        })
        .await;
        OpenFault {
            id,
            recorder: self.clone(),
        }
    }

    /// Records something that was seen from outside.
    pub async fn mark(&self, what: Mark) {
        self.line(Line::Mark {
            at: self.now(),
            what,
        })
        .await;
    }

    /// Ends the recording. What is recorded later is lost.
    ///
    /// On return: every line so far is on the disk.
    ///
    /// # Errors
    /// When any line could not be written: then the history is not whole, and proves nothing.
    pub async fn finish(&self) -> io::Result<WriteStats> {
        let (sender, answer) = oneshot::channel();
        let ended = || io::Error::other("the recorder ended before");
        self.lines
            .send(WriterCommand::Finish(sender))
            .await
            .map_err(|_| ended())?;
        answer.await.map_err(|_| ended())?
    }

    async fn line(&self, line: Line) {
        // Fails only when the recorder has finished; the history ended there.
        let _ = self.lines.send(WriterCommand::Line(Box::new(line))).await;
    }
}

/// One process: it has at most one operation open.
#[derive(Debug)]
pub struct Actor {
    recorder: Recorder,
    process: Process,
    /// An operation was begun and has no definite end.
    has_open_operation: bool,
}

impl Actor {
    /// Records that an operation begins: call it before anything is sent.
    ///
    /// If the last operation has no definite end, its process is retired and a new one continues.
    pub async fn begin(&mut self, node: NodeId, action: Action) -> OpenOperation<'_> {
        let id = self.invoke(node, action).await;
        OpenOperation { id, actor: self }
    }

    /// As [`begin`](Self::begin), for an operation that ends elsewhere: the process goes with it.
    pub async fn begin_detached(mut self, node: NodeId, action: Action) -> DetachedOperation {
        let id = self.invoke(node, action).await;
        DetachedOperation { id, actor: self }
    }

    async fn invoke(&mut self, node: NodeId, action: Action) -> OperationId {
        if std::mem::replace(&mut self.has_open_operation, true) {
            self.process = self.recorder.next_process();
        }
        let id = OperationId(
            self.recorder
                .numbers
                .operation
                .fetch_add(1, Ordering::Relaxed),
        );
        let (process, at) = (self.process, self.recorder.now());
        self.recorder
            .line(Line::Invoke {
                id,
                process,
                node,
                at,
                action,
            })
            .await;
        id
    }

    /// Returns the recorder.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }
}

/// An invoked operation. If it is dropped without an end, its outcome is unknown.
#[derive(Debug)]
pub struct OpenOperation<'a> {
    id: OperationId,
    actor: &'a mut Actor,
}

impl OpenOperation<'_> {
    /// Returns its number.
    pub fn id(&self) -> OperationId {
        self.id
    }

    /// Records what a stream brought.
    pub async fn observe(&self, what: Observed) {
        let recorder = &self.actor.recorder;
        recorder
            .line(Line::Observe {
                id: self.id,
                at: recorder.now(),
                what,
            })
            .await;
    }

    /// Records that the operation ended: call it as soon as the answer is there.
    pub async fn end(self, outcome: Outcome) {
        self.actor.has_open_operation = matches!(outcome, Outcome::Info { .. });
        let recorder = &self.actor.recorder;
        recorder
            .line(Line::Return {
                id: self.id,
                at: recorder.now(),
                outcome,
            })
            .await;
    }
}

/// An operation that owns its actor, so that it can end elsewhere. If it is dropped without an end,
/// its outcome is unknown.
#[derive(Debug)]
pub struct DetachedOperation {
    id: OperationId,
    actor: Actor,
}

impl DetachedOperation {
    /// Records that the operation ended, and gives the process back.
    pub async fn end(mut self, outcome: Outcome) -> Actor {
        OpenOperation {
            id: self.id,
            actor: &mut self.actor,
        }
        .end(outcome)
        .await;
        self.actor
    }
}

/// A fault that was begun.
#[derive(Debug)]
pub struct OpenFault {
    id: FaultId,
    recorder: Recorder,
}

impl OpenFault {
    /// Records the end of the fault, with its outcome and evidence.
    pub async fn end(self, installed: Installed, evidence: FaultEvidence) {
        self.recorder
            .line(Line::FaultEnd {
                id: self.id,
                at: self.recorder.now(),
                installed,
                evidence,
            })
            .await;
    }
}

/// The thread that writes.
struct HistoryWriter {
    out: BufWriter<File>,
    written: WriteStats,
    failed: Option<io::Error>,
}

impl HistoryWriter {
    fn run(mut self, mut waiting: mpsc::Receiver<WriterCommand>) {
        loop {
            let step = match waiting.try_recv() {
                Ok(step) => Some(step),
                // Nothing waits: what was written so far survives a crash of this process.
                Err(_) => {
                    self.write_line(|writer| writer.out.flush());
                    waiting.blocking_recv()
                }
            };
            match step {
                Some(WriterCommand::Line(line)) => self.write_line(|writer| writer.write(&line)),
                Some(WriterCommand::Finish(answer)) => {
                    // The caller has stopped waiting.
                    let _ = answer.send(self.finish());
                    return;
                }
                None => return,
            }
        }
    }

    fn write_line(&mut self, write: impl FnOnce(&mut Self) -> io::Result<()>) {
        if self.failed.is_none() {
            self.failed = write(self).err();
        }
    }

    fn write(&mut self, line: &Line) -> io::Result<()> {
        let mut text = serde_json::to_vec(line)?;
        text.push(b'\n');
        self.out.write_all(&text)?;
        self.written.lines += 1;
        self.written.bytes += text.len() as u64;
        Ok(())
    }

    fn finish(&mut self) -> io::Result<WriteStats> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        self.out.flush()?;
        self.out.get_ref().sync_all()?;
        Ok(self.written)
    }
}
