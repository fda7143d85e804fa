//! After the loss of a majority: registrars sign the order, and responders confirm what is in force.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, write_file};
use proofline_proto::{
    logs,
    v1::{self, command::Action},
};
use proofline_verifier::{decode_canonical, escape};
use proofline_views::{
    self as views, Connection,
    cluster::logs::{is_unconfirmed, verifier_key},
    command_file::CommandFile,
    describe,
};
use prost::Message as _;

use super::lost_entries;
use crate::{
    arguments::{SignerFile, SigningArguments},
    command::{
        access::{collector, operator, role},
        agent, contain,
        payload::hold,
        signing::{signatories, submit_for},
    },
    output::{CommandOutput, facts},
    prompt,
};

pub(super) fn sign(file: &Path, signers: &[SignerFile], yes: bool) -> Result<CommandOutput> {
    let no_order = || format!("{} is not an order of `proofline-node recover plan`", file.display());
    let bytes = fs::read(file).with_context(|| file.display().to_string())?;
    let mut command = CommandFile::new(decode_canonical("SignedCommand", &bytes).with_context(no_order)?).with_context(no_order)?;
    let shown = in_words(&command).with_context(no_order)?;
    let by = signers.iter().map(SignerFile::load).collect::<Result<Vec<_>>>()?;
    if !yes && !by.is_empty() {
        anstream::eprintln!("{shown}");
        ensure!(prompt::confirm("End this log for good?", "check the order above, then give --yes")?, "not signed");
    }
    by.iter().try_for_each(|signatory| command.sign(signatory))?;
    let next = if command.is_signed_by_enough() {
        "on the survivor: proofline-node recover begin --config FILE --plan DIR".to_owned()
    } else {
        format!("two registrars must sign: proofline cluster logs sign {} --signer OPERATOR=KEYFILE", file.display())
    };
    let answer = CommandOutput::new(format!("{}\nnext: {next}\n", in_words(&command)?), command.document());
    if !by.is_empty() {
        write_file(file, &command.into_signed().encode_to_vec(), IfExists::Replaced).with_context(|| file.display().to_string())?;
    }
    Ok(answer)
}

/// Describes the order from its signed bytes.
fn in_words(command: &CommandFile) -> Result<String> {
    let order = command.end_log().context("it does not end a log")?;
    let loss = order.loss.as_ref().context("it names no loss")?;
    let mut lines = vec![
        ("log that ends", command.origin().to_owned()),
        ("keeps", format!("{} entries, root {}", logs::within(loss.size), hex::encode(&loss.root))),
        ("lost", lost_entries(loss)),
        ("set aside", format!("{} entries", loss.set_aside)),
        ("lost nodes", loss.lost_nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")),
        ("successor", verifier_key(&order.successor_origin, &order.log_public_key)?),
        ("begins at", describe::time(loss.at_unix_ns)),
    ];
    lines.extend(loss.nodes.iter().map(|it| ("with node", format!("{} {}, key {}", it.node_id, it.name, hex::encode(&it.public_key)))));
    lines.extend(loss.later_commands.iter().map(|it| ("still counts", describe::command_detail(it))));
    lines.extend([("reason", order.reason.clone()), ("signed by", command.signers().join(", "))]);
    Ok(facts(lines))
}

pub(super) async fn confirm(reason: String, yes: bool, signing: &SigningArguments, connection: &Connection) -> Result<CommandOutput> {
    let known = connection.client.learn_logs().await?;
    ensure!(known.newest() > 0 && is_unconfirmed(connection).await?, "no recovery waits for a confirmation");
    let by = signatories(&signing.signers, connection)?;
    if let Some(loss) =
        (0..known.newest()).rev().find_map(|log| known.end(log)?.loss().filter(|loss| loss.from_backup || !loss.lost().is_empty()))
    {
        anstream::eprintln!("lost: {}\n", lost_entries(&loss));
    }
    show_in_force(connection).await;
    anstream::eprintln!("erasures are not listed: repeat each recent one with `proofline payload erase`\n");
    let question = "Is every revocation, containment, hold and erasure in force that should be?";
    ensure!(yes || prompt::confirm(question, "check the lists above, then give --yes")?, "not confirmed");
    submit_for(known.newest_origin(), Action::ConfirmRecovery(v1::ConfirmRecovery { reason }), &by, signing, connection)
        .await
        .map(Into::into)
}

/// A list that the caller may not read is reported as missing: the holder of a responder key may lack the certificate role operator.
async fn show_in_force(connection: &Connection) {
    let show = |title: &str, list: Result<CommandOutput>| match list {
        Ok(list) if list.text.is_empty() => anstream::eprintln!("{}: none\n", escape(title)),
        Ok(list) => anstream::eprintln!("{}:\n{}", escape(title), list.text),
        Err(error) => anstream::eprintln!("{}\n", escape(&format!("{title}: NOT SHOWN: {error}"))),
    };
    show("operators", operator::list(connection).await);
    show("roles", role::list(connection).await);
    show("collectors", collector::list(None, connection).await);
    let tenants: BTreeSet<_> = match views::collector::list(None, connection).await {
        Ok(all) => all.tenants(),
        Err(error) => return show("agents, containments and holds", Err(error)),
    };
    for tenant in &tenants {
        show(&format!("agents of {tenant}"), agent::list(tenant, None, connection).await);
        show(&format!("containments of {tenant}"), contain::list(tenant, false, connection).await);
        show(&format!("holds of {tenant}"), hold::holds(tenant, false, connection).await);
    }
}
