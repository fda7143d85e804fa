//! The planned end of a log: the next key, the order, and the wait for the successor.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use proofline_proto::{
    logs,
    v1::{self, command::Action},
};
use proofline_verifier::escape;
use proofline_views::{
    Connection,
    cluster::logs::verifier_key,
    report::admin::{Readiness, SuccessorReport},
};

use crate::{
    arguments::SigningArguments,
    command::signing::{await_successor, signatories_for, submit_for},
    exit::{Exit, UsageError},
    output::{CommandOutput, facts, table},
    progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Polls until the successor is ready, or no node is still working. Hashing a large state is slow.
pub(super) async fn prepare(
    key: Option<[u8; 32]>,
    connection: &Connection,
) -> Result<v1::PrepareSuccessorResponse> {
    let mut key = key.map(Vec::from).unwrap_or_default();
    let progress = progress::counter("nodes and witnesses ready");
    loop {
        let request = v1::PrepareSuccessorRequest {
            log_public_key: key.clone(),
        };
        let answer = connection.client.send(&request).await?;
        ensure!(
            key.is_empty() || key == answer.log_public_key,
            "the node answers for another key than the one that was given"
        );

        let participants = || answer.voters.iter().chain(&answer.witnesses);
        let Some(working) = participants().find(|participant| participant.working && !answer.ready)
        else {
            return Ok(answer);
        };

        progress.set_position(
            participants()
                .filter(|participant| participant.problem.is_empty())
                .count() as u64,
        );
        progress.set_message(escape(&format!("{}: {}", working.name, working.problem)));
        key = answer.log_public_key;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn readiness(response: &v1::PrepareSuccessorResponse) -> Result<CommandOutput> {
    let key = hex::encode(&response.log_public_key);
    let for_policies = verifier_key(&response.successor_origin, &response.log_public_key)?;
    let head = facts([
        ("successor", response.successor_origin.clone()),
        ("log key", key.clone()),
        ("verifier key", for_policies.clone()),
    ]);

    let voters = response.voters.iter().map(|voter| ("voter", voter));
    let witnesses = response
        .witnesses
        .iter()
        .map(|witness| ("witness", witness));
    let rows = voters.chain(witnesses).map(|(kind, participant)| {
        let state = if participant.problem.is_empty() {
            "ready"
        } else {
            &participant.problem
        };
        [participant.name.clone(), kind.to_owned(), state.to_owned()]
    });

    let next = if response.ready {
        format!("proofline cluster logs end --log-key {key} --reason planned --sign-to end.command")
    } else if response
        .witnesses
        .iter()
        .any(|participant| !participant.problem.is_empty())
    {
        format!(
            "give each witness the verifier key (a line `log KEY` in its trust policy), then: \
             proofline cluster logs prepare --log-key {key}"
        )
    } else {
        format!(
            "get a majority of the voters ready, then: proofline cluster logs prepare --log-key \
             {key}"
        )
    };

    let to_report = |all: &[v1::Readiness]| {
        all.iter()
            .map(|participant| Readiness {
                name: participant.name.clone(),
                problem: participant.problem.clone(),
            })
            .collect::<Vec<_>>()
    };
    let report = SuccessorReport {
        origin: response.successor_origin.clone(),
        log_key: key,
        verifier_key: for_policies,
        ready: response.ready,
        voters: to_report(&response.voters),
        witnesses: to_report(&response.witnesses),
    };

    let text = format!(
        "{head}\n{}\nnext: {next}\n",
        table(["NAME", "KIND", "STATE"], rows)
    );
    let exit = if response.ready {
        Exit::Done
    } else {
        Exit::Degraded
    };
    Ok(CommandOutput::new(text, report).with_exit(exit))
}

pub(in crate::command::cluster) async fn end(
    reason: String,
    time_repair: Option<v1::TimeRepair>,
    key: Option<[u8; 32]>,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let signers = signatories_for(v1::OperatorRole::Registrar, 2, signing, connection)?;
    if signers.len() < 2 && signing.sign_to.is_none() {
        return Err(UsageError(
            "two registrars end a log: give --signer twice, or --sign-to FILE for the second one",
        )
        .into());
    }

    let known = connection.client.learn_logs().await?;
    if let Some(log) = known
        .summaries()
        .iter()
        .find(|log| key.is_some_and(|key| log.log_public_key == key))
    {
        return Err(anyhow!(
            "{} has begun with this key already; omit --log-key to end one more log",
            log.origin
        ));
    }

    let prepared = prepare(key, connection).await?;
    if !prepared.ready {
        return Ok(readiness(&prepared)?
            .with_error(anyhow!("the log was not ended: its successor is not ready")));
    }

    let successor_origin = logs::successor(known.newest_origin(), &prepared.log_public_key);
    let order = v1::EndLog {
        successor_origin,
        log_public_key: prepared.log_public_key,
        reason,
        loss: None,
        time_repair,
    };
    let answer = submit_for(
        known.newest_origin(),
        Action::EndLog(order.clone()),
        &signers,
        signing,
        connection,
    )
    .await?;
    Ok(if signing.sign_to.is_some() {
        answer.into()
    } else {
        await_successor(&order, answer, connection).await
    })
}
