//! After the loss of a majority: registrars sign the order, and responders confirm what is in
//! force.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    path::Path,
};

use anyhow::{Result, ensure};
use proofline_ledger::{approval_scope, limits::APPROVAL_COVERS_NS};
use proofline_proto::{
    feature::Feature,
    logs,
    v1::{self, command::Action, entry_core::Body},
};
use proofline_util::clock;
use proofline_verifier::{EntryIndex, escape};
use proofline_views::{
    self as views, Connection, cluster::logs::is_unconfirmed, connection::Listing, describe,
};

use crate::{
    arguments::{SignerFile, SigningArguments},
    command::{
        access::{collector, operator, role},
        agent, contain,
        payload::hold,
        profile_policy::install_after_recovery,
        recovery_order::{self, in_words, lost_entries},
        signing::{signatories_for, signatories_if_any, submit_for},
    },
    output::{CommandOutput, table},
    prompt,
};

pub(super) fn sign(
    file: &Path,
    signers: &[SignerFile],
    yes: bool,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let mut command = recovery_order::read(file)?;
    let only_shows = signers.is_empty() && !yes && !io::stdin().is_terminal();
    let mut keys = if only_shows {
        Vec::new()
    } else {
        signatories_if_any(signers, connect)?
    };
    keys.retain(|own| {
        !signers.is_empty() || !command.signers().contains(&own.operator_id.as_str())
    });

    if !yes && !keys.is_empty() {
        errln!("{}", in_words(&command)?);
        ensure!(
            prompt::confirm(
                "End this log for good?",
                "check the order above, then give --yes"
            )?,
            "not signed"
        );
    }

    keys.iter()
        .try_for_each(|signatory| command.sign(signatory))?;
    let answer = CommandOutput::new(
        format!(
            "{}\n{}",
            in_words(&command)?,
            recovery_order::next_step(&command, file)
        ),
        command.document(),
    );
    if !keys.is_empty() {
        recovery_order::write(file, command)?;
    }
    Ok(answer)
}

pub(super) async fn confirm(
    reason: String,
    yes: bool,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let known = connection.client.learn_logs().await?;
    ensure!(
        known.newest() > 0 && is_unconfirmed(connection).await?,
        "no recovery waits for a confirmation"
    );

    let keys = signatories_for(v1::OperatorRole::Responder, 2, signing, connection)?;
    install_after_recovery(connection).await;

    let latest_loss = (0..known.newest()).rev().find_map(|log| {
        let loss = known.end(log)?.loss()?;
        (loss.from_backup || !loss.lost().is_empty()).then_some((log + 1, loss))
    });
    let mut approvals = Approvals::MayHold;
    if let Some((successor, loss)) = latest_loss {
        errln!("lost: {}\n", lost_entries(&loss));
        approvals = Approvals::at_start_of(successor, connection).await;
    }
    show_in_force(approvals, connection).await;
    errln!("erasures are not listed: repeat each recent one with `proofline payload erase`\n");

    let question = "Is every revocation, containment, hold and erasure in force that should be?";
    ensure!(
        yes || prompt::confirm(question, "check the lists above, then give --yes")?,
        "not confirmed"
    );

    submit_for(
        known.newest_origin(),
        Action::ConfirmRecovery(v1::ConfirmRecovery { reason }),
        &keys,
        signing,
        connection,
    )
    .await
    .map(Into::into)
}

/// A list that the caller may not read is reported as missing: the holder of a responder key may
/// lack the certificate role operator.
async fn show_in_force(approvals: Approvals, connection: &Connection) {
    let show = |title: &str, list: Result<CommandOutput>| match list {
        Ok(list) if list.text.is_empty() => errln!("{}: none\n", escape(title)),
        Ok(list) => errln!("{}:\n{}", escape(title), list.text),
        Err(error) => errln!("{}\n", escape(&format!("{title}: NOT SHOWN: {error}"))),
    };
    show("operators", operator::list(connection).await);
    show("roles", role::list(connection).await);
    show("collectors", collector::list(None, connection).await);

    let tenants: BTreeSet<_> = match views::collector::list(None, connection).await {
        Ok(all) => all.tenants(),
        Err(error) => return show("agents, containments and holds", Err(error)),
    };
    for tenant in &tenants {
        show(
            &format!("agents of {tenant}"),
            agent::list(tenant, None, connection).await,
        );
        show(
            &format!("containments of {tenant}"),
            contain::list(tenant, false, connection).await,
        );
        show(
            &format!("holds of {tenant}"),
            hold::holds(tenant, false, connection).await,
        );
        if approvals == Approvals::MayHold {
            show(
                &format!("approvals and scopes of {tenant} that still hold"),
                holding_approvals(tenant, connection).await,
            );
        }
    }
    if approvals == Approvals::Ended {
        errln!("approvals and scopes: the loss has ended them all\n");
    }
}

/// What a loss did to the approvals and their scopes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Approvals {
    Ended,
    MayHold,
}

impl Approvals {
    /// The version that counts is that of the genesis: it may have been raised since.
    async fn at_start_of(log: u32, connection: &Connection) -> Self {
        let genesis = connection.client.entry(EntryIndex(logs::first(log))).await;
        let core = genesis
            .ok()
            .and_then(|exact| v1::EntryCore::from_entry(&*exact).ok());
        match core.and_then(|core| core.body) {
            Some(Body::Genesis(it)) if Feature::LossEndsApprovals.is_in(it.apply_version) => {
                Self::Ended
            }
            _ => Self::MayHold,
        }
    }
}

/// Lists the approvals that can still let a call run, by themselves or by a scope.
async fn holding_approvals(tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let now = clock::to_unix_ns(connection.ledger_time().await);
    let all = views::approval::list(tenant, Listing::All, connection).await?;
    let rows: Vec<_> = all
        .value
        .approvals
        .iter()
        .filter_map(|approval| {
            let tool = approval.intent.as_ref().and_then(|it| it.tool.as_ref());
            Some([
                approval.intent_index.to_string(),
                approval.agent_id.clone(),
                approval.session_id.clone(),
                tool.map_or_else(String::new, |tool| tool.name.clone()),
                describe::time(holds_until(approval).filter(|until| *until > now)?),
            ])
        })
        .collect();

    let mut text = String::new();
    if !rows.is_empty() {
        text = table(["REQUEST", "AGENT", "SESSION", "TOOL", "UNTIL"], rows);
        text.push_str(
            "A lost call may have used these already. End each with `proofline approval withdraw`\n",
        );
    }
    Ok(CommandOutput::new(text, all.value))
}

/// Returns when an approval, or the last of its scopes, ends.
fn holds_until(approval: &v1::Approval) -> Option<u64> {
    if approval.verdict() != v1::Verdict::Allow || approval.withdrawn_index != 0 {
        return None;
    }
    if approval.used_by_index == 0 {
        return Some(approval.expires_unix_ns);
    }

    // An intent that the node no longer has may imply a scope too.
    let intent = approval.intent.as_ref();
    let has_scope =
        !approval.confirmation && intent.is_none_or(|it| approval_scope(it).count() > 0);
    let implied = approval.asked_unix_ns.saturating_add(APPROVAL_COVERS_NS);
    has_scope.then(|| implied.max(approval.scope_until_unix_ns))
}
