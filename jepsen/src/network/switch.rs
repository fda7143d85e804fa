//! The switch: one thread that forwards packets between namespaces.
//!
//! ```text
//! TUN of a node --> conditions of its link --> heap by due time --> TUN of the other node
//! ```
//! Invariants: packets of one link leave in arrival order, except for those that are reordered at
//! random; a change of conditions is in force when the call returns; packets already in flight
//! under the old conditions still arrive.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    io::{self, Read as _, Write as _},
    net::Ipv4Addr,
    os::unix::net::UnixStream,
    sync::mpsc,
    thread::JoinHandle,
    time::{Duration, Instant},
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tappers::linux::Tun;
use thiserror::Error;

use super::{
    Link, Port,
    conditions::{ConnectionPolicy, LinkConditions, LinkCounts},
    packet,
};
use crate::random::Random;

/// Packets that may be on their way at once.
const UNDER_WAY_MAX: usize = 100_000;
/// Packets that are taken from one device before the others get their turn.
const TURN_PACKETS: usize = 64;
/// Longest packet.
const PACKET_BYTES_MAX: usize = 65_536;
/// How long the switch sleeps at most.
const IDLE: Duration = Duration::from_secs(1);
/// Pause of the whole switch when the system refuses to wait for devices.
const REFUSED: Duration = Duration::from_millis(1);

/// A failure of the switch.
#[derive(Debug, Error)]
pub enum SwitchError {
    #[error("the switch cannot be started: {0}")]
    Start(#[from] io::Error),
    /// Its thread is gone.
    #[error("the switch has ended")]
    Ended,
}

enum SwitchCommand {
    Set(Vec<(Link, LinkConditions)>, mpsc::SyncSender<()>),
    Clear(mpsc::SyncSender<()>),
    Counts(mpsc::SyncSender<BTreeMap<Link, LinkCounts>>),
    Stop,
}

/// A running switch. It stops when this is dropped.
#[derive(Debug)]
pub struct Switch {
    control: SwitchControl,
    thread: Option<JoinHandle<()>>,
}

/// Changes the conditions of a running switch. Cheap to clone.
#[derive(Debug)]
pub struct SwitchControl {
    requests: mpsc::Sender<SwitchCommand>,
    wake: UnixStream,
}

impl Switch {
    /// Starts forwarding between devices, whose ports are 0, 1, 2 and so on. `seed` decides all
    /// random choices.
    pub fn start(seed: u64, devices: Vec<Tun>) -> Result<Self, SwitchError> {
        let (wake, woken) = UnixStream::pair()?;
        woken.set_nonblocking(true)?;
        let (requests, asked) = mpsc::channel();
        let mut forwarding = PacketForwarder::new(seed, devices, asked, woken);
        let thread = std::thread::Builder::new()
            .name("switch".to_owned())
            .spawn(move || forwarding.run())?;
        Ok(Self {
            control: SwitchControl { requests, wake },
            thread: Some(thread),
        })
    }

    /// Returns what changes its conditions.
    ///
    /// # Errors
    /// [`SwitchError`] when the system has no more descriptors.
    pub fn control(&self) -> Result<SwitchControl, SwitchError> {
        self.control.duplicate()
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        // A thread that is gone needs no stopping.
        let _ = self.control.requests.send(SwitchCommand::Stop);
        let _ = self.control.wake.write_all(&[0]);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl SwitchControl {
    /// Returns another handle to the same switch.
    ///
    /// # Errors
    /// [`SwitchError`] when the system has no more descriptors.
    pub fn duplicate(&self) -> Result<Self, SwitchError> {
        Ok(Self {
            requests: self.requests.clone(),
            wake: self.wake.try_clone()?,
        })
    }

    /// Sets the conditions of some links; the others keep theirs. In force on return.
    pub fn set(&self, links: &[Link], conditions: LinkConditions) -> Result<(), SwitchError> {
        let changes = links.iter().map(|link| (*link, conditions)).collect();
        self.ask(|answer| SwitchCommand::Set(changes, answer))
    }

    /// Lets every link forward everything at once. In force on return.
    pub fn clear(&self) -> Result<(), SwitchError> {
        self.ask(SwitchCommand::Clear)
    }

    /// Returns what each link did since the start.
    pub fn counts(&self) -> Result<BTreeMap<Link, LinkCounts>, SwitchError> {
        self.ask(SwitchCommand::Counts)
    }

    fn ask<T>(
        &self,
        request: impl FnOnce(mpsc::SyncSender<T>) -> SwitchCommand,
    ) -> Result<T, SwitchError> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.requests
            .send(request(answer))
            .map_err(|_| SwitchError::Ended)?;
        (&self.wake).write_all(&[0])?;
        answered.recv().map_err(|_| SwitchError::Ended)
    }
}

/// A packet in flight, ordered by due time and then by arrival.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct InFlightPacket {
    due: Instant,
    number: u64,
    link: Link,
    packet: Vec<u8>,
}

/// The state of one directed link.
struct LinkState {
    conditions: LinkConditions,
    counts: LinkCounts,
    random: Random,
    last_due: Option<Instant>,
}

struct PacketForwarder {
    devices: Vec<Tun>,
    links: BTreeMap<Link, LinkState>,
    in_flight: BinaryHeap<Reverse<InFlightPacket>>,
    number: u64,
    commands: mpsc::Receiver<SwitchCommand>,
    woken: UnixStream,
    buffer: Vec<u8>,
}

impl PacketForwarder {
    fn new(
        seed: u64,
        devices: Vec<Tun>,
        commands: mpsc::Receiver<SwitchCommand>,
        woken: UnixStream,
    ) -> Self {
        let ports = || (0..devices.len()).map(Port);
        let pairs = ports()
            .flat_map(|from| ports().map(move |to| Link { from, to }))
            .filter(|link| link.from != link.to);
        let state = |link: Link| LinkState {
            conditions: LinkConditions::default(),
            counts: LinkCounts::default(),
            random: Random::new(seed, &format!("link {} to {}", link.from.0, link.to.0)),
            last_due: None,
        };
        let links = pairs.map(|link| (link, state(link))).collect();
        Self {
            devices,
            links,
            in_flight: BinaryHeap::new(),
            number: 0,
            commands,
            woken,
            buffer: vec![0; PACKET_BYTES_MAX],
        }
    }

    fn run(&mut self) {
        loop {
            let ready = self.wait();
            for place in ready {
                self.take_turn(Port(place));
            }
            self.deliver(Instant::now());
            // The switch stops when its control is dropped.
            if self.answer().is_none() {
                return;
            }
        }
    }

    /// Waits until a device has packets, a command arrives, or a packet is due, and returns the
    /// devices that have packets.
    fn wait(&mut self) -> Vec<usize> {
        let until = self.in_flight.peek().map_or(IDLE, |Reverse(first)| {
            first
                .due
                .saturating_duration_since(Instant::now())
                .min(IDLE)
        });
        let timeout = Timespec {
            tv_sec: i64::try_from(until.as_secs()).unwrap_or(1),
            tv_nsec: until.subsec_nanos().into(),
        };
        let mut waiting: Vec<PollFd<'_>> = self
            .devices
            .iter()
            .map(|device| PollFd::new(device, PollFlags::IN))
            .collect();
        waiting.push(PollFd::new(&self.woken, PollFlags::IN));
        if poll(&mut waiting, Some(&timeout)).is_err() {
            std::thread::sleep(REFUSED);
            return Vec::new();
        }
        let ready = waiting.iter().take(self.devices.len()).enumerate();
        ready
            .filter(|(_, fd)| fd.revents().contains(PollFlags::IN))
            .map(|(place, _)| place)
            .collect()
    }

    fn take_turn(&mut self, from: Port) {
        for _ in 0..TURN_PACKETS {
            let Some(device) = self.devices.get(from.0) else {
                return;
            };
            let Ok(length) = device.recv(&mut self.buffer) else {
                return;
            };
            let packet = self.buffer.get(..length).unwrap_or_default().to_vec();
            if let Some(to) = packet::destination(&packet).and_then(|address| self.port_of(address))
            {
                self.accept(Link { from, to }, packet);
            }
        }
    }

    fn port_of(&self, address: Ipv4Addr) -> Option<Port> {
        (0..self.devices.len())
            .map(Port)
            .find(|port| port.address() == address)
    }

    /// Applies the link's conditions to a packet. Random numbers are drawn in a fixed order, so a
    /// seed treats the same packets the same way.
    fn accept(&mut self, link: Link, mut packet: Vec<u8>) {
        let now = Instant::now();
        let Some(state) = self.links.get_mut(&link) else {
            return;
        };
        let LinkConditions {
            cut,
            calls,
            delay,
            jitter,
            loss,
            duplication,
            reordering,
            alteration,
        } = state.conditions;
        let is_call_cut = match calls {
            ConnectionPolicy::Pass => false,
            ConnectionPolicy::NotOpened => packet::opens(&packet),
            ConnectionPolicy::Cut => packet::is_of_caller(&packet),
        };
        if cut || is_call_cut {
            state.counts.cut += 1;
            return;
        }
        if state.random.happens(loss) {
            state.counts.lost += 1;
            return;
        }
        if self.in_flight.len() >= UNDER_WAY_MAX {
            state.counts.overflowed += 1;
            return;
        }
        if state.random.happens(alteration) && packet::alter(&mut packet, &mut state.random) {
            state.counts.altered += 1;
        }
        let copies = if state.random.happens(duplication) {
            2
        } else {
            1
        };
        state.counts.duplicated += copies - 1;
        let extra = state
            .random
            .below(u64::try_from(jitter.as_nanos()).unwrap_or(u64::MAX));
        let due = now + delay + Duration::from_nanos(extra);
        let overtakes =
            state.random.happens(reordering) && state.last_due.is_some_and(|last| last > now);
        let due = if overtakes {
            state.counts.reordered += 1;
            now
        } else {
            state.last_due.map_or(due, |last| due.max(last))
        };
        state.counts.delayed += u64::from(due > now);
        state.last_due = state.last_due.max(Some(due));
        for _ in 0..copies {
            self.number += 1;
            self.in_flight.push(Reverse(InFlightPacket {
                due,
                number: self.number,
                link,
                packet: packet.clone(),
            }));
        }
    }

    fn deliver(&mut self, now: Instant) {
        while self
            .in_flight
            .peek()
            .is_some_and(|Reverse(first)| first.due <= now)
        {
            let Some(Reverse(InFlightPacket { link, packet, .. })) = self.in_flight.pop() else {
                return;
            };
            let (Some(device), Some(state)) =
                (self.devices.get(link.to.0), self.links.get_mut(&link))
            else {
                continue;
            };
            match device.send(&packet) {
                Ok(_) => state.counts.delivered += 1,
                Err(_) => state.counts.overflowed += 1,
            }
        }
    }

    /// Handles the pending commands. Returns `None` if the switch is to stop.
    fn answer(&mut self) -> Option<()> {
        let mut wakes = [0; 64];
        while self.woken.read(&mut wakes).is_ok_and(|read| read > 0) {}
        loop {
            let request = match self.commands.try_recv() {
                Ok(request) => request,
                Err(mpsc::TryRecvError::Empty) => return Some(()),
                Err(mpsc::TryRecvError::Disconnected) => return None,
            };
            // A caller that has gone needs no response.
            match request {
                SwitchCommand::Set(changes, done) => {
                    for (link, conditions) in changes {
                        self.set(link, conditions);
                    }
                    let _ = done.send(());
                }
                SwitchCommand::Clear(done) => {
                    let links: Vec<Link> = self.links.keys().copied().collect();
                    links
                        .into_iter()
                        .for_each(|link| self.set(link, LinkConditions::default()));
                    let _ = done.send(());
                }
                SwitchCommand::Counts(answer) => {
                    let _ = answer.send(
                        self.links
                            .iter()
                            .map(|(link, state)| (*link, state.counts))
                            .collect(),
                    );
                }
                SwitchCommand::Stop => return None,
            }
        }
    }

    fn set(&mut self, link: Link, conditions: LinkConditions) {
        if let Some(state) = self.links.get_mut(&link) {
            state.conditions = conditions;
        }
    }
}
