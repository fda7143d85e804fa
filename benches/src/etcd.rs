//! etcd on the same disk: one put per event, alone or in transactions, at its leader.

use std::{path::Path, process::Command};

use anyhow::{Result, bail};
use prost::Message;

use crate::{
    latency::Row,
    load::BenchOptions,
    peer::{GrpcClient, KeyValuePair, PeerCluster, when_ready},
};

const PUT: &str = "/etcdserverpb.KV/Put";
const TRANSACTION: &str = "/etcdserverpb.KV/Txn";

/// The used part of `StatusResponse`.
#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

/// The used part of `TxnRequest`: without conditions, these operations always run.
#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

/// The used part of `RequestOp`.
#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<KeyValuePair>,
}

/// Measures one row for each shape: puts in a call, and calls in flight.
pub(crate) async fn measure(
    bench: &BenchOptions,
    program: &Path,
    shapes: &[(usize, usize)],
) -> Result<Vec<Row>> {
    let (servers, leader) = start(bench, program, 3).await?;

    let mut rows = Vec::new();
    for &shape in shapes {
        rows.push(match shape {
            (1, _) => {
                let put = |mut one: Vec<_>| one.pop().unwrap_or_default();
                servers.load(bench, (&leader, PUT), shape, put).await?
            }
            _ => {
                servers
                    .load(bench, (&leader, TRANSACTION), shape, transaction)
                    .await?
            }
        });
    }
    Ok(rows)
}

pub(crate) async fn write(leader: &GrpcClient, puts: Vec<KeyValuePair>) -> Result<()> {
    leader.call(TRANSACTION, transaction(puts)).await
}

/// Starts the members, and returns them with a client of their leader.
pub(crate) async fn start(
    bench: &BenchOptions,
    program: &Path,
    count: usize,
) -> Result<(PeerCluster, GrpcClient)> {
    let mut servers = PeerCluster::new(bench)?;
    let ports = servers.ports(2 * count)?;
    let (clients, peers) = ports.split_at(count);
    let members: Vec<String> = peers
        .iter()
        .enumerate()
        .map(|(n, port)| format!("n{n}=http://127.0.0.1:{port}"))
        .collect();
    for (number, (client, peer)) in clients.iter().zip(peers).enumerate() {
        let (client, peer) = (
            format!("http://127.0.0.1:{client}"),
            format!("http://127.0.0.1:{peer}"),
        );
        servers.start(
            Command::new(program)
                .args([
                    "--name",
                    &format!("n{number}"),
                    "--initial-cluster",
                    &members.join(","),
                    "--initial-cluster-state",
                    "new",
                ])
                .args([
                    "--listen-client-urls",
                    &client,
                    "--advertise-client-urls",
                    &client,
                ])
                .args([
                    "--listen-peer-urls",
                    &peer,
                    "--initial-advertise-peer-urls",
                    &peer,
                ])
                .args([
                    "--quota-backend-bytes",
                    "8000000000",
                    "--log-level",
                    "error",
                    "--data-dir",
                ])
                .arg(servers.next_directory()),
        )?;
    }

    let leader = when_ready(async || leader(clients).await).await?;
    Ok((servers, leader))
}

fn transaction(puts: Vec<KeyValuePair>) -> TxnRequest {
    TxnRequest {
        success: puts
            .into_iter()
            .map(|put| RequestOp { put: Some(put) })
            .collect(),
    }
}

async fn leader(ports: &[u16]) -> Result<GrpcClient> {
    for port in ports {
        let caller = GrpcClient::to(*port)?;
        let status: StatusResponse = caller.call("/etcdserverpb.Maintenance/Status", ()).await?;
        if status
            .header
            .is_some_and(|it| it.member_id == status.leader)
        {
            return Ok(caller);
        }
    }
    bail!("etcd has no leader")
}
