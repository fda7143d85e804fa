//! `proofline contain release`

use anyhow::{Context as _, Result, bail};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::escape;
use proofline_views::{self as views, Connection, Listing, describe};

use super::target_line;
use crate::{
    arguments::SigningArguments,
    command::signing::{Submission, sign_and_submit},
    exit::Exit,
    output::CommandOutput,
};

/// Releases a containment, and says whether its hold has ended with it.
pub(super) async fn alone(
    command: v1::Release,
    tenant: &str,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let id = command.containment_id;
    let mut submission = release(command, tenant, signing, connection).await?;
    let Some(index) = submission.committed().map(|it| it.index.0) else {
        return Ok(submission.into());
    };

    let holds =
        views::retention::holds(tenant, Listing::All, &connection.with_short_timeout()).await;
    let mut holds = holds.iter().flat_map(|list| &list.holds);
    match holds.find(|it| it.containment_id == id) {
        Some(hold) if hold.released_by_index == index => {
            submission.text += &format!("its hold {} has ended with it\n", hold.hold_id);
            submission.details().released_hold = Some(hold.hold_id.into());
        }
        Some(hold) if hold.released_by_index == 0 => {
            let hold = hold.hold_id;
            submission.text += &format!(
                "its hold {hold} stays, and defers erasures: proofline payload hold release {hold}\n"
            );
        }
        Some(_) | None => (),
    }
    Ok(submission.into())
}

/// Releases a containment, and then its hold. The same two responders sign both commands.
pub(super) async fn with_hold(
    command: v1::Release,
    tenant: &str,
    mut signing: SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let (id, reason) = (command.containment_id, command.reason.clone());
    let hold = own_hold(id, tenant, connection).await;
    let hold =
        hold.context("the containment's hold could not be looked up, so nothing was released")?;

    let mut submission = release(command, tenant, &signing, connection).await?;
    let Some(hold_id) = hold else {
        submission.text += "it has no hold in force\n";
        return Ok(submission.into());
    };

    signing
        .sign_to
        .iter_mut()
        .for_each(|file| file.as_mut_os_string().push(".hold"));
    let action = Action::ReleaseHold(v1::ReleaseHold { hold_id, reason });
    let mut second = match sign_and_submit(action, &signing, connection).await {
        Ok(second) => second,
        Err(error) => {
            let error = error.context(format!("hold {hold_id} was not released"));
            return Ok(CommandOutput::from(submission).with_error(error));
        }
    };

    submission.text += &format!("its hold {hold_id}: {}", second.text);
    if submission.exit == Exit::Done {
        submission.exit = second.exit;
    }
    submission.details().released_hold = second.committed().map(|_| hold_id.into());
    submission.details().waiting = std::mem::take(&mut second.details().waiting);
    Ok(submission.into())
}

/// Returns the hold that a containment placed, if it is in force.
async fn own_hold(id: u64, tenant: &str, connection: &Connection) -> Result<Option<u64>> {
    let list = views::retention::holds(tenant, Listing::Active, connection).await?;
    let own = list.holds.iter().find(|it| it.containment_id == id);
    Ok(own.map(|it| it.hold_id))
}

/// Releases a containment of the tenant, and prints its targets because numbers are easily
/// confused. Other containments may cover the same targets.
async fn release(
    release: v1::Release,
    tenant: &str,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<Submission> {
    let id = release.containment_id;
    check_owner(id, tenant, &connection.with_short_timeout()).await?;
    let mut submission = sign_and_submit(Action::Release(release), signing, connection).await?;

    if submission.exit == Exit::Done
        && submission.committed().is_some()
        && let Ok(Some(released)) =
            views::containment::find(id, tenant, &connection.with_short_timeout().client).await
    {
        let action = describe::containment_action(released.action());
        let reason = escape(&released.reason);
        submission.text.push_str(&format!(
            "containment {id} released ({action}, {reason}); it no longer covers\n"
        ));
        submission
            .text
            .extend(released.targets.iter().map(target_line));
        submission.details().containment = Some(released.value);
    }
    Ok(submission)
}

/// Refuses a containment that is not the tenant's. One that stops all tenants is in the list of
/// each, and belongs to none.
async fn check_owner(id: u64, tenant: &str, connection: &Connection) -> Result<()> {
    if tenant == "*" {
        return Ok(());
    }
    match views::containment::find_on_any_node(id, tenant, connection).await {
        Ok(Some(containment))
            if containment
                .targets
                .iter()
                .all(|target| target.tenant_id == tenant) =>
        {
            Ok(())
        }
        Ok(Some(_)) => {
            bail!("containment {id} covers all tenants, so nothing was released: give --tenant '*'")
        }
        Ok(None) => bail!(
            "no answering node knows containment {id} of tenant {tenant}, so nothing was released"
        ),
        // The signer may lack the role to read the list, and signing also works offline.
        Err(error) => {
            errln!(
                "{}",
                escape(&format!(
                    "could not check whether containment {id} belongs to tenant {tenant}: {error}"
                ))
            );
            Ok(())
        }
    }
}
