//! Shared code for the key-value stores that Proofline is compared with: processes, gRPC calls and
//! load.

use std::{
    net::Ipv4Addr,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use hyper_util::rt::TokioIo;
use proofline_client::CoalescingStream;
use proofline_cluster::Port;
use prost::{Message, bytes::Bytes};
use tokio::net::TcpStream;
use tonic::{
    metadata::MetadataMap,
    transport::{Channel, Endpoint},
};

use crate::{
    events::EventTemplate,
    latency::{LatencySamples, Row},
    load::BenchOptions,
};

const READY_WITHIN: Duration = Duration::from_secs(60);

/// The first fields of etcd's `PutRequest`, and of immudb's `KeyValue`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyValuePair {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

#[derive(Clone)]
pub(crate) struct GrpcClient {
    channel: Channel,
    pub(crate) metadata: MetadataMap,
}

impl GrpcClient {
    pub(crate) fn to(port: u16) -> Result<Self> {
        // As Proofline's own client connects: small calls that are made together leave together.
        let connect = tower::service_fn(move |_| async move {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            stream.set_nodelay(true)?;
            std::io::Result::Ok(TokioIo::new(CoalescingStream(stream)))
        });
        let channel = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?
            .connect_with_connector_lazy(connect);
        Ok(Self {
            channel,
            metadata: MetadataMap::new(),
        })
    }

    pub(crate) async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        message: impl Message + 'static,
    ) -> Result<A> {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await?;
        let request =
            tonic::Request::from_parts(self.metadata.clone(), tonic::Extensions::new(), message);
        let answer = client.unary(
            request,
            http::uri::PathAndQuery::from_static(path),
            tonic_prost::ProstCodec::default(),
        );
        Ok(answer.await.context(path)?.into_inner())
    }
}

/// Server processes, their ports and their directory. All are released on drop.
pub(crate) struct PeerCluster {
    children: Vec<Child>,
    held: Vec<Port>,
    directory: tempfile::TempDir,
}

impl Drop for PeerCluster {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Already gone is fine.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl PeerCluster {
    pub(crate) fn new(bench: &BenchOptions) -> Result<Self> {
        Ok(Self {
            children: Vec::new(),
            held: Vec::new(),
            directory: tempfile::tempdir_in(bench.data())?,
        })
    }

    /// Returns free ports for the servers.
    pub(crate) fn ports(&mut self, count: usize) -> Result<Vec<u16>> {
        let ports = (0..count)
            .map(|_| Port::any())
            .collect::<Result<Vec<_>>>()?;
        self.held.extend_from_slice(&ports);
        Ok(ports.iter().map(|port| port.address().port()).collect())
    }

    /// Returns the data directory of the next server.
    pub(crate) fn next_directory(&self) -> PathBuf {
        self.directory.path().join(self.children.len().to_string())
    }

    pub(crate) fn start(&mut self, command: &mut Command) -> Result<()> {
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        self.children.push(
            child.with_context(|| format!("cannot start {}", command.get_program().display()))?,
        );
        Ok(())
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Keeps calls in flight, each of which writes `batch` events under new keys.
    pub(crate) async fn load<M: Message + 'static>(
        &self,
        bench: &BenchOptions,
        (caller, path): (&GrpcClient, &'static str),
        (batch, in_flight): (usize, usize),
        request: fn(Vec<KeyValuePair>) -> M,
    ) -> Result<Row> {
        let span = bench.span();
        let writer = |number: usize| {
            let (caller, template) = (
                caller.clone(),
                EventTemplate::new(&format!("session-{number:03}-0")),
            );
            tokio::spawn(async move {
                let mut tally = LatencySamples::new();
                let mut pairs = (0_u128..).map(|count| KeyValuePair {
                    key: format!("{batch}x{in_flight}/{number:03}/{count:012}").into(),
                    value: template.event((number as u128) << 64 | count),
                });
                loop {
                    let (request, sent) = (
                        request(pairs.by_ref().take(batch).collect()),
                        Instant::now(),
                    );
                    caller.call::<()>(path, request).await?;
                    match Instant::now() {
                        now if now >= span.to => return anyhow::Ok(tally),
                        now if now >= span.from => tally.add(now - sent, batch as u64),
                        _ => (),
                    }
                }
            })
        };
        let writers: Vec<_> = (0..in_flight).map(writer).collect();
        let used = span.processor_time(&self.processes()).await?;
        let mut total = LatencySamples::new();
        for writer in writers {
            total.merge(&writer.await??);
        }
        Ok(Row {
            processor_us: total.micros_each(used),
            ..total.row(self.children.len() as u64, batch, in_flight, bench.over)
        })
    }
}

/// Retries until servers that have just started respond.
pub(crate) async fn when_ready<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let until = Instant::now() + READY_WITHIN;
    loop {
        match tokio::time::timeout_at(until.into(), attempt())
            .await
            .context("the servers do not answer")?
        {
            Err(_) if Instant::now() + Duration::from_secs(1) < until => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            result => return result,
        }
    }
}
