//! The page on which people confirm their own agents' calls, with a passkey.
//!
//! Invariant: nothing about a request is shown before it is known to be made for the person who is
//! signed in. The ledger then checks the passkey's subject, and that the rules allow a
//! confirmation.

use anyhow::{Context as _, Result, ensure};
use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use maud::Html;
use proofline_client::{Redactor, Spellings};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{
    Connection, Listing,
    approval::{self, Approval},
    clock::{SECOND_NS, now_ns},
    error::in_one_line,
    passkey::{self, SIGNED_PARAMETER, SigningRequest},
    rules,
};

use crate::{
    context::RequestContext, html::sentence, layout, reader::Person, sign::ANSWER_HOLDS_MINUTES,
};

/// Shows the person's held call, with the link to the signing page.
pub(crate) async fn offer(at: &RequestContext) -> Result<Html> {
    let (person, connection) = own_access(at)?;
    let signing = at
        .console
        .passkeys
        .as_ref()
        .context("the console's configuration names no signing_page")?;

    let mut request = own_request(at, person, &connection).await?;
    ensure!(
        request.is_pending(),
        "this call no longer waits: {}",
        request.state_in_words()
    );

    let set = rules::activated(None, &at.console.connection)
        .await?
        .parse()?;
    ensure!(
        set.is_some_and(|set| set.allows_confirmation(request.rules.iter().map(String::as_str))),
        "this call needs a second person: ask a responder to approve request {}",
        request.intent_index
    );

    request.read_arguments(&connection).await?;
    let link = SigningRequest {
        page_url: &signing.page_url,
        origin: connection.client.learn_logs().await?.newest_origin(),
        action: &confirmation_of(&request),
        approval: Some(&request),
        return_to: &format!("{}/confirmed", signing.console_origin),
    }
    .link()?;

    let call = request
        .intent
        .as_ref()
        .map_or_else(|| request.call.tool.clone(), v1::ActionIntent::title);
    let lead = format!("Your agent {} wants to run: {call}", request.agent_id);
    Ok(layout::notice(
        "Confirm your agent's call",
        &lead,
        Some(("Review and sign", &link)),
    ))
}

/// Submits the confirmation that the signing page has sent back.
pub(crate) async fn submit(at: &RequestContext) -> Result<Html> {
    let (_, connection) = own_access(at)?;
    let signed = at
        .query
        .get(SIGNED_PARAMETER)
        .context("you cancelled, and the call still needs approval")?;
    let (signed, action) = passkey::parse_signed(signed)?;
    ensure!(
        matches!(&action, Action::ResolveApproval(answer) if answer.confirmation),
        "the command is not a confirmation"
    );

    let outcome = at.console.operations.submit(connection, signed).await?;
    ensure!(outcome.is_verified, "{}", outcome.message);

    let lead = format!(
        "Recorded as entry {}. Tell your agent to try the same call again within \
         {ANSWER_HOLDS_MINUTES} minutes.",
        outcome.index
    );
    Ok(layout::notice("Confirmed", &lead, None))
}

pub(crate) fn respond(page: Result<Html>) -> Response {
    match page {
        Ok(page) => axum::response::Html(page.into_string()).into_response(),
        Err(error) => {
            let page = layout::notice("Not confirmed", &sentence(&in_one_line(&error)), None);
            (
                StatusCode::FORBIDDEN,
                axum::response::Html(page.into_string()),
            )
                .into_response()
        }
    }
}

/// Returns the person, and a connection that reaches the tenants in which they may confirm.
fn own_access(at: &RequestContext) -> Result<(&Person, Connection)> {
    let person = at
        .reader
        .person
        .as_ref()
        .context("calls are confirmed in a shared console, and this is a personal one")?;

    let mut connection = at.console.connection.clone();
    connection.client = connection.client.naming(&person.own_calls);
    Ok((person, connection))
}

/// Somebody else's request gets the same error as one that does not exist.
async fn own_request(
    at: &RequestContext,
    person: &Person,
    connection: &Connection,
) -> Result<Approval> {
    let index = at
        .query
        .number("entry")?
        .context("the address names no entry")?;
    let found = approval::find(index, &at.tenant, Listing::All, connection)
        .await?
        .value;

    let subject = &person.own_calls.subject;
    let keys = connection.tenant_keys.pseudonym_keys(&at.tenant)?;
    let spellings = Spellings::for_id(&Redactor::default(), &keys, subject);
    let is_own = |request: &Approval| {
        let requester = request.requester.as_ref();
        requester.is_some_and(|requester| spellings.all().any(|own| own == requester.subject))
    };

    found
        .filter(is_own)
        .with_context(|| format!("entry {index} is not a call for {subject} that needs approval"))
}

fn confirmation_of(request: &Approval) -> Action {
    Action::ResolveApproval(v1::ResolveApproval {
        tenant_id: request.tenant_id.clone(),
        session_id: request.session_id.clone(),
        intent_index: request.intent_index,
        action_digest: request.action_digest.clone(),
        verdict: v1::Verdict::Allow.into(),
        expires_unix_ns: now_ns() + ANSWER_HOLDS_MINUTES * 60 * SECOND_NS,
        reason: "own call".to_owned(),
        confirmation: true,
        scope_until_unix_ns: 0,
        approvers: Vec::new(),
        partial: false,
    })
}
