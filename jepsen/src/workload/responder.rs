//! A responder that revokes sessions while events of them and their descendants arrive through
//! every node.

use proofline_proto::{
    Reason,
    v1::{self, command::Action as Command},
};

use super::{
    WorkloadContext,
    attempt::timed,
    connections::{NodeConnection, NodeConnections},
    identities::{Operators, submit},
};
use crate::{
    history::{Action, Actor, Answer, Outcome},
    random::Random,
};

pub(super) async fn run(stage: WorkloadContext, admin: NodeConnections, operators: Operators) {
    let mut responder = Responder {
        rng: Random::new(stage.seed, "responder"),
        actor: stage.recorder.actor(),
        context: stage,
        admin,
        operators,
    };
    while !responder.context.is_stopping() {
        let every = responder.context.shape.revokes_every_ms;
        let wait = responder.rng.between(every / 2, every + every / 2);
        responder.context.pause(wait).await;
        responder.revoke().await;
        let longer = responder.rng.between(200, 800);
        responder.context.pause(longer).await;
        responder.context.families.advance();
    }
}

struct Responder {
    context: WorkloadContext,
    admin: NodeConnections,
    operators: Operators,
    actor: Actor,
    rng: Random,
}

impl Responder {
    async fn revoke(&mut self) {
        let session = self.context.families.to_revoke(&mut self.rng).id;
        let target = v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: self.context.tenant.to_string(),
            id: session.clone(),
        };
        let contain = Command::Contain(v1::Contain {
            target: Some(target),
            action: v1::ContainmentAction::RevokeSession.into(),
            reason: "a run with faults".to_owned(),
            incident_id: String::new(),
            ..Default::default()
        });
        let Some((seat, index)) = self
            .submit_with_retry(&["rita"], contain, |nonce| Action::Revoke {
                session: session.clone(),
                nonce,
            })
            .await
        else {
            return;
        };
        if self.rng.below(6) > 0 {
            return;
        }
        let wait = self.rng.between(100, 700);
        self.context.pause(wait).await;
        if let Some(containment) = self.number(&seat, index).await {
            let release = Command::Release(v1::Release {
                containment_id: containment,
                reason: "looked into".to_owned(),
                ..Default::default()
            });
            self.submit_with_retry(&["rita", "sam"], release, |nonce| Action::Release {
                containment,
                nonce,
            })
            .await;
        }
    }

    /// Retries one command on one node after another until its outcome is known. Returns the node
    /// that responded, and the entry.
    async fn submit_with_retry(
        &mut self,
        by: &[&str],
        command: Command,
        action: impl Fn(crate::history::Nonce) -> Action,
    ) -> Option<(NodeConnection, u64)> {
        let signed = self.operators.sign(&self.context.origin, by, command)?;
        loop {
            let seat = self.admin.any(&mut self.rng);
            match submit(
                &self.context,
                &mut self.actor,
                &seat,
                action(signed.nonce),
                &signed,
            )
            .await
            {
                Outcome::Ok {
                    answer: Answer::Commanded { index },
                } => return Some((seat, index)),
                Outcome::Fail { reason, .. } if is_final(&reason) => return None,
                Outcome::Ok { .. } | Outcome::Fail { .. } | Outcome::Info { .. } => {}
            }
            if self.context.is_stopping() {
                return None;
            }
            self.context.pause(50).await;
        }
    }

    /// Finds the number of the containment that an entry caused.
    async fn number(&self, seat: &NodeConnection, cause: u64) -> Option<u64> {
        let mut after_id = 0;
        loop {
            let request = v1::ListContainmentsRequest {
                tenant_id: self.context.tenant.to_string(),
                after_id,
                ..Default::default()
            };
            let page = timed(
                self.context.attempt_time(),
                seat.link.control_api().list_containments(request),
            )
            .await
            .ok()?;
            if let Some(found) = page.containments.iter().find(|it| it.cause_index == cause) {
                return Some(found.containment_id);
            }
            after_id = Some(page.next_after).filter(|next| *next > 0)?;
        }
    }
}

fn is_final(reason: &str) -> bool {
    use Reason::{ClockNotTrusted, InboxFull, NoLeader, NotBegun, ShuttingDown};
    !matches!(
        Reason::parse(reason),
        NoLeader | InboxFull | ShuttingDown | ClockNotTrusted | NotBegun
    )
}
