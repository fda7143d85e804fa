//! Signing in a shared console. It holds no key: the person signs on the signing page, which sends
//! them back with the signed command.

use anyhow::{Context as _, Result, ensure};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{
    Listing, approval,
    passkey::{self, SIGNED_PARAMETER, SigningRequest},
};

use crate::{context::RequestContext, options::PasskeySigning, params::QueryParams};

/// Returns how this console signs a command, or why it cannot.
pub(super) fn signing<'a>(
    at: &'a RequestContext,
    action: Option<&Action>,
) -> Result<&'a PasskeySigning> {
    ensure!(
        action.is_some_and(passkey::may_sign),
        "a passkey only answers approvals, contains and handles incidents: use a signing key, \
         with the command line or a personal console"
    );
    at.console
        .passkeys
        .as_ref()
        .context("its configuration names no signing_page")
}

/// Returns the link to the signing page.
pub(super) async fn link(at: &RequestContext, action: &Action) -> Result<String> {
    let PasskeySigning {
        page_url,
        console_origin,
    } = signing(at, Some(action))?;

    let mut request = None;
    if let Action::ResolveApproval(answer) = action {
        let found = approval::find(
            answer.intent_index,
            &answer.tenant_id,
            Listing::All,
            at.connection(),
        )
        .await?
        .value;
        let found = request.insert(found.context("there is no such request")?);
        found.read_arguments(at.connection()).await?;
    }

    let back = QueryParams::single("tenant", &at.tenant).and("back", at.query.text("back"));
    // If the person cancels, the form gets these back.
    let back = ["reason", "verdict", "cause", "severity", "containment"]
        .into_iter()
        .fold(back, |all, name| all.and(name, at.query.text(name)));
    let logs = at.connection().client.learn_logs().await?;
    let return_to = format!("{console_origin}/signed?{back}");
    SigningRequest {
        page_url,
        origin: logs.newest_origin(),
        action,
        approval: request.as_ref(),
        return_to: &return_to,
    }
    .link()
}

/// Returns the command that the signing page has sent back.
pub(super) fn returned(at: &RequestContext) -> Result<(v1::SignedCommand, Action)> {
    let (signed, action) = passkey::parse_signed(at.query.needed(SIGNED_PARAMETER)?)?;
    signing(at, Some(&action))?;
    Ok((signed, action))
}
