//! Appends to one node over a call that stays open. A call of its own costs an append more than all the rest of its way.

use proofline_proto::peer::{AppendEntriesRequest, AppendEntriesResponse, peer_client::PeerClient};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

use crate::directories::Directories;

/// How the next append goes to a node. Whoever sends takes the value, so an append that fails or is given up closes its stream:
/// no answer can be taken for that of a later one.
#[derive(Debug, Default)]
pub(super) enum Appending {
    /// Nothing is open.
    #[default]
    Closed,
    /// The last append was answered on this stream.
    Open(mpsc::Sender<AppendEntriesRequest>, Box<Streaming<AppendEntriesResponse>>),
    /// The node runs the first release. An upgrade breaks a call, and the next append asks again.
    Singly,
}

/// The node that an append goes to.
pub(super) struct Addressee<'a> {
    pub(super) client: PeerClient<Channel>,
    pub(super) node: u64,
    pub(super) directories: &'a Directories,
}

impl Appending {
    /// Returns the answer, and how the next append goes.
    pub(super) async fn send(self, request: AppendEntriesRequest, to: Addressee<'_>) -> Result<(AppendEntriesResponse, Self), Status> {
        match self {
            Self::Open(requests, answers) => {
                // If the stream has ended, its answers say why.
                drop(requests.send(request).await);
                Self::answered(requests, answers).await
            }
            // Raft makes a connection for each check of its lead, and sends one heartbeat over it.
            Self::Closed if !request.entries.is_empty() => Self::open(request, to).await,
            Self::Closed | Self::Singly => Ok((to.call(request).await?, self)),
        }
    }

    async fn open(first: AppendEntriesRequest, mut to: Addressee<'_>) -> Result<(AppendEntriesResponse, Self), Status> {
        let (requests, sent) = mpsc::channel(1);
        drop(requests.send(first.clone()).await);
        match to.client.append_stream(to.directories.request(to.node, ReceiverStream::new(sent))).await {
            Ok(answers) => Self::answered(requests, Box::new(answers.into_inner())).await,
            Err(status) if status.code() == Code::Unimplemented => Ok((to.call(first).await?, Self::Singly)),
            Err(status) => Err(status),
        }
    }

    async fn answered(
        requests: mpsc::Sender<AppendEntriesRequest>,
        mut answers: Box<Streaming<AppendEntriesResponse>>,
    ) -> Result<(AppendEntriesResponse, Self), Status> {
        let answer = answers.message().await?.ok_or_else(|| Status::unavailable("the node is shutting down"))?;
        Ok((answer, Self::Open(requests, answers)))
    }
}

impl Addressee<'_> {
    async fn call(mut self, request: AppendEntriesRequest) -> Result<AppendEntriesResponse, Status> {
        Ok(self.client.append_entries(self.directories.request(self.node, request)).await?.into_inner())
    }
}
