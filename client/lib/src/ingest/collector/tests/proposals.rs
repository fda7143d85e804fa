//! Tests of proposals: on one lane, and on the lanes of a [`Proposer`].

use proofline_testing::assert_error;
use v1::{ActionOutcome, ApprovalState, OutcomeStatus, Verdict, event::Body};

use super::*;
use crate::{Permit, Proposal, ProposalResult, ProposeError, Proposer};

fn proposal() -> Proposal {
    let intent = v1::ActionIntent {
        tool: Some(v1::Tool {
            name: "refund".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let event = v1::Event {
        tenant_id: "acme".to_owned(),
        body: Some(Body::ActionIntent(intent)),
        ..Default::default()
    };
    Proposal::new(event).unwrap().with_arguments("{}").unwrap()
}

fn outcome(status: OutcomeStatus) -> ActionOutcome {
    ActionOutcome {
        status: status.into(),
        ..Default::default()
    }
}

impl World {
    fn proposer(&self) -> Result<Proposer, ProposeError> {
        let name = LaneName {
            origin: ORIGIN.to_owned(),
            collector_id: "gateway".to_owned(),
            lane: 0,
        };
        let signer = LaneSigner::new(name, Arc::new(SigningKey::from_bytes(&[5; 32])));
        Proposer::open(&self.client, &signer, self.directory.path(), 1)
    }

    /// What the log says of each intent, in the order of the outcomes. Every intent of these tests
    /// is allowed, or stands alone.
    fn outcomes(&self) -> Vec<OutcomeStatus> {
        let acts = self.ledger.acts();
        let is_intent = |id: &[u8]| {
            acts.iter()
                .any(|it| it.event_id == id && matches!(it.body, Some(Body::ActionIntent(_))))
        };
        let outcomes = acts.iter().filter_map(|it| match &it.body {
            Some(Body::ActionOutcome(outcome)) => Some(outcome),
            _ => None,
        });
        outcomes
            .inspect(|it| assert!(is_intent(&it.intent_event_id), "of nothing: {it:?}"))
            .map(ActionOutcome::status)
            .collect()
    }

    /// Waits until the log has so many events: abandoned intents are settled in the background.
    async fn reached(&self, events: usize) {
        while self.ledger.acts().len() < events {
            tokio::task::yield_now().await;
        }
    }
}

fn allowed<P: std::fmt::Debug>(proposed: Result<ProposalResult<P>, ProposeError>) -> P {
    match proposed {
        Ok(ProposalResult::Allowed(permit)) => permit,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn only_allowed_intents_can_have_an_outcome() {
    let world = World::new().await;
    world.ledger.decide([
        Verdict::Deny,
        Verdict::StepUp,
        Verdict::RequireApproval,
        Verdict::Unspecified,
        Verdict::Allow,
    ]);
    let mut collector = world.collector();
    assert!(
        matches!(collector.propose(&proposal()).await, Ok(ProposalResult::Denied(it)) if it.index == 0)
    );
    assert!(matches!(
        collector.propose(&proposal()).await,
        Ok(ProposalResult::StepUpNeeded(_))
    ));
    assert!(
        matches!(collector.propose(&proposal()).await, Ok(ProposalResult::ApprovalNeeded(it)) if it.receipt.action_digest.len() == 32)
    );
    assert!(
        matches!(
            collector.propose(&proposal()).await,
            Ok(ProposalResult::Rejected(_))
        ),
        "neither yes nor no is no yes"
    );
    let permit = allowed(collector.propose(&proposal()).await);
    collector
        .report(permit, outcome(OutcomeStatus::Succeeded))
        .await
        .unwrap();
    collector.close().await.unwrap();
    assert_eq!(world.outcomes(), [OutcomeStatus::Succeeded]);
    let ids: HashSet<_> = world
        .ledger
        .acts()
        .into_iter()
        .map(|event| event.event_id)
        .collect();
    assert_eq!(ids.len(), 6, "every try is an event of its own");
}

#[tokio::test]
async fn late_allow_is_cancelled_even_after_restart() {
    for ends in [false, true] {
        let world = World::new().await;
        world.ledger.plan([None, Some(InjectedFault::Silent)]);
        let mut collector = world.collector();
        let late = collector
            .propose(&proposal().within(Duration::from_millis(300)))
            .await
            .unwrap_err();
        assert!(late.is_retryable(), "{late:?}");
        if ends {
            drop(collector);
            collector = world.collector();
        }
        collector.flush().await.unwrap();
        assert_eq!(
            (world.outcomes(), collector.waiting()),
            (vec![OutcomeStatus::Cancelled], 0)
        );
    }
}

#[tokio::test]
async fn request_that_a_crash_interrupted_stays_open_while_it_can_be_repeated() {
    for (kept_s, outcomes) in [(3_600, vec![]), (0, vec![OutcomeStatus::Cancelled])] {
        let world = World::new().await;
        world.ledger.plan([None, Some(InjectedFault::Silent)]);
        let mut requested = proposal().within(Duration::from_millis(300));
        requested.event.request = Some(Box::new(v1::CallerRequest {
            kind: v1::RequestKind::Call.into(),
            received_unix_ns: proofline_util::clock::now_unix_ns(),
            kept_s,
            ..Default::default()
        }));
        world.collector().propose(&requested).await.unwrap_err();

        let mut collector = world.collector();
        collector.flush().await.unwrap();
        assert_eq!(world.outcomes(), outcomes);
        assert_eq!(collector.retry_wait().is_some(), kept_s > 0);
    }
}

#[tokio::test]
async fn timed_out_proposal_is_never_resent() {
    let world = World::new().await;
    world.ledger.plan(
        [None]
            .into_iter()
            .chain([Some(InjectedFault::NoLeader); 12]),
    );
    let mut collector = world.collector();
    assert_error(
        collector
            .propose(&proposal().within(Duration::from_millis(100)))
            .await,
        "GaveUp",
    );
    collector.flush().await.unwrap();
    assert_eq!((world.ledger.acts().len(), collector.waiting()), (0, 0));
    drop(allowed(collector.propose(&proposal()).await));
}

#[tokio::test]
async fn permanent_refusal_blocks_nothing() {
    for ends in [false, true] {
        let world = World::new().await;
        world.ledger.plan([None, Some(InjectedFault::Refused)]);
        let mut collector = world.collector();
        let refused = collector.propose(&proposal()).await.unwrap_err();
        assert!(!refused.is_retryable(), "{refused:?}");
        if ends {
            drop(collector);
            collector = world.collector();
        }
        let permit = allowed(collector.propose(&proposal()).await);
        collector
            .report(permit, outcome(OutcomeStatus::Failed))
            .await
            .unwrap();
        assert_eq!(
            (world.ledger.acts().len(), world.outcomes()),
            (2, vec![OutcomeStatus::Failed])
        );
    }
}

#[tokio::test]
async fn crash_after_allow_reports_unknown_outcome() {
    let world = World::new().await;
    let mut collector = world.collector();
    drop(allowed(collector.propose(&proposal()).await));
    drop(collector);
    world.collector().recover().await.unwrap();
    assert_eq!(world.outcomes(), [OutcomeStatus::Unknown]);
    world.collector().recover().await.unwrap();
    assert_eq!(
        world.outcomes(),
        [OutcomeStatus::Unknown],
        "it is said once"
    );
}

#[tokio::test]
async fn outcome_is_durable_while_nodes_are_down() {
    let world = World::new().await;
    let mut collector = world.hasty_collector();
    let permit = allowed(collector.propose(&proposal()).await);
    world.ledger.plan([Some(InjectedFault::NoLeader)]);
    assert_error(
        collector
            .report(permit, outcome(OutcomeStatus::Succeeded))
            .await,
        "GaveUp",
    );
    drop(collector);
    world.collector().recover().await.unwrap();
    assert_eq!(world.outcomes(), [OutcomeStatus::Succeeded]);
}

#[tokio::test]
async fn proposal_to_a_hung_node_is_retried() {
    let world = World::new().await;
    world.ledger.plan([None, Some(InjectedFault::Silent)]);
    let mut collector = world.collector();
    let permit = allowed(collector.propose(&proposal()).await);
    collector
        .report(permit, outcome(OutcomeStatus::Succeeded))
        .await
        .unwrap();
    assert_eq!(
        (world.ledger.acts().len(), world.outcomes()),
        (2, vec![OutcomeStatus::Succeeded]),
        "the same bytes are one intent"
    );
}

#[tokio::test]
async fn dropped_permit_still_gets_an_outcome() {
    let world = World::new().await;
    let proposer = world.proposer().unwrap();
    drop(allowed(proposer.propose(&proposal()).await));
    world.reached(2).await;
    assert_eq!(world.outcomes(), [OutcomeStatus::Unknown]);
    // The caller cancels before the response.
    world.ledger.plan([Some(InjectedFault::AnswerLost)]);
    let asked = tokio::time::timeout(Duration::from_micros(1), proposer.propose(&proposal())).await;
    assert!(asked.is_err());
    world.reached(4).await;
    assert_eq!(
        world.outcomes(),
        [OutcomeStatus::Unknown, OutcomeStatus::Cancelled]
    );
    proposer.close().await.unwrap();
}

#[tokio::test]
async fn approval_works_with_or_without_notification() {
    for told in [
        vec![ApprovalState::Waiting, ApprovalState::Granted],
        Vec::new(),
    ] {
        let world = World::new().await;
        world
            .ledger
            .decide([Verdict::RequireApproval, Verdict::Allow]);
        world.ledger.answer(told);
        let proposer = world.proposer().unwrap();
        let permit: Permit = allowed(
            proposer
                .propose(&proposal().waiting_for_approval(Duration::from_secs(20)))
                .await,
        );
        assert_eq!(permit.decided().index, 1);
        permit
            .report(outcome(OutcomeStatus::Succeeded))
            .await
            .unwrap();
        proposer.close().await.unwrap();
        assert_eq!(
            (world.ledger.acts().len(), world.outcomes()),
            (3, vec![OutcomeStatus::Succeeded])
        );
    }
}

#[tokio::test]
async fn lane_is_released_to_the_reporting_process() {
    let world = World::new().await;
    let proposer = world.proposer().unwrap();
    let permit = allowed(
        proposer
            .propose(&proposal().reported_elsewhere(Duration::from_secs(600)))
            .await,
    );
    let id = permit.decided().event_id.clone();
    drop(permit);
    proposer.close().await.unwrap();
    assert!(world.outcomes().is_empty(), "another process has time left");
    drop(world.proposer().unwrap());
    let lanes = |number: u32| {
        world
            .directory
            .path()
            .join(format!("lane-{number}"))
            .is_dir()
    };
    assert!(
        lanes(63) && lanes(62) && !lanes(61),
        "the next proposer takes another lane"
    );
    let name = LaneName {
        origin: ORIGIN.to_owned(),
        collector_id: "gateway".to_owned(),
        lane: 63,
    };
    let signer = LaneSigner::new(name, Arc::new(SigningKey::from_bytes(&[5; 32])));
    let mut collector = Collector::open(
        world.client.clone(),
        signer,
        &world.directory.path().join("lane-63"),
    )
    .unwrap();
    collector
        .report_on(&id, outcome(OutcomeStatus::Succeeded))
        .await
        .unwrap();
    assert!(matches!(
        collector
            .report_on(&id, outcome(OutcomeStatus::Failed))
            .await,
        Err(ProposeError::NotAllowed)
    ));
    assert_eq!(world.outcomes(), [OutcomeStatus::Succeeded]);
}

/// Proposes concurrently, each with its own timeout.
async fn propose_together(
    proposer: &Proposer,
    within_ms: &[u64],
) -> Vec<Result<ProposalResult<Permit>, ProposeError>> {
    let proposals: Vec<_> = within_ms
        .iter()
        .map(|within| proposal().within(Duration::from_millis(*within)))
        .collect();
    futures::future::join_all(proposals.iter().map(|proposal| proposer.propose(proposal))).await
}

/// Opens a proposer whose lane is open, and which has one call that still runs.
async fn running_one(world: &World) -> (Proposer, Permit) {
    let proposer = world.proposer().unwrap();
    let permit = allowed(proposer.propose(&proposal()).await);
    (proposer, permit)
}

#[tokio::test]
async fn shared_batch_gives_each_its_own_verdict() {
    let world = World::new().await;
    let (proposer, first) = running_one(&world).await;
    world
        .ledger
        .decide([Verdict::Deny, Verdict::Allow, Verdict::StepUp]);
    let reported = first.start_report(outcome(OutcomeStatus::Failed));
    let [denied, second, step_up] = propose_together(&proposer, &[3_000; 3])
        .await
        .try_into()
        .unwrap();
    reported.await.unwrap();
    assert!(matches!(denied, Ok(ProposalResult::Denied(it)) if it.index == 2));
    assert!(matches!(step_up, Ok(ProposalResult::StepUpNeeded(it)) if it.index == 4));
    let second = allowed(second);
    assert_eq!(
        (second.decided().index, &second.decided().event_id),
        (3, &world.ledger.acts()[3].event_id)
    );
    second.report_in_background(outcome(OutcomeStatus::Succeeded));
    proposer.close().await.unwrap();
    assert_eq!(
        (world.ledger.batch_sizes(), world.outcomes()),
        (
            vec![1, 4, 1],
            vec![OutcomeStatus::Failed, OutcomeStatus::Succeeded]
        )
    );
    assert!(
        matches!(&world.ledger.acts()[5].body, Some(Body::ActionOutcome(it)) if it.intent_event_id == world.ledger.acts()[3].event_id)
    );
}

#[tokio::test]
async fn batch_timeout_keeps_outcome_and_runs_no_call() {
    use OutcomeStatus::{Cancelled, Succeeded};
    // The ledger takes the batch and hangs, or never takes it.
    for (fault, expected) in [
        (InjectedFault::Silent, vec![Succeeded, Cancelled, Cancelled]),
        (InjectedFault::Refused, vec![Succeeded]),
    ] {
        let world = World::new().await;
        let (proposer, first) = running_one(&world).await;
        world.ledger.plan([Some(fault)]);
        let reported = first.start_report(outcome(Succeeded));
        assert!(
            propose_together(&proposer, &[500; 2])
                .await
                .iter()
                .all(Result::is_err)
        );
        reported.await.unwrap();
        assert_eq!(
            (world.outcomes(), world.ledger.acts().len()),
            (expected.clone(), 2 * expected.len())
        );
        assert_eq!(proposer.waiting_outcomes(), 0);
    }
}

#[tokio::test]
async fn leaving_a_batch_cancels_only_that_caller() {
    let world = World::new().await;
    let (proposer, first) = running_one(&world).await;
    world.ledger.plan([Some(InjectedFault::Silent)]);
    let asked = proposal().within(Duration::from_secs(20));
    let (left, stayed) = tokio::join!(
        tokio::time::timeout(Duration::from_millis(200), proposer.propose(&asked)),
        proposer.propose(&asked)
    );
    assert!(left.is_err());
    allowed(stayed)
        .report(outcome(OutcomeStatus::Succeeded))
        .await
        .unwrap();
    first.report(outcome(OutcomeStatus::Failed)).await.unwrap();
    proposer.close().await.unwrap();
    let mut outcomes = world.outcomes();
    outcomes.sort();
    assert_eq!(
        outcomes,
        [
            OutcomeStatus::Succeeded,
            OutcomeStatus::Failed,
            OutcomeStatus::Cancelled
        ]
    );
    assert_eq!(world.ledger.batch_sizes()[..2], [1, 2]);
}

#[tokio::test]
async fn over_quota_batch_is_sent_event_by_event() {
    let world = World::new().await;
    let (proposer, first) = running_one(&world).await;
    world.ledger.plan([Some(InjectedFault::BeyondQuota)]);
    let reported = first.start_report(outcome(OutcomeStatus::Succeeded));
    let _running: Vec<_> = propose_together(&proposer, &[20_000; 2])
        .await
        .into_iter()
        .map(allowed)
        .collect();
    reported.await.unwrap();
    assert_eq!(
        (world.ledger.batch_sizes(), world.outcomes()),
        (vec![1; 4], vec![OutcomeStatus::Succeeded])
    );
}
