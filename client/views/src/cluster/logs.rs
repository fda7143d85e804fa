//! The logs of a ledger: how each ended, and which endpoints serve it.

use anyhow::Result;
use proofline_client::Link;
use proofline_proto::{logs, v1};
use proofline_verifier::{KeyName, SignatureType, VerifierKey};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::task::JoinSet;

use crate::{
    basis::WithBasis,
    connection::Connection,
    json::{Decimal, Proto},
};

/// The logs of a ledger, oldest first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LogList {
    pub logs: Vec<LogSummary>,
    /// Whether entries were lost, and every action is denied until the recovery is confirmed.
    pub unconfirmed: bool,
    /// What the nodes reported without a proof.
    pub not_proven: Vec<&'static str>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LogSummary {
    /// The number of the log, from 0.
    pub number: u32,
    pub origin: String,
    /// The log's public key, in the format of a trust policy.
    pub verifier_key: String,
    /// Null for the current log.
    pub ended: Option<LogEnd>,
    /// The endpoints that serve it.
    pub served_by: Vec<String>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LogEnd {
    /// The number of entries in the log.
    pub entries: Decimal,
    /// The reason given in the command that ended the log.
    pub reason: String,
    /// The ids of the operators who signed that command.
    pub signed_by: Vec<String>,
    /// Whether the log ended after the loss of a majority.
    after_loss: bool,
    /// The number of entries that were lost. 0 after a planned end.
    lost_entries: Decimal,
    /// Set if the end repaired the ledger's time.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Proto<v1::MisdatedStretch>")]
    pub misdated: Option<Proto<v1::MisdatedStretch>>,
    #[serde(skip)]
    pub loss: Option<v1::Loss>,
}

pub async fn list(connection: &Connection) -> Result<WithBasis<LogList>> {
    let all = match connection.client.learn_logs().await?.summaries() {
        [] => connection.client.call(list_logs).await?.logs,
        several => several.to_vec(),
    };

    connection.client.learn_members().await;
    let responses = list_logs_on_all_nodes(connection).await;

    let summary = |log: &v1::LogSummary| {
        // A lost machine that came back has the log, but not its end.
        let is_same = |listed: &v1::LogSummary| {
            listed.here && listed.origin == log.origin && listed.end.is_some() == log.end.is_some()
        };
        let serving = responses
            .iter()
            .filter(|(_, response)| response.logs.iter().any(is_same));

        let ended = log.end.as_ref().and_then(|end| {
            let order = end.end_log()?;
            let signatures = end.order.iter().flat_map(|order| &order.signatures);
            let lost_entries = order
                .loss
                .as_ref()
                .map_or(0, |loss| loss.lost().end - loss.size);
            Some(LogEnd {
                entries: logs::within(end.size).into(),
                reason: order.reason,
                signed_by: signatures
                    .map(|signature| signature.operator_id.clone())
                    .collect(),
                after_loss: order.loss.is_some(),
                lost_entries: lost_entries.into(),
                misdated: end.misdated.map(Proto),
                loss: order.loss.map(|loss| *loss),
            })
        });

        Ok(LogSummary {
            number: logs::number(&log.origin),
            origin: log.origin.clone(),
            verifier_key: verifier_key(&log.origin, &log.log_public_key)?,
            ended,
            served_by: serving.map(|(endpoint, _)| endpoint.clone()).collect(),
        })
    };

    // If no node of the newest log has answered, its state is still unknown.
    let newest = responses
        .iter()
        .filter(|(_, response)| response.logs.len() == all.len());
    let unconfirmed = match newest.map(|(_, response)| response.unconfirmed).max() {
        Some(unconfirmed) => unconfirmed,
        None => all.len() > 1 && is_unconfirmed(connection).await?,
    };

    Ok(connection.reported(LogList {
        logs: all.iter().map(summary).collect::<Result<_>>()?,
        unconfirmed,
        not_proven: vec![
            "this list is the word of the nodes; `proofline cluster trust-policy` verifies it",
        ],
    }))
}

/// Returns whether a recovery that lost entries awaits its confirmation.
pub async fn is_unconfirmed(connection: &Connection) -> Result<bool> {
    Ok(connection.client.call(list_logs).await?.unconfirmed)
}

/// Formats a log's key as trust policies name it.
pub fn verifier_key(origin: &str, public_key: &[u8]) -> Result<String> {
    Ok(VerifierKey::new(KeyName::parse(origin)?, SignatureType::Ed25519, public_key)?.to_string())
}

async fn list_logs(link: Link) -> Result<tonic::Response<v1::ListLogsResponse>, tonic::Status> {
    link.logs_api().list_logs(v1::ListLogsRequest {}).await
}

/// Calls every node and server of ended logs once, and returns the responses by endpoint.
async fn list_logs_on_all_nodes(connection: &Connection) -> Vec<(String, v1::ListLogsResponse)> {
    let client = connection.with_short_timeout().client;
    let mut links: Vec<_> = (0..=client.newest_log())
        .flat_map(|log| client.for_log(log).current_links().to_vec())
        .collect();
    links.sort_by(|one, other| one.endpoint().cmp(other.endpoint()));
    links.dedup_by(|one, other| one.endpoint() == other.endpoint());

    let timeout = client.retry().within;
    let call = |link: Link| async move {
        let endpoint = link.endpoint().to_owned();
        let response = tokio::time::timeout(timeout, list_logs(link))
            .await
            .ok()?
            .ok()?;
        Some((endpoint, response.into_inner()))
    };
    let calls: JoinSet<_> = links.into_iter().map(call).collect();

    let mut responses: Vec<_> = calls.join_all().await.into_iter().flatten().collect();
    responses.sort_by(|one, other| one.0.cmp(&other.0));
    responses
}
