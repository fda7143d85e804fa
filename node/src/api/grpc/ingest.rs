//! The `Ingest` service, for collectors.

use std::time::Instant;

use futures::{Stream, StreamExt as _, future::Either};
use proofline_ledger::{
    Lane, UnixNanos,
    limits::{BATCH_EVENTS_MAX, ID_BYTES_MAX},
    listing,
};
use proofline_proto::v1::{GetCallRequest, GetCallResponse};
use proofline_proto::{
    Reason,
    peer::{item, propose_response},
    v1::{
        AppendRequest, AppendResponse, AwaitApprovalsRequest, AwaitApprovalsResponse, Batch,
        CheckTokenRequest, CheckTokenResponse, Event, EventName, FindEventsRequest,
        FindEventsResponse, GetCollectorHeadRequest, GetCollectorHeadResponse,
        GetSessionBindingRequest, GetSessionBindingResponse, ListErasuresRequest,
        ListErasuresResponse, OpenLaneRequest, OpenLaneResponse, ProposeRequest, ProposeResponse,
        event::Body, ingest_server::Ingest,
    },
};
use proofline_util::clock;
use prost::Message as _;
use tonic::{Request, Status, Streaming};

use super::{
    NodeContext, authenticate, caller,
    service::grpc_service,
    status::{denied, fault_status, malformed},
    submit::{Route, SubmitResult},
};
use crate::api::access::{Caller, check_collector};

const SERIES_BYTES_MAX: usize = 64;

type ReceiptStream = std::pin::Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

grpc_service! {
    impl Ingest for NodeContext {
        type AppendStreamStream = ReceiptStream;

        fn open_lane(OpenLaneRequest) -> OpenLaneResponse;
        fn append(AppendRequest) -> AppendResponse;
        fn propose(ProposeRequest) -> ProposeResponse;
        fn await_approvals(AwaitApprovalsRequest) -> AwaitApprovalsResponse;
        fn append_stream(Streaming<AppendRequest>) -> ReceiptStream;
        fn get_collector_head(GetCollectorHeadRequest) -> GetCollectorHeadResponse;
        fn get_session_binding(GetSessionBindingRequest) -> GetSessionBindingResponse;
        fn find_events(FindEventsRequest) -> FindEventsResponse;
        fn check_token(CheckTokenRequest) -> CheckTokenResponse;
        fn get_call(GetCallRequest) -> GetCallResponse;
        fn list_erasures(ListErasuresRequest) -> ListErasuresResponse;
    }
}

impl NodeContext {
    async fn open_lane(
        &self,
        request: Request<OpenLaneRequest>,
    ) -> Result<OpenLaneResponse, Status> {
        let caller = caller(&request)?;
        let open = request
            .into_inner()
            .open
            .ok_or_else(|| Status::invalid_argument("open is missing"))?;

        self.check_begun()?;
        check_collector(&self.state.view(), &caller, &open.collector_id)?;

        let opened = self
            .submit(item::Item::OpenLane(open))
            .await
            .inspect_err(|status| self.metrics.refused(status));
        match opened?.outcome {
            Some(propose_response::Outcome::Opened(opened)) => Ok(opened),
            _ => Err(other_outcome()),
        }
    }

    async fn append(&self, request: Request<AppendRequest>) -> Result<AppendResponse, Status> {
        let caller = caller(&request)?;
        let item = self
            .authorize_batch(&caller, request.into_inner())
            .inspect_err(|status| self.metrics.refused(status))?;

        self.append_batch(item).await
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<ProposeResponse, Status> {
        let caller = caller(&request)?;
        let batch = request.into_inner().batch;

        // The shape is checked before the batch is moved, but an access error takes precedence.
        let is_proposal = batch.as_ref().is_some_and(is_one_intent);
        let item = self
            .authorize_batch(&caller, AppendRequest { batch })
            .inspect_err(|status| self.metrics.refused(status))?;
        if !is_proposal {
            let refusal = malformed(
                Reason::NotAProposal,
                "a proposal must be a batch of exactly one event, an action_intent",
            );
            self.metrics.refused(&refusal);
            return Err(refusal);
        }

        let receipt = self.append_batch(item).await?;
        proposal_response(receipt)
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<ReceiptStream, Status> {
        let caller = caller(&request)?;
        let api = self.clone();

        // Responses are in batch order, so each one is paired with the oldest arrival time. The
        // stream's window bounds how many are pending.
        let (arrival_sender, arrivals) = std::sync::mpsc::channel();
        let batches = request.into_inner().map(move |request| {
            let _ = arrival_sender.send(Instant::now());
            api.authorize_batch(&caller, request?)
        });

        let route = self
            .route()
            .await
            .inspect_err(|status| self.metrics.refused(status))?;
        let results = match route {
            Route::Here => Either::Left(self.stream_here(batches)),
            Route::Node(leader) => {
                let forwarded = self.stream_to(leader, batches).await;
                Either::Right(forwarded.inspect_err(|status| self.metrics.refused(status))?)
            }
        };

        let metrics = std::sync::Arc::clone(&self.metrics);
        let receipts = results.map(move |result| {
            let latency = arrivals.try_recv().map(|arrived| arrived.elapsed());
            metrics.appended(&result, latency.unwrap_or_default());
            receipt(result)
        });
        Ok(Box::pin(receipts))
    }

    async fn get_collector_head(
        &self,
        request: Request<GetCollectorHeadRequest>,
    ) -> Result<GetCollectorHeadResponse, Status> {
        let (caller, request) = authenticate(request)?;

        self.check_begun()?;
        let state = self.state.view();
        let registration = check_collector(&state, &caller, &request.collector_id)?.registration;

        let head = listing::collector_head(&*state, &request.collector_id, Lane(request.lane))
            .map_err(|fault| fault_status(&fault))?;
        let now = UnixNanos(crate::raft::clock_guard::unix_ns());
        let payload_bytes_used = listing::payload_bytes_used(&*state, &request.collector_id, now)
            .map_err(|fault| fault_status(&fault))?;

        Ok(GetCollectorHeadResponse {
            registration,
            payload_bytes_used,
            ..head
        })
    }

    async fn get_session_binding(
        &self,
        request: Request<GetSessionBindingRequest>,
    ) -> Result<GetSessionBindingResponse, Status> {
        let caller = caller(&request)?;
        let vantage = request.get_ref().vantage();
        let GetSessionBindingRequest {
            collector_id,
            tenant_id,
            session_id,
            agent_id,
            series,
            target,
            ..
        } = request.into_inner();

        let registration = self.active_collector(&caller, &collector_id)?;
        if registration.tenant_id != tenant_id {
            return Err(denied(
                Reason::LacksRole,
                format!("collector {collector_id:?} is not registered for tenant {tenant_id:?}"),
            ));
        }

        if series.len() > SERIES_BYTES_MAX {
            let message = format!("a series has at most {SERIES_BYTES_MAX} bytes");
            return Err(malformed(Reason::Malformed, message));
        }

        self.read_applied(move |state| {
            let (current_session_id, until) = match series.as_str() {
                "" => (String::new(), UnixNanos(0)),
                series => listing::current_session(
                    state,
                    &tenant_id,
                    series,
                    UnixNanos(clock::now_unix_ns()),
                )?,
            };
            let (target_contained, target_held) = match target {
                Some(target) => listing::target_standing(state, &tenant_id, target)?,
                None => (false, false),
            };
            Ok(GetSessionBindingResponse {
                target_contained,
                target_held,
                current_session_id,
                current_until_unix_ns: until.0,
                agent_known: registration.agents.contains(&agent_id)
                    || listing::is_agent_known(state, &tenant_id, &agent_id)?,
                ..listing::session_binding_for(state, &tenant_id, &session_id, vantage)?
            })
        })
        .await
    }

    async fn find_events(
        &self,
        request: Request<FindEventsRequest>,
    ) -> Result<FindEventsResponse, Status> {
        let (caller, request) = authenticate(request)?;

        self.active_collector(&caller, &request.collector_id)?;
        if request.events.len() > BATCH_EVENTS_MAX {
            return Err(malformed(
                Reason::TooLarge,
                format!("give at most {BATCH_EVENTS_MAX} events"),
            ));
        }

        let is_valid = |event: &EventName| {
            event.event_id.len() == 16 && event.session_id.len() <= ID_BYTES_MAX
        };
        if let Some(position) = request.events.iter().position(|event| !is_valid(event)) {
            let message = format!(
                "event {position}: `event_id` must have 16 bytes, and `session_id` at most \
                 {ID_BYTES_MAX}"
            );
            return Err(malformed(Reason::Malformed, message));
        }

        self.read_applied(move |state| listing::find_events(state, &request))
            .await
    }

    async fn get_call(&self, request: Request<GetCallRequest>) -> Result<GetCallResponse, Status> {
        let (caller, request) = authenticate(request)?;
        let collector = self.active_collector(&caller, &request.collector_id)?;
        if !matches!(request.request_key.len(), 0 | 16) || request.session_id.len() > ID_BYTES_MAX {
            let message = format!(
                "`request_key` must have 16 bytes or none, and `session_id` at most {ID_BYTES_MAX}"
            );
            return Err(malformed(Reason::Malformed, message));
        }

        // A follower may not have the verdict that another relay has just given.
        self.read_barrier().await?;
        self.read_applied(move |state| listing::calls(&state.frozen(), &collector, &request))
            .await
    }

    async fn list_erasures(
        &self,
        request: Request<ListErasuresRequest>,
    ) -> Result<ListErasuresResponse, Status> {
        let caller = caller(&request)?;
        let ListErasuresRequest {
            collector_id,
            after,
        } = request.into_inner();

        self.check_begun()?;
        let tenant = self.active_collector(&caller, &collector_id)?.tenant_id;

        self.read_applied(move |state| {
            proofline_ledger::payloads::erasures_of_tenant(state, &tenant, after)
        })
        .await
    }
}

/// Returns whether a batch is exactly one action intent. Checked before it uses up a sequence
/// number in the lane's chain.
fn is_one_intent(batch: &Batch) -> bool {
    let [event] = batch.events.as_slice() else {
        return false;
    };
    Event::decode(event.clone())
        .is_ok_and(|event| matches!(event.body, Some(Body::ActionIntent(_))))
}

/// Converts the receipt of a batch of one intent.
fn proposal_response(receipt: AppendResponse) -> Result<ProposeResponse, Status> {
    let event = receipt
        .events
        .into_iter()
        .next()
        .ok_or_else(other_outcome)?;

    Ok(ProposeResponse {
        index: receipt.first_index,
        verdict: event.verdict,
        session_position: event.session_position,
        rejection: event.rejection,
        findings: event.findings,
        action_digest: event.action_digest,
        epoch: receipt.epoch,
        sequence: receipt.sequence,
        field: event.field,
        duplicate_of: event.duplicate_of,
        token: event.token,
    })
}

impl NodeContext {
    /// Submits a batch, and records its result and latency in the metrics.
    async fn append_batch(&self, batch: item::Item) -> Result<AppendResponse, Status> {
        let arrived = Instant::now();
        let result = self.submit(batch).await;

        self.metrics.appended(&result, arrived.elapsed());
        receipt(result)
    }

    /// Returns the request's batch, if the caller is the collector that the batch names.
    fn authorize_batch(
        &self,
        caller: &Caller,
        request: AppendRequest,
    ) -> Result<item::Item, Status> {
        let batch = request
            .batch
            .ok_or_else(|| Status::invalid_argument("batch is missing"))?;

        self.check_begun()?;
        check_collector(&self.state.view(), caller, &batch.collector_id)?;
        Ok(item::Item::Batch(batch))
    }
}

fn receipt(result: SubmitResult) -> Result<AppendResponse, Status> {
    match result?.outcome {
        Some(propose_response::Outcome::Appended(receipt)) => Ok(receipt),
        _ => Err(other_outcome()),
    }
}

fn other_outcome() -> Status {
    Status::internal("the leader answered another kind of request")
}
