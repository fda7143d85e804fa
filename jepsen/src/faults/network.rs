//! Partitions and bad links, by the switch.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use proofline_proto::v1::NodeRole;
use tokio::time::{Instant, sleep};

use super::FaultOutcome;
use crate::{
    history::NodeId,
    network::{ConnectionPolicy, Link, LinkConditions, LinkCounts, Partition, Port, SwitchControl},
    nodes::{ClusterObserver, ClusterView, Place},
    random::{PerMille, Random},
    schedule::{Fault, Planned},
};

/// How long links stay up or down while they flap, in milliseconds.
const FLAP_MS: (u64, u64) = (200, 2_000);

/// Injects faults of the network.
#[derive(Debug)]
pub struct NetworkLane {
    /// Changes the switch.
    pub control: SwitchControl,
    /// Asks the nodes how they are.
    pub observer: ClusterObserver,
    /// Where the nodes are.
    pub nodes: Vec<Port>,
    /// Where the clients are.
    pub clients: Port,
}

/// Longer than the others wait for a leader that is silent.
const LEADER_GONE: Duration = Duration::from_secs(3);

impl NetworkLane {
    /// Returns the slots that a fault targets, with their nodes; none if it does not apply.
    pub async fn targets(&self, planned: &Planned) -> Vec<(Place, Option<NodeId>)> {
        let view = self.observer.view().await;
        let node_at = |place| {
            (
                place,
                view.as_ref()
                    .and_then(|view: &ClusterView| view.node_at(place)),
            )
        };
        match planned.fault {
            Fault::IsolateLeader
            | Fault::DeafLeader
            | Fault::DeafLeaderBriefly
            | Fault::MuteLeader => view
                .as_ref()
                .and_then(|view| Some(node_at(view.leader()?.1)))
                .into_iter()
                .collect(),
            // The node with the highest id, because its vote wins a tie, and the leader.
            Fault::CannotCall => {
                let Some(view) = &view else { return Vec::new() };
                let places = (0..self.nodes.len()).map(|place| node_at(Place(place)));
                let last = places.max_by_key(|(_, node)| *node);
                let leads = view
                    .leader()
                    .map(|(_, place)| node_at(place))
                    .filter(|leads| Some(*leads) != last);
                last.into_iter().chain(leads).collect()
            }
            // The leader, and a learner if there is one: with it, the leader has no majority among
            // three voters either.
            Fault::Split => {
                let Some((_, leader)) = view.as_ref().and_then(ClusterView::leader) else {
                    return Vec::new();
                };
                let others = (0..self.nodes.len())
                    .map(|step| Place((planned.place.0 + step) % self.nodes.len()))
                    .filter(|it| *it != leader);
                let is_voter = |node| {
                    view.as_ref()
                        .zip(node)
                        .and_then(|(view, node)| view.role(node))
                        != Some(NodeRole::Learner)
                };
                [node_at(leader)]
                    .into_iter()
                    .chain(others.map(node_at).min_by_key(|(_, node)| is_voter(*node)))
                    .collect()
            }
            Fault::Isolate | Fault::Bridge | Fault::Flap | Fault::CutClients => {
                vec![node_at(planned.place)]
            }
            _ => (0..self.nodes.len())
                .map(|place| node_at(Place(place)))
                .collect(),
        }
    }

    /// Installs a fault, waits for its duration, heals it, and returns the outcome.
    ///
    /// # Errors
    /// When the switch has ended.
    pub async fn inject(&self, planned: &Planned, targets: &[Place]) -> Result<FaultOutcome> {
        let Some(target) = targets.first().map(|place| place.port()) else {
            return Ok(FaultOutcome::skipped("no leader"));
        };
        let before = self.observer.view().await.map(|view| view.term());
        let counted = self.control.counts()?;
        match planned.fault {
            Fault::CannotCall => {
                self.cannot_call(
                    planned.duration,
                    target,
                    targets.get(1).map(|place| place.port()),
                )
                .await?
            }
            Fault::Split => self.split(planned, targets).await?,
            _ => self.install(planned, target).await?,
        }
        let did = self.since(&counted)?;
        self.control.clear()?;
        let led = self
            .observer
            .leader_beyond(
                before.unwrap_or_default().saturating_sub(1),
                planned.duration,
            )
            .await;
        let detail = match (before, led) {
            (Some(before), led) => format!(
                "{} terms passed",
                led.map_or(0, |view| view.term().saturating_sub(before))
            ),
            (None, _) => "no node answered before it".to_owned(),
        };
        let counts = [
            ("packets_cut", did.cut),
            ("packets_delayed", did.delayed),
            ("packets_lost", did.lost),
            ("packets_reordered", did.reordered),
            ("packets_duplicated", did.duplicated),
            ("packets_altered", did.altered),
        ];
        let mut seen = FaultOutcome::counted(counts, detail);
        seen.evidence.retain(|_, count| *count > 0);
        Ok(seen)
    }

    async fn install(&self, planned: &Planned, target: Port) -> Result<()> {
        let mut random = Random::new(planned.lot, "network");
        let links = match planned.fault {
            Fault::Isolate | Fault::IsolateLeader => Partition::Isolate(target).links(&self.nodes),
            Fault::DeafLeader | Fault::DeafLeaderBriefly => {
                Partition::Deaf(target).links(&self.nodes)
            }
            Fault::MuteLeader => Partition::Mute(target).links(&self.nodes),
            Fault::Bridge => Partition::Bridge(target).links(&self.nodes),
            Fault::Ring => Partition::Ring.links(&self.nodes),
            Fault::CutClients => Link::both(self.clients, target).to_vec(),
            Fault::Flap => return self.flap(planned.duration, target, &mut random).await,
            Fault::Swizzle => return self.swizzle(planned.duration, &mut random).await,
            _ => {
                for link in self.all_links() {
                    self.control.set(&[link], bad(planned.fault, &mut random))?;
                }
                sleep(planned.duration).await;
                return Ok(());
            }
        };
        self.control.set(&links, LinkConditions::cut())?;
        sleep(planned.duration).await;
        Ok(())
    }

    /// Cuts the connections that a node opens. The leader is unreachable at first, as in a restart,
    /// which forces an election.
    async fn cannot_call(
        &self,
        duration: Duration,
        target: Port,
        leads: Option<Port>,
    ) -> Result<()> {
        let mute = Partition::Mute(target).links(&self.nodes);
        let mut away = leads
            .map(|port| Partition::Isolate(port).links(&self.nodes))
            .unwrap_or_default();
        away.retain(|link| !mute.contains(link));
        self.control.set(&away, LinkConditions::cut())?;
        self.control.set(
            &mute,
            LinkConditions {
                calls: ConnectionPolicy::Cut,
                ..LinkConditions::default()
            },
        )?;
        let gone = LEADER_GONE.min(duration);
        sleep(gone).await;
        self.control.set(&away, LinkConditions::default())?;
        sleep(duration.saturating_sub(gone)).await;
        Ok(())
    }

    /// Leaves entries on a minority that the next leader replaces: some on both of its nodes, and
    /// the last on the leader alone.
    async fn split(&self, planned: &Planned, pair: &[Place]) -> Result<()> {
        let is_of_pair = |port: Port| pair.iter().any(|place| place.port() == port);
        let isolated = pair
            .iter()
            .flat_map(|place| Partition::Isolate(place.port()).links(&self.nodes));
        let (between, around): (Vec<_>, Vec<_>) =
            isolated.partition(|link| is_of_pair(link.from) && is_of_pair(link.to));
        self.control.set(&around, LinkConditions::cut())?;
        sleep(Duration::from_millis(
            Random::new(planned.lot, "split").between(0, 150),
        ))
        .await;
        self.control.set(&between, LinkConditions::cut())?;
        sleep(planned.duration).await;
        Ok(())
    }

    async fn flap(&self, duration: Duration, target: Port, random: &mut Random) -> Result<()> {
        let links = Partition::Isolate(target).links(&self.nodes);
        let until = Instant::now() + duration;
        while Instant::now() < until {
            for conditions in [LinkConditions::cut(), LinkConditions::default()] {
                self.control.set(&links, conditions)?;
                sleep(Duration::from_millis(random.between(FLAP_MS.0, FLAP_MS.1))).await;
            }
        }
        Ok(())
    }

    async fn swizzle(&self, duration: Duration, random: &mut Random) -> Result<()> {
        let mut links: Vec<Link> = self
            .all_links()
            .into_iter()
            .filter(|link| link.from != self.clients && link.to != self.clients)
            .collect();
        let step = duration / u32::try_from(links.len() * 2).unwrap_or(1).max(1);
        for conditions in [LinkConditions::cut(), LinkConditions::default()] {
            random.shuffle(&mut links);
            for link in &links {
                self.control.set(&[*link], conditions)?;
                sleep(step).await;
            }
        }
        Ok(())
    }

    /// Between nodes, and between clients and nodes.
    fn all_links(&self) -> Vec<Link> {
        let ports: Vec<Port> = self.nodes.iter().copied().chain([self.clients]).collect();
        ports
            .iter()
            .flat_map(|from| {
                ports.iter().map(|to| Link {
                    from: *from,
                    to: *to,
                })
            })
            .filter(|link| link.from != link.to)
            .collect()
    }

    fn since(&self, earlier: &BTreeMap<Link, LinkCounts>) -> Result<LinkCounts> {
        let mut total = LinkCounts::default();
        for (link, now) in self.control.counts()? {
            total += now.since(earlier.get(&link).copied().unwrap_or_default());
        }
        Ok(total)
    }
}

/// Draws what one bad link is like.
fn bad(fault: Fault, random: &mut Random) -> LinkConditions {
    let mut milliseconds = |from, to| Duration::from_millis(random.between(from, to));
    let (delay, jitter) = (milliseconds(5, 100), milliseconds(0, 50));
    let mut per_mille = |from, to| PerMille(u16::try_from(random.between(from, to)).unwrap_or(0));
    let good = LinkConditions::default();
    match fault {
        Fault::LossyNetwork => LinkConditions {
            loss: per_mille(10, 200),
            ..good
        },
        Fault::UnorderedNetwork => {
            let delay = Duration::from_millis(5);
            LinkConditions {
                delay,
                jitter,
                reordering: per_mille(50, 300),
                duplication: per_mille(10, 100),
                ..good
            }
        }
        Fault::AlteredPackets => LinkConditions {
            alteration: per_mille(1, 10),
            ..good
        },
        _ => LinkConditions {
            delay,
            jitter,
            ..good
        },
    }
}
