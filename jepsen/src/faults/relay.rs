//! A relay under steady load, and operator mistakes with it. The history and the log show whether
//! its events arrived.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow};
use proofline_cluster::{PlannedRelay, RelaySettings};
use tokio::time::{Instant, sleep};

use super::{FaultOutcome, payloads::files_under};
use crate::{
    history::{Mark, RELAY_COLLECTOR, Recorder},
    nodes::{CLIENT_PORT, Disk, Fleet},
    program,
    random::Random,
    relay::{POLL, Relay, RelayCaller},
    schedule::{Fault, Planned},
};

const DISK_MEBIBYTES: u64 = 128;
/// How long the relay may take for what needs the ledger, while other lanes break the cluster.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(180);
/// How long it may take for what needs only its disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(15);
/// Sizes on both sides of the ledger's limit for an event.
const LARGE_BYTES: [usize; 4] = [50_000, 59_900, 61_000, 200_000];
/// What a relay says, and ends with, when another copy of its directory has written to the ledger.
const STALE: (&str, i32) = ("is out of date", 1);

/// Runs the relay, gives it work, and injects its faults. The work pauses while a fault needs it
/// to.
#[derive(Debug)]
pub struct RelayLane {
    // Fields are dropped in this order: the processes end before their disk is unmounted.
    relay: Relay,
    /// Has the copy of the directory, and runs only as a clone.
    spare: Relay,
    disk: Disk,
    caller: RelayCaller,
    random: Random,
    profile: PathBuf,
    recorder: Recorder,
    /// What the relay did wrong, beside what the log shows.
    pub failures: Vec<String>,
}

impl RelayLane {
    /// Registers a relay with the running cluster, and starts it on a disk of its own.
    ///
    /// # Errors
    /// When it is not registered, or does not start.
    pub async fn start(fleet: &Fleet, run: &str, seed: u64) -> Result<Self> {
        let planned = PlannedRelay::add(
            &fleet.plan,
            RelaySettings {
                name: RELAY_COLLECTOR,
                ..RelaySettings::default()
            },
        )
        .await?;
        let disk = Disk::create(
            &fleet.directory().join("disks/relay.img"),
            &planned.config.with_file_name("disk"),
            DISK_MEBIBYTES,
        )?;
        let configure = |name| {
            Relay::configure(
                &planned,
                name,
                &disk.path().join(name),
                run,
                &fleet.directory().join("logs"),
            )
        };
        let (mut relay, spare) = (configure("relay-a")?, configure("relay-b")?);
        relay.start().await?;
        let (caller, random) = (
            RelayCaller::new(fleet.recorder().actor()),
            Random::new(seed, "relay"),
        );
        let (profile, recorder) = (
            fleet.plan.profile(RELAY_COLLECTOR),
            fleet.recorder().clone(),
        );
        Ok(Self {
            relay,
            spare,
            disk,
            caller,
            random,
            profile,
            recorder,
            failures: Vec::new(),
        })
    }

    /// Sends events and tool calls for a while.
    ///
    /// # Errors
    /// When the relay ends, or takes no outcome.
    pub async fn work(&mut self, duration: Duration) -> Result<()> {
        let until = Instant::now() + duration;
        while Instant::now() < until {
            self.check_runs()?;
            if self.random.below(5) > 0 {
                self.caller
                    .report(&self.relay, self.random.between(1, 3))
                    .await;
            } else if let Some(call) = self.caller.ask(&self.relay).await {
                self.report_outcome(&call, 10).await?;
            }
            sleep(Duration::from_millis(self.random.between(20, 200))).await;
        }
        Ok(())
    }

    /// Injects a fault, brings the relay back as docs/operating/run-a-relay.md says, and returns
    /// what was seen.
    ///
    /// # Errors
    /// When the harness could not do its part, or the relay did not: that is in `failures`, too.
    pub async fn inject(&mut self, planned: &Planned) -> Result<FaultOutcome> {
        match planned.fault {
            Fault::RelayOversized => self.send_oversized().await,
            Fault::RelayOldCopy => self.restore_old_copy(planned.duration).await,
            Fault::RelayClone => self.run_clone(planned.duration).await,
            Fault::RelayDiskFull => self.fill_disk(planned.duration).await,
            Fault::RelayPowerLoss => self.lose_power(planned.duration).await,
            Fault::RelayBitFlip => self.flip_bit().await,
            _ => Ok(FaultOutcome::skipped("not a fault of the relay")),
        }
    }

    /// Lets the relay deliver what it has, and ends it.
    pub async fn finish(&mut self) {
        if self.failures.is_empty() {
            // What goes wrong is in `failures`.
            drop(self.drain().await);
        }
        self.relay.kill();
        self.spare.kill();
    }

    async fn send_oversized(&mut self) -> Result<FaultOutcome> {
        let (mut refused, mut outcomes) = (0, 0);
        for bytes in LARGE_BYTES {
            refused += u64::from(!self.caller.annotate(&self.relay, bytes).await);
            if let Some(call) = self.caller.ask(&self.relay).await {
                self.report_outcome(&call, bytes).await?;
                outcomes += 1;
            }
        }
        self.drain().await?;
        Ok(FaultOutcome::counted(
            [("events_refused", refused), ("large_outcomes", outcomes)],
            "",
        ))
    }

    async fn restore_old_copy(&mut self, age: Duration) -> Result<FaultOutcome> {
        let waiting = self.copy_directory().await?;
        self.work(age).await?;
        // What only the newer directory has would be lost by the operator, not by the relay.
        self.drain().await?;
        self.relay.kill();
        let refused = self.continue_on_copy().await?;
        Ok(FaultOutcome::counted(
            [("waiting_in_copy", waiting)],
            if refused {
                "refused to run, and was recovered"
            } else {
                "ran on"
            },
        ))
    }

    async fn run_clone(&mut self, duration: Duration) -> Result<FaultOutcome> {
        let waiting = self.copy_directory().await?;
        self.spare.start().await?;
        let (began, mut both_took) = (Instant::now(), 0);
        while self.relay.ended()?.is_none() && self.spare.ended()?.is_none() {
            if began.elapsed() > LEDGER_TIMEOUT {
                return Err(self.fail("and its clone both keep running"));
            }
            let took = [
                self.caller.report(&self.relay, 1).await,
                self.caller.report(&self.spare, 1).await,
            ];
            both_took += u64::from(took == [true, true]);
            sleep(POLL).await;
        }
        let has_clone_won = self.spare.ended()?.is_none();
        if has_clone_won {
            std::mem::swap(&mut self.relay, &mut self.spare);
        }
        if !is_stale(&mut self.spare)? {
            return Err(self.fail(&format!(
                "has a copy that ended without naming the reason: {}",
                self.spare.last_words()
            )));
        }
        self.work(duration).await?;
        self.drain().await?;
        // The copy that stopped may have acknowledged events of its own.
        self.relay.kill();
        self.continue_on_copy().await?;
        let story = if has_clone_won {
            "the first relay stopped"
        } else {
            "the clone stopped"
        };
        Ok(FaultOutcome::counted(
            [
                ("waiting_in_copy", waiting),
                ("acknowledged_by_both", both_took),
            ],
            story,
        ))
    }

    async fn fill_disk(&mut self, duration: Duration) -> Result<FaultOutcome> {
        self.disk.fill()?;
        let (until, mut calls) = (Instant::now() + duration, Vec::new());
        let (mut refused, mut unhealthy) = (0, 0);
        while Instant::now() < until {
            self.check_runs()?;
            if !self.caller.annotate(&self.relay, 20_000).await {
                refused += 1;
                unhealthy += u64::from(matches!(self.relay.health().await, Ok((503, _))));
                calls.extend(self.caller.ask(&self.relay).await);
            }
            sleep(POLL).await;
        }
        self.disk.release()?;
        if refused > 0 && unhealthy == 0 {
            return Err(self.fail(&format!(
                "refused {refused} events on a full disk, and /v1/health never answered 503"
            )));
        }
        let until = Instant::now() + DISK_TIMEOUT;
        while !self.caller.report(&self.relay, 1).await {
            self.wait(until, "takes no events although its disk has room again")
                .await?;
        }
        for call in &calls {
            self.report_outcome(call, 10).await?;
        }
        Ok(FaultOutcome::counted(
            [("events_refused", refused)],
            format!("{} calls were allowed meanwhile", calls.len()),
        ))
    }

    async fn lose_power(&mut self, duration: Duration) -> Result<FaultOutcome> {
        let waiting = self.build_backlog().await;
        self.relay.kill();
        let lost = self.disk.lose_power()?;
        sleep(duration).await;
        self.relay.start().await?;
        self.drain().await?;
        Ok(FaultOutcome::counted(
            [("waiting", waiting), ("bytes_lost", lost.bytes_lost)],
            "",
        ))
    }

    /// Queues events while the relay's profile names no node, and damages one in the middle.
    async fn flip_bit(&mut self) -> Result<FaultOutcome> {
        self.drain().await?;
        self.relay.stop().await?;
        let profile = fs::read_to_string(&self.profile)?;
        fs::write(
            &self.profile,
            profile.replace(&format!(":{CLIENT_PORT}"), ":1"),
        )?;
        self.relay.start().await?;

        self.caller.report(&self.relay, 3).await;
        self.caller.report(&self.relay, 1).await;
        let session = self.caller.last_session();
        self.caller.report(&self.relay, 3).await;
        let waiting = self.relay.health().await?.1;
        self.relay.stop().await?;
        fs::write(&self.profile, profile)?;

        let copies = if waiting >= 7 {
            flip_in_each(&self.relay.data, &session)?
        } else {
            0
        };
        self.relay.start().await?;
        let records = self.relay.damaged_records().await?;
        self.recorder
            .mark(Mark::RelayDamageReported { records })
            .await;
        if copies > 0 && records == 0 {
            return Err(self.fail(&format!(
                "does not report that the event of {session} is damaged"
            )));
        }

        self.drain().await?;
        Ok(FaultOutcome::counted(
            [("copies_damaged", copies), ("records_reported", records)],
            "",
        ))
    }

    /// Sends events faster than the ledger takes them, and returns how many wait.
    async fn build_backlog(&mut self) -> u64 {
        for _ in 0..20 {
            for _ in 0..5 {
                self.caller
                    .report(&self.relay, self.random.between(1, 3))
                    .await;
            }
            if let Ok((_, waiting @ 2..)) = self.relay.health().await {
                return waiting;
            }
        }
        0
    }

    /// Gives the spare a copy of the directory as a snapshot of the machine would, and returns how
    /// many events waited just before.
    async fn copy_directory(&mut self) -> Result<u64> {
        let waiting = self.build_backlog().await;
        self.relay.process()?.pause()?;
        let until = Instant::now() + DISK_TIMEOUT;
        while !self.relay.process()?.is_paused() {
            self.wait(until, "cannot be paused").await?;
        }
        let text = |path: &PathBuf| path.display().to_string();
        program::run(
            "cp",
            &[
                "--archive",
                &text(&self.relay.data),
                &text(&self.spare.data),
            ],
        )?;
        program::run("sync", &["--file-system", &text(&self.spare.data)])?;
        self.relay.process()?.resume()?;
        Ok(waiting)
    }

    /// Removes the directory of the relay, which has ended, and runs it on the copy until that has
    /// delivered everything. Returns whether that took `proofline-relay recover`.
    async fn continue_on_copy(&mut self) -> Result<bool> {
        fs::remove_dir_all(&self.relay.data)?;
        std::mem::swap(&mut self.relay, &mut self.spare);
        self.relay.start().await?;
        let until = Instant::now() + LEDGER_TIMEOUT;
        // It may find out late that it is stale. Once it has delivered a new event, it is not.
        let mut has_new_event = false;
        while self.relay.ended()?.is_none() {
            has_new_event = has_new_event || self.caller.report(&self.relay, 1).await;
            if has_new_event && matches!(self.relay.health().await, Ok((200, 0))) {
                return Ok(false);
            }
            self.pause_before(
                until,
                "neither delivers nor stops on a copy of its directory",
            )
            .await?;
        }
        if !is_stale(&mut self.relay)? {
            return Err(self.fail("ended on a copy of its directory without naming the reason"));
        }
        while let Err(error) = self.relay.run_command("recover").await {
            self.pause_before(until, &format!("cannot be recovered ({error:#})"))
                .await?;
        }
        self.relay.start().await?;
        self.drain().await?;
        Ok(true)
    }

    /// An allowed call has run, so its caller repeats the report until the relay takes it.
    async fn report_outcome(&mut self, call: &str, bytes: usize) -> Result<()> {
        let until = Instant::now() + DISK_TIMEOUT;
        while !self.caller.report_outcome(&self.relay, call, bytes).await {
            self.wait(
                until,
                &format!("does not take the outcome of {call}, which it allowed"),
            )
            .await?;
        }
        Ok(())
    }

    async fn drain(&mut self) -> Result<()> {
        let until = Instant::now() + LEDGER_TIMEOUT;
        while !matches!(self.relay.health().await, Ok((200, 0))) {
            self.wait(until, "does not deliver what it acknowledged")
                .await?;
        }
        Ok(())
    }

    /// As [`Self::pause_before`], for a relay that must keep running.
    async fn wait(&mut self, deadline: Instant, failure: &str) -> Result<()> {
        self.check_runs()?;
        self.pause_before(deadline, failure).await
    }

    /// Waits before the next retry. After the deadline, `failure` describes what the relay does
    /// wrong.
    async fn pause_before(&mut self, deadline: Instant, failure: &str) -> Result<()> {
        if Instant::now() >= deadline {
            return Err(self.fail(failure));
        }
        sleep(POLL).await;
        Ok(())
    }

    fn check_runs(&mut self) -> Result<()> {
        self.relay.ended()?.map_or(Ok(()), |status| {
            Err(self.fail(&format!("ended ({status}), and no fault explains it")))
        })
    }

    fn fail(&mut self, what: &str) -> anyhow::Error {
        self.failures.push(format!(
            "the relay {what}; its last words: {}",
            self.relay.last_words()
        ));
        anyhow!("the relay's faults ended early")
    }
}

fn is_stale(relay: &mut Relay) -> Result<bool> {
    let (reason, code) = STALE;
    Ok(
        relay.ended()?.and_then(|status| status.code()) == Some(code)
            && relay.last_words().contains(reason),
    )
}

/// Flips a bit of a text wherever a database has it, and returns how often that is. Only one copy
/// is current.
fn flip_in_each(data: &Path, text: &str) -> Result<u64> {
    let mut copies = 0;
    for file in files_under(data)?
        .into_iter()
        .filter(|file| file.ends_with("records.redb"))
    {
        let mut bytes = fs::read(&file)?;
        for at in memchr::memmem::find_iter(&bytes, text).collect::<Vec<_>>() {
            bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= 1);
            copies += 1;
        }
        fs::write(&file, bytes)?;
    }
    Ok(copies)
}
