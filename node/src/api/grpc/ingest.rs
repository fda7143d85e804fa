//! The `Ingest` service, for collectors.

use std::time::Instant;

use futures::{Stream, StreamExt as _, future::Either};
use proofline_ledger::{Lane, UnixNanos, listing};
use proofline_proto::{
    Reason,
    peer::{item, propose_response},
    v1::{
        AppendRequest, AppendResponse, AwaitApprovalsRequest, AwaitApprovalsResponse, Batch, Event,
        GetCollectorHeadRequest, GetCollectorHeadResponse, GetSessionBindingRequest,
        GetSessionBindingResponse, ListErasuresRequest, ListErasuresResponse, OpenLaneRequest,
        OpenLaneResponse, ProposeRequest, ProposeResponse, event::Body, ingest_server::Ingest,
    },
};
use prost::Message as _;
use tonic::{Request, Response, Status, Streaming};

use super::{
    NodeContext, caller,
    status::{denied, fault_status, malformed},
    submit::{Route, SubmitResult},
};
use crate::api::access::{Caller, check_collector};

type ReceiptStream = std::pin::Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

#[tonic::async_trait]
impl Ingest for NodeContext {
    type AppendStreamStream = ReceiptStream;

    async fn open_lane(
        &self,
        request: Request<OpenLaneRequest>,
    ) -> Result<Response<OpenLaneResponse>, Status> {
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
            Some(propose_response::Outcome::Opened(opened)) => Ok(Response::new(opened)),
            _ => Err(other_outcome()),
        }
    }

    async fn append(
        &self,
        request: Request<AppendRequest>,
    ) -> Result<Response<AppendResponse>, Status> {
        let caller = caller(&request)?;
        let item = self
            .batch(&caller, request.into_inner())
            .inspect_err(|status| self.metrics.refused(status))?;
        self.counted(item).await.map(Response::new)
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        let caller = caller(&request)?;
        let batch = request.into_inner().batch;
        let is_proposal = batch.as_ref().is_some_and(is_one_intent);
        let item = self
            .batch(&caller, AppendRequest { batch })
            .inspect_err(|status| self.metrics.refused(status))?;
        if !is_proposal {
            return Err(malformed(
                Reason::NotAProposal,
                "a proposal must be a batch of exactly one event, an action_intent",
            ));
        }
        proposed(self.counted(item).await?).map(Response::new)
    }

    async fn await_approvals(
        &self,
        request: Request<AwaitApprovalsRequest>,
    ) -> Result<Response<AwaitApprovalsResponse>, Status> {
        let caller = caller(&request)?;
        self.approvals_of(&caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<ReceiptStream>, Status> {
        let caller = caller(&request)?;
        let api = self.clone();
        // Responses are in batch order, and the stream's window bounds how many are pending.
        let (arrived, arrivals) = std::sync::mpsc::channel();
        let batches = request.into_inner().map(move |request| {
            let _ = arrived.send(Instant::now());
            api.batch(&caller, request?)
        });
        let settled = match self
            .route()
            .await
            .inspect_err(|status| self.metrics.refused(status))?
        {
            Route::Here => Either::Left(self.stream_here(batches)),
            Route::Node(leader) => {
                let passed_on = self.stream_to(leader, batches).await;
                Either::Right(passed_on.inspect_err(|status| self.metrics.refused(status))?)
            }
        };
        let metrics = std::sync::Arc::clone(&self.metrics);
        let receipts = settled.map(move |settled| {
            metrics.appended(
                &settled,
                arrivals
                    .try_recv()
                    .map(|at| at.elapsed())
                    .unwrap_or_default(),
            );
            receipt(settled)
        });
        Ok(Response::new(Box::pin(receipts)))
    }

    async fn get_collector_head(
        &self,
        request: Request<GetCollectorHeadRequest>,
    ) -> Result<Response<GetCollectorHeadResponse>, Status> {
        let caller = caller(&request)?;
        let asked = request.into_inner();
        self.check_begun()?;
        let state = self.state.view();
        let registration = check_collector(&state, &caller, &asked.collector_id)?.registration;
        let head = listing::collector_head(&*state, &asked.collector_id, Lane(asked.lane))
            .map_err(|fault| fault_status(&fault))?;
        let used = listing::payload_bytes_used(
            &*state,
            &asked.collector_id,
            UnixNanos(crate::raft::clock_guard::unix_ns()),
        );
        Ok(Response::new(GetCollectorHeadResponse {
            registration,
            payload_bytes_used: used.map_err(|fault| fault_status(&fault))?,
            ..head
        }))
    }

    async fn get_session_binding(
        &self,
        request: Request<GetSessionBindingRequest>,
    ) -> Result<Response<GetSessionBindingResponse>, Status> {
        let caller = caller(&request)?;
        let GetSessionBindingRequest {
            collector_id,
            tenant_id,
            session_id,
        } = request.into_inner();
        self.check_begun()?;
        if self.active_collector(&caller, &collector_id)?.tenant_id != tenant_id {
            return Err(denied(
                Reason::LacksRole,
                format!("collector {collector_id:?} is not registered for tenant {tenant_id:?}"),
            ));
        }
        self.read_applied(move |state| listing::session_binding(state, &tenant_id, &session_id))
            .await
            .map(Response::new)
    }

    async fn list_erasures(
        &self,
        request: Request<ListErasuresRequest>,
    ) -> Result<Response<ListErasuresResponse>, Status> {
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
        .map(Response::new)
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

fn proposed(receipt: AppendResponse) -> Result<ProposeResponse, Status> {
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
    })
}

impl NodeContext {
    async fn counted(&self, batch: item::Item) -> Result<AppendResponse, Status> {
        let arrived = Instant::now();
        let settled = self.submit(batch).await;
        self.metrics.appended(&settled, arrived.elapsed());
        receipt(settled)
    }

    fn batch(&self, caller: &Caller, request: AppendRequest) -> Result<item::Item, Status> {
        let batch = request
            .batch
            .ok_or_else(|| Status::invalid_argument("batch is missing"))?;
        self.check_begun()?;
        check_collector(&self.state.view(), caller, &batch.collector_id)?;
        Ok(item::Item::Batch(batch))
    }
}

fn receipt(settled: SubmitResult) -> Result<AppendResponse, Status> {
    match settled?.outcome {
        Some(propose_response::Outcome::Appended(receipt)) => Ok(receipt),
        _ => Err(other_outcome()),
    }
}

fn other_outcome() -> Status {
    Status::internal("the leader answered another kind of request")
}
