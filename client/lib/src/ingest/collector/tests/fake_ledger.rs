//! An in-memory ledger with one lane, served over a real connection. It checks chains as the
//! protocol specifies, and injects faults on request.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
};

use futures::{Stream, StreamExt as _};
use proofline_proto::v1::{
    self,
    ingest_server::{Ingest, IngestServer},
};
use proofline_verifier::{BatchDigest, TreeHash as _, events_root, verify_statement};
use prost::Message as _;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

pub(super) const ORIGIN: &str = "ledger.example/agents";

/// A fault to inject into a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InjectedFault {
    /// There is no leader; the call has no effect.
    NoLeader,
    /// The call takes effect, and the response is lost.
    AnswerLost,
    /// The call takes effect, and hangs.
    Silent,
    /// The call is permanently refused, and has no effect.
    Refused,
    /// The same, for the batch's size.
    BeyondQuota,
}

#[derive(Default)]
struct State {
    epoch: u64,
    closed: bool,
    sequence: u64,
    last: Option<BatchDigest>,
    /// Epoch and sequence of that batch.
    last_place: (u64, u64),
    nonces: HashMap<Vec<u8>, v1::OpenLaneResponse>,
    held: HashMap<(u64, u64), (BatchDigest, v1::AppendResponse)>,
    entries: Vec<Vec<u8>>,
    mishaps: VecDeque<Option<InjectedFault>>,
    /// The one key that may sign, when only one may.
    key: Option<Vec<u8>>,
    calls: usize,
    /// Verdicts for the next intents; later ones get ALLOW.
    verdicts: VecDeque<v1::Verdict>,
    /// Approval states to return. If empty, the call is unimplemented, as in the first release.
    approvals: VecDeque<v1::ApprovalState>,
}

#[derive(Clone, Default)]
pub(super) struct FakeLedger(Arc<Mutex<State>>);

impl FakeLedger {
    /// Serves the lane on a free port.
    pub(super) async fn serve(&self) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server =
            tonic::transport::Server::builder().add_service(IngestServer::new(self.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        address
    }

    /// Sets the faults for the next batches and openings; `None` is a successful call.
    pub(super) fn plan(&self, mishaps: impl IntoIterator<Item = Option<InjectedFault>>) {
        self.0.lock().unwrap().mishaps.extend(mishaps);
    }

    /// The events of the log, in order.
    pub(super) fn events(&self) -> Vec<String> {
        self.0
            .lock()
            .unwrap()
            .entries
            .iter()
            .map(|event| String::from_utf8(event.clone()).unwrap())
            .collect()
    }

    /// The intents and outcomes of the log, in order.
    pub(super) fn acts(&self) -> Vec<v1::Event> {
        self.0
            .lock()
            .unwrap()
            .entries
            .iter()
            .map(|event| v1::Event::decode(event.as_slice()).unwrap())
            .collect()
    }

    /// The number of events in each batch of the log.
    pub(super) fn batch_sizes(&self) -> Vec<usize> {
        let mut receipts: Vec<_> = self
            .0
            .lock()
            .unwrap()
            .held
            .values()
            .map(|(_, it)| (it.first_index, it.events.len()))
            .collect();
        receipts.sort_unstable();
        receipts
            .into_iter()
            .map(|(_, events)| events)
            .filter(|events| *events > 0)
            .collect()
    }

    pub(super) fn decide(&self, verdicts: impl IntoIterator<Item = v1::Verdict>) {
        self.0.lock().unwrap().verdicts.extend(verdicts);
    }

    pub(super) fn answer(&self, approvals: impl IntoIterator<Item = v1::ApprovalState>) {
        self.0.lock().unwrap().approvals.extend(approvals);
    }

    pub(super) fn epoch(&self) -> u64 {
        self.0.lock().unwrap().epoch
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.lock().unwrap().closed
    }

    pub(super) fn calls(&self) -> usize {
        self.0.lock().unwrap().calls
    }

    /// Replaces the registered key.
    pub(super) fn register(&self, key: Vec<u8>) {
        self.0.lock().unwrap().key = Some(key);
    }

    /// Opens the lane as another process would.
    pub(super) fn take_over(&self) {
        let mut state = self.0.lock().unwrap();
        (state.epoch, state.sequence, state.closed) = (state.epoch + 1, 0, false);
    }

    /// Forgets the newest batch of the lane, as a node does that acknowledged and did not append.
    pub(super) fn forget_newest(&self) {
        let mut state = self.0.lock().unwrap();
        state.last_place.1 -= 1;
        state.entries.pop();
    }

    /// Forgets everything, like a recreated ledger.
    pub(super) fn forget(&self) {
        *self.0.lock().unwrap() = State::default();
    }

    fn call<T>(
        &self,
        carry_out: impl FnOnce(&mut State) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let mut state = self.0.lock().unwrap();
        state.calls += 1;
        match state.mishaps.pop_front().flatten() {
            Some(InjectedFault::NoLeader) => Err(refusal(Code::Unavailable, "NO_LEADER")),
            Some(InjectedFault::AnswerLost) => {
                carry_out(&mut state).and(Err(refusal(Code::DeadlineExceeded, "FATE_UNKNOWN")))
            }
            Some(InjectedFault::Refused) => Err(refusal(Code::InvalidArgument, "NOT_A_PROPOSAL")),
            Some(InjectedFault::BeyondQuota) => Err(refusal(Code::InvalidArgument, "BEYOND_QUOTA")),
            Some(InjectedFault::Silent) | None => carry_out(&mut state),
        }
    }

    async fn answered<T>(
        &self,
        carry_out: impl FnOnce(&mut State) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let is_silent =
            self.0.lock().unwrap().mishaps.front() == Some(&Some(InjectedFault::Silent));
        let answer = self.call(carry_out);
        if is_silent {
            std::future::pending().await
        } else {
            answer
        }
    }
}

fn refusal(code: Code, reason: &str) -> Status {
    Status::with_error_details(
        code,
        reason,
        ErrorDetails::with_error_info(reason, "proofline", HashMap::new()),
    )
}

impl State {
    fn check_key(&self, key: &[u8]) -> Result<(), Status> {
        let is_registered = self.key.as_ref().is_none_or(|registered| registered == key);
        if is_registered {
            Ok(())
        } else {
            Err(refusal(Code::PermissionDenied, "KEY_NOT_REGISTERED"))
        }
    }

    fn open(&mut self, open: &v1::SignedOpenLane) -> Result<v1::OpenLaneResponse, Status> {
        proofline_verifier::verify_open_lane(ORIGIN, open)
            .map_err(|_| refusal(Code::PermissionDenied, "SIGNATURE_DOES_NOT_VERIFY"))?;
        self.check_key(&open.public_key)?;
        if let Some(answer) = self.nonces.get(&open.nonce) {
            return Ok(answer.clone());
        }
        (self.epoch, self.sequence, self.closed) = (self.epoch + 1, 0, false);
        let digest = self.last.unwrap_or(BatchDigest::NONE).as_bytes().to_vec();
        let answer = v1::OpenLaneResponse {
            epoch: self.epoch,
            last: Some(v1::LaneHead {
                epoch: self.last_place.0,
                sequence: self.last_place.1,
                digest,
            }),
        };
        self.nonces.insert(open.nonce.clone(), answer.clone());
        Ok(answer)
    }

    fn append(&mut self, batch: &v1::Batch) -> Result<v1::AppendResponse, Status> {
        let statement = v1::BatchStatement {
            public_key: batch.public_key.clone(),
            collector_id: batch.collector_id.clone(),
            lane: batch.lane,
            epoch: batch.epoch,
            sequence: batch.sequence,
            previous: batch.previous.clone(),
            event_count: batch.events.len() as u32,
            events_root: events_root(&batch.events).as_bytes().to_vec(),
            signature: batch.signature.clone(),
        };
        let digest = verify_statement(ORIGIN, &statement)
            .map_err(|_| refusal(Code::PermissionDenied, "SIGNATURE_DOES_NOT_VERIFY"))?;
        if let Some((held, receipt)) = self.held.get(&(batch.epoch, batch.sequence)) {
            return if *held == digest {
                Ok(receipt.clone())
            } else {
                Err(refusal(Code::AlreadyExists, "EQUIVOCATION"))
            };
        }
        self.check_key(&batch.public_key)?;
        self.check_place(batch)?;
        let first_index = self.entries.len() as u64;
        let events = batch
            .events
            .iter()
            .map(|event| self.receipt(event))
            .collect();
        let receipt = v1::AppendResponse {
            epoch: batch.epoch,
            sequence: batch.sequence,
            first_index,
            events,
        };
        self.entries
            .extend(batch.events.iter().map(|event| event.to_vec()));
        (self.sequence, self.last, self.closed) =
            (batch.sequence, Some(digest), batch.events.is_empty());
        self.last_place = (batch.epoch, batch.sequence);
        self.held
            .insert((batch.epoch, batch.sequence), (digest, receipt.clone()));
        Ok(receipt)
    }

    fn receipt(&mut self, event: &[u8]) -> v1::EventReceipt {
        let is_intent = v1::Event::decode(event)
            .is_ok_and(|event| matches!(event.body, Some(v1::event::Body::ActionIntent(_))));
        let verdict = if is_intent {
            self.verdicts.pop_front()
        } else {
            None
        };
        let verdict = verdict.unwrap_or(v1::Verdict::Allow);
        let action_digest = if verdict == v1::Verdict::RequireApproval {
            vec![4; 32]
        } else {
            Vec::new()
        };
        v1::EventReceipt {
            verdict: verdict.into(),
            action_digest,
            ..Default::default()
        }
    }

    fn check_place(&self, batch: &v1::Batch) -> Result<(), Status> {
        let previous = self.last.unwrap_or(BatchDigest::NONE);
        match () {
            () if batch.epoch < self.epoch => {
                Err(refusal(Code::FailedPrecondition, "EPOCH_FENCED"))
            }
            () if batch.epoch > self.epoch => {
                Err(refusal(Code::FailedPrecondition, "LANE_NOT_OPEN"))
            }
            () if self.closed => Err(refusal(Code::FailedPrecondition, "EPOCH_CLOSED")),
            () if batch.sequence != self.sequence + 1 => {
                Err(refusal(Code::Aborted, "WRONG_SEQUENCE"))
            }
            () if batch.previous != previous.as_bytes() => {
                Err(refusal(Code::Aborted, "WRONG_PREVIOUS"))
            }
            () => Ok(()),
        }
    }
}

#[tonic::async_trait]
impl Ingest for FakeLedger {
    type AppendStreamStream =
        Pin<Box<dyn Stream<Item = Result<v1::AppendResponse, Status>> + Send>>;

    async fn open_lane(
        &self,
        request: Request<v1::OpenLaneRequest>,
    ) -> Result<Response<v1::OpenLaneResponse>, Status> {
        let open = request.into_inner().open.unwrap();
        self.call(|state| state.open(&open)).map(Response::new)
    }

    async fn append(
        &self,
        request: Request<v1::AppendRequest>,
    ) -> Result<Response<v1::AppendResponse>, Status> {
        let batch = request.into_inner().batch.unwrap();
        self.answered(|state| state.append(&batch))
            .await
            .map(Response::new)
    }

    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        let batch = request.into_inner().batch.unwrap();
        let receipt = self.answered(|state| state.append(&batch)).await?;
        let v1::EventReceipt {
            verdict,
            action_digest,
            ..
        } = receipt.events[0].clone();
        let (epoch, sequence, index) = (receipt.epoch, receipt.sequence, receipt.first_index);
        Ok(Response::new(v1::ProposeResponse {
            index,
            verdict,
            action_digest,
            epoch,
            sequence,
            ..Default::default()
        }))
    }

    async fn await_approvals(
        &self,
        _: Request<v1::AwaitApprovalsRequest>,
    ) -> Result<Response<v1::AwaitApprovalsResponse>, Status> {
        let state = self
            .0
            .lock()
            .unwrap()
            .approvals
            .pop_front()
            .ok_or_else(|| Status::unimplemented("what is that?"))?;
        Ok(Response::new(v1::AwaitApprovalsResponse {
            states: vec![state.into()],
            ..Default::default()
        }))
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        let double = self.clone();
        // Ends with the first refusal, as the contract says.
        let receipts = request.into_inner().scan(false, move |ended, request| {
            let receipt =
                (!*ended).then(|| double.call(|state| state.append(&request?.batch.unwrap())));
            *ended |= receipt.as_ref().is_some_and(Result::is_err);
            std::future::ready(receipt)
        });
        Ok(Response::new(Box::pin(receipts)))
    }

    async fn find_events(
        &self,
        _: Request<v1::FindEventsRequest>,
    ) -> Result<Response<v1::FindEventsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_erasures(
        &self,
        _: Request<v1::ListErasuresRequest>,
    ) -> Result<Response<v1::ListErasuresResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_call(
        &self,
        _: Request<v1::GetCallRequest>,
    ) -> Result<Response<v1::GetCallResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn check_token(
        &self,
        _: Request<v1::CheckTokenRequest>,
    ) -> Result<Response<v1::CheckTokenResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_session_binding(
        &self,
        _: Request<v1::GetSessionBindingRequest>,
    ) -> Result<Response<v1::GetSessionBindingResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_collector_head(
        &self,
        _: Request<v1::GetCollectorHeadRequest>,
    ) -> Result<Response<v1::GetCollectorHeadResponse>, Status> {
        let state = self.0.lock().unwrap();
        let (epoch, sequence) = state.last_place;
        let last = state.last.map(|digest| v1::LaneHead {
            epoch,
            sequence,
            digest: digest.as_bytes().to_vec(),
        });
        Ok(Response::new(v1::GetCollectorHeadResponse {
            epoch: state.epoch,
            last,
            closed: state.closed,
            ..Default::default()
        }))
    }
}
