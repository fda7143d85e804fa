//! Fences a node that was declared lost and comes back: two such nodes would form a majority of a
//! log that has ended.
//!
//! The successor's peers have another root certificate, so this node polls the members' client
//! addresses. It trusts no node, only the signatures of two registrars that it knows itself.

use std::time::Duration;

use proofline_ledger::{PreparedCommand, Store, listing};
use proofline_proto::{
    logs,
    v1::{self, logs_client::LogsClient},
};

use crate::{context::NodeContext, failure::Failure, member::Member, net::tls::Transport};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the logs that ended with a loss, according to the members that respond in time.
pub(crate) async fn losses(transport: &Transport, members: Vec<Member>) -> Vec<v1::Predecessor> {
    let ask = |member: Member| async move {
        let mut client = LogsClient::new(transport.channel_for_clients(&member).ok()?);
        Some(
            tokio::time::timeout(REQUEST_TIMEOUT, client.list_logs(v1::ListLogsRequest {}))
                .await
                .ok()?
                .ok()?
                .into_inner()
                .logs,
        )
    };
    let answers = futures::future::join_all(members.into_iter().map(ask)).await;
    answers
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|log| log.end)
        .filter(|end| end.loss().is_some())
        .collect()
}

/// Fails if the registrars ended the log of this state, or a later one, without this node.
pub(crate) fn check(state: &impl Store, losses: &[v1::Predecessor]) -> Result<(), Failure> {
    let found = losses
        .iter()
        .find_map(|end| is_ordered(state, end.order.as_ref()?).and(end.end_log()));
    found.map_or(Ok(()), |end| {
        Err(Failure::LogEnded {
            successor: end.successor_origin,
        })
    })
}

fn is_ordered(state: &impl Store, order: &v1::SignedCommand) -> Option<()> {
    let own = listing::origin(state).ok()?;
    let ((ledger, log), (ended_ledger, ended)) = (logs::split(&own), logs::split(&order.origin));
    (order.origin == own || (ended_ledger == ledger && ended > log)).then_some(())?;
    PreparedCommand::new(order.clone(), &order.origin).ok()?;
    let has_signed = |key: &&Vec<u8>| {
        order
            .signatures
            .iter()
            .any(|signature| signature.public_key == **key)
    };
    (listing::registrar_keys(state)
        .ok()?
        .iter()
        .filter(has_signed)
        .count()
        >= 2)
        .then_some(())
}

/// Polls the members that this node cannot reach as peers.
pub(crate) async fn watch(context: NodeContext, transport: Transport) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut members = context.peers.members();
        let unreached = context
            .neighbours
            .borrow()
            .unreached
            .iter()
            .filter_map(|node| members.remove(&node.node_id))
            .collect();
        let losses = losses(&transport, unreached).await;
        if let Err(failure) = check(&*context.state.view(), &losses) {
            return context.failures.report(failure);
        }
    }
}
