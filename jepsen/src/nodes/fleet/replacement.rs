//! Replaces nodes as docs/operating/change-members.md describes. A node is never repaired.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result};
use proofline_client::{CallError, CommandError, Reason, Signatory, read_key, sign_command};
use proofline_cluster::{ORIGIN, PlannedNode, TRUST_DOMAIN};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::{KeyName, Policy, SignatureType, Threshold, VerifierKey};
use prost::Message as _;

use crate::history::{Action as Asked, Answer, Mark, NodeId, Nonce, Outcome};
use crate::nodes::{ClusterObserver, Fleet, NodeHost, Place, StartMode, fleet::planned};

/// How long a new node may take to catch up, while one fault after the other interrupts it.
const CATCH_UP: Duration = Duration::from_secs(300);
/// How long a command may be tried.
const COMMAND_LIFE: Duration = Duration::from_secs(300);
/// Registering and retiring nodes takes two.
const REGISTRARS: [&str; 2] = ["alice", "bob"];

/// A replacement in progress, until the new node is a member and the old ones are not.
#[derive(Clone, Debug)]
pub(in crate::nodes) struct Replacement {
    step: ReplacementStep,
    /// Whether the step was tried before: its command may have been committed, and the answer lost.
    is_retried: bool,
    /// Earlier nodes of the slot, which may still be members.
    leaving: Vec<u64>,
}

impl Replacement {
    fn to(step: ReplacementStep, leaving: Vec<u64>) -> Self {
        Self {
            step,
            is_retried: false,
            leaving,
        }
    }
}

/// The next step of a replacement.
#[derive(Clone, Debug)]
enum ReplacementStep {
    /// The node that is there is to be retired and wiped.
    Retire(RegistrationState),
    /// The new one is there, and its key to be registered.
    Register(v1::NodeKey),
    /// It is to become a member.
    Join,
}

/// Whether the ledger knows the node that is to be retired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RegistrationState {
    Yes,
    /// It was given up before it was known to be.
    Perhaps,
}

impl NodeHost {
    pub(in crate::nodes) fn member(&self) -> v1::Member {
        let PlannedNode {
            node_id,
            name,
            peer,
            client,
            ..
        } = &self.node;
        v1::Member {
            node_id: *node_id,
            peer_address: peer.to_string(),
            client_address: client.to_string(),
            name: name.clone(),
        }
    }

    /// Tells whether the node that is there does not come back.
    pub(super) fn is_given_up(&self) -> bool {
        matches!(
            self.replacing,
            Some(Replacement {
                step: ReplacementStep::Retire(_),
                ..
            })
        )
    }
}

impl Fleet {
    /// Has today's programs started from now on. Returns how many nodes still run an earlier one.
    pub fn end_earlier_release(&mut self) -> u64 {
        if self.earlier.take().is_some() {
            self.stations.len() as u64
        } else {
            0
        }
    }

    /// Returns the data directory of the node in a slot.
    ///
    /// # Errors
    /// When there is no such slot.
    pub fn data_of(&mut self, slot: Place) -> Result<PathBuf> {
        let name = self.at(slot)?.node.name.clone();
        Ok(self.plan.root.join(name))
    }

    /// Marks the node in a slot for replacement, even if that does not finish at once.
    ///
    /// # Errors
    /// When there is no such slot.
    pub fn give_up(&mut self, slot: Place) -> Result<()> {
        let station = self.at(slot)?;
        station.replacing = Some(match station.replacing.take() {
            None => Replacement::to(ReplacementStep::Retire(RegistrationState::Yes), Vec::new()),
            Some(
                begun @ Replacement {
                    step: ReplacementStep::Retire(_),
                    ..
                },
            ) => begun,
            Some(Replacement {
                step: ReplacementStep::Register(_),
                leaving,
                ..
            }) => Replacement::to(ReplacementStep::Retire(RegistrationState::Perhaps), leaving),
            Some(Replacement {
                step: ReplacementStep::Join,
                leaving,
                ..
            }) => Replacement::to(ReplacementStep::Retire(RegistrationState::Yes), leaving),
        });
        Ok(())
    }

    /// Returns whether the node in a slot is to be replaced, or is a replacement that is not yet a
    /// member.
    pub fn is_being_replaced(&self, slot: Place) -> bool {
        self.stations
            .get(slot.0)
            .is_some_and(|station| station.replacing.is_some())
    }

    /// Wipes a slot whose node is stopped permanently, and gives it to a new node with a new id and
    /// new keys.
    ///
    /// On return: the old node is retired and no member, the new one has caught up and votes.
    ///
    /// # Errors
    /// When the cluster does not accept it in time. What was done stays: [`Self::finish_replacing`]
    /// does the rest.
    pub async fn replace(&mut self, slot: Place, observer: &ClusterObserver) -> Result<NodeId> {
        self.give_up(slot)?;
        self.finish_replacing(slot, observer).await?;
        self.node_at(slot)
    }

    /// Does what a replacement still needs, if one was begun.
    ///
    /// # Errors
    /// When the cluster does not accept it in time. It may be tried again: what was done already
    /// counts as done.
    pub async fn finish_replacing(
        &mut self,
        slot: Place,
        observer: &ClusterObserver,
    ) -> Result<()> {
        while let Some(Replacement {
            step,
            is_retried,
            leaving,
        }) = self.at(slot)?.replacing.clone()
        {
            if let Some(begun) = &mut self.at(slot)?.replacing {
                begun.is_retried = true;
            }
            let next = match step {
                ReplacementStep::Retire(registered) => {
                    Some(self.retire(slot, registered, is_retried, observer).await?)
                }
                ReplacementStep::Register(key) => {
                    let register = Action::RegisterNode(v1::RegisterNode { node: Some(key) });
                    let true_already: &[Reason] =
                        if is_retried { &[Reason::KeyInUse] } else { &[] };
                    self.govern(observer, "register a node", register, true_already)
                        .await
                        .context("the new node was not registered")?;
                    Some(Replacement::to(ReplacementStep::Join, leaving))
                }
                ReplacementStep::Join => {
                    self.join(slot, leaving, observer).await?;
                    None
                }
            };
            self.at(slot)?.replacing = next;
        }
        Ok(())
    }

    /// Retires the node in a slot, and installs its replacement.
    async fn retire(
        &mut self,
        slot: Place,
        registered: RegistrationState,
        is_retried: bool,
        observer: &ClusterObserver,
    ) -> Result<Replacement> {
        if self.runs(slot) {
            self.kill(slot).await?;
        }
        let old = self.at(slot)?.node.clone();
        let retire = Action::RetireNode(v1::RetireNode {
            node_id: old.node_id,
            reason: "its disk is lost".to_owned(),
        });
        let true_already: &[Reason] = match (registered, is_retried) {
            (RegistrationState::Yes, false) => &[],
            (RegistrationState::Yes, true) => &[Reason::AlreadyDone],
            (RegistrationState::Perhaps, false) => &[Reason::UnknownSubject],
            (RegistrationState::Perhaps, true) => &[Reason::UnknownSubject, Reason::AlreadyDone],
        };
        self.govern(observer, "retire a node", retire, true_already)
            .await
            .context("the lost node was not retired")?;
        let node = planned(slot, self.next_id);
        self.next_id += 1;
        // From here on the slot is the new node's, whatever fails.
        self.recorder()
            .mark(Mark::Follows {
                node: NodeId(node.node_id),
                after: NodeId(old.node_id),
            })
            .await;
        let station = self.at(slot)?;
        let mut leaving = station
            .replacing
            .take()
            .map(|begun| begun.leaving)
            .unwrap_or_default();
        leaving.push(old.node_id);
        station.replacing = Some(Replacement::to(
            ReplacementStep::Retire(RegistrationState::Perhaps),
            leaving.clone(),
        ));
        station.node = node.clone();
        let key = self.move_in(slot, &node, &old)?;
        self.start(slot).await?;
        Ok(Replacement::to(ReplacementStep::Register(key), leaving))
    }

    async fn join(
        &mut self,
        slot: Place,
        leaving: Vec<u64>,
        observer: &ClusterObserver,
    ) -> Result<()> {
        let node = self.at(slot)?.node.clone();
        let member = self.at(slot)?.member();
        observer
            .change_members(
                v1::ChangeMembershipRequest {
                    add: vec![member],
                    ..Default::default()
                },
                CATCH_UP,
            )
            .await?;
        observer
            .change_members(
                v1::ChangeMembershipRequest {
                    remove: leaving,
                    ..Default::default()
                },
                CATCH_UP,
            )
            .await?;
        self.ready(slot).await?;
        self.recorder()
            .mark(Mark::Joined {
                node: NodeId(node.node_id),
            })
            .await;
        Ok(())
    }

    /// Makes the new node: keys, certificates, configuration and an empty disk.
    fn move_in(
        &mut self,
        slot: Place,
        node: &PlannedNode,
        old: &PlannedNode,
    ) -> Result<v1::NodeKey> {
        self.plan.nodes.retain(|known| known.node_id != old.node_id);
        let key = self.plan.add_node_at(node)?;
        self.plan.nodes.sort_by_key(|node| node.client);
        self.configure(node)?;
        let directory = self.data_of(slot)?;
        let station = self.at(slot)?;
        station.expected.clear();
        station.has_damaged_payloads = false;
        station.last_code = None;
        station.disk.wipe(&directory)?;
        self.initialise(slot, StartMode::Joiner)?;
        self.write_policy()?;
        Ok(key)
    }

    /// Gives auditors a policy that holds for the whole run: the keys of all nodes that ever were,
    /// and a majority of the voters. What they saw is judged by the policies of the members that
    /// there were.
    pub(super) fn write_policy(&mut self) -> Result<()> {
        let genesis =
            v1::Genesis::decode(fs::read(self.plan.root.join("genesis.bin"))?.as_slice())?;
        let log = VerifierKey::new(
            KeyName::parse(&genesis.origin)?,
            SignatureType::Ed25519,
            &genesis.log_public_key,
        )?;
        let key_of = |node_id: u64| -> Result<VerifierKey> {
            let name = format!("node-{node_id}");
            let key = read_key(&self.plan.root.join("keys").join(format!("{name}.key.pem")))?
                .verifying_key();
            let name = KeyName::parse(&format!("{TRUST_DOMAIN}/{name}"))?;
            Ok(VerifierKey::new(
                name,
                SignatureType::CosignatureV1,
                key.as_bytes(),
            )?)
        };
        let threshold = Threshold::Of(self.voters / 2 + 1);
        let members = self
            .plan
            .nodes
            .iter()
            .map(|node| key_of(node.node_id))
            .collect::<Result<Vec<_>>>()?;
        let all = (1..self.next_id).map(key_of).collect::<Result<Vec<_>>>()?;
        self.policies
            .push(Policy::for_cluster(log.clone(), members, threshold)?);
        let policy = Policy::for_cluster(log, all, threshold)?;
        let new = self.plan.policy().with_extension("new");
        fs::write(&new, policy.encode())?;
        Ok(fs::rename(new, self.plan.policy())?)
    }

    /// Has a command committed that two registrars sign, and records it. What it asks for may have
    /// come true before, by a command whose answer was lost; then it is refused for one of the
    /// reasons `true_already`.
    ///
    /// # Errors
    /// When it is refused for another reason, or no node responds.
    pub async fn govern(
        &self,
        observer: &ClusterObserver,
        what: &str,
        action: Action,
        true_already: &[Reason],
    ) -> Result<()> {
        let signatory = |name: &str| -> Result<Signatory> {
            Ok(Signatory {
                operator_id: name.to_owned(),
                key: read_key(&self.plan.operator_key(name))?,
            })
        };
        let signatories = REGISTRARS
            .iter()
            .map(|name| signatory(name))
            .collect::<Result<Vec<_>>>()?;
        let now = observer
            .client()
            .deviating_time()
            .await
            .unwrap_or_else(SystemTime::now);
        let command = sign_command(ORIGIN, action, now + COMMAND_LIFE, &signatories)?;
        let nonce = Nonce(command.nonce.as_slice().try_into().unwrap_or_default());
        let mut actor = self.recorder().actor();
        let asked = actor
            .begin(
                NodeId(0),
                Asked::Govern {
                    what: what.to_owned(),
                    nonce,
                },
            )
            .await;
        match observer.client().submit(command).await {
            Ok(done) => {
                asked
                    .end(Outcome::Ok {
                        answer: Answer::Commanded {
                            index: done.index.0,
                        },
                    })
                    .await
            }
            Err(error) => {
                asked
                    .end(Outcome::Info {
                        reason: error.to_string(),
                    })
                    .await;
                if !is_refused_for(&error, true_already) {
                    return Err(error.into());
                }
            }
        }
        Ok(())
    }
}

/// An attempt without an answer before the refusal does not change what the refusal says.
fn is_refused_for(error: &CommandError, reasons: &[Reason]) -> bool {
    let (CommandError::Call(last) | CommandError::FateUnknown(last)) = error else {
        return false;
    };
    matches!(last, CallError::Refused(refusal) if reasons.contains(&refusal.reason))
}

#[cfg(test)]
mod tests {
    use proofline_client::Refusal;

    use super::*;

    #[test]
    fn refusal_counts_after_a_lost_answer() {
        let refused = || {
            CallError::Refused(Refusal {
                code: tonic::Code::FailedPrecondition,
                reason: Reason::AlreadyDone,
                message: String::new(),
                values: Default::default(),
                retry_after: None,
            })
        };

        for error in [
            CommandError::Call(refused()),
            CommandError::FateUnknown(refused()),
        ] {
            assert!(is_refused_for(&error, &[Reason::AlreadyDone]), "{error}");
            assert!(!is_refused_for(&error, &[Reason::Membership]), "{error}");
        }
    }
}
