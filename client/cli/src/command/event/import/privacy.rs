//! The keys of an import, and what it does to an event before appending it.

use anyhow::{Context as _, Result};
use proofline_client::{Content, ContentPolicy, Privacy, PseudonymKey, TenantKeys};
use proofline_proto::{
    content::{self, ARGUMENTS, ContentKind},
    v1::{self, event::Body},
};
use proofline_traces::{EventContent, Pseudonyms};
use proofline_views::Connection;

use super::arguments::{ImportArguments, SubjectMode};

/// Returns the tenant's keys, which include the one that earlier imports used.
pub(super) fn tenant_keys(arguments: &ImportArguments, connection: &Connection) -> TenantKeys {
    let keys = TenantKeys::from_profile(&connection.profile.path)
        .with_own_directory(&arguments.lane.journals(connection));
    arguments
        .pseudonym_key
        .iter()
        .fold(keys, |keys, file| keys.with_older_file(file))
}

/// Returns the key of user ids that are not addresses, if the import has one of its own. Changing
/// it would rename every user.
pub(super) fn own_key(
    arguments: &ImportArguments,
    connection: Option<&Connection>,
) -> Result<Option<PseudonymKey>> {
    let beside = || Some(arguments.lane.journals(connection?).join("pseudonym.key"));
    let Some(file) = arguments.pseudonym_key.clone().or_else(beside) else {
        return Ok(None);
    };
    Ok(TenantKeys::read_file(&file)?.into_iter().next())
}

/// Returns how user ids that are not addresses become subjects. Creates a missing key.
pub(super) fn pseudonyms(
    arguments: &ImportArguments,
    tenant: &str,
    privacy: &Privacy,
    connection: &Connection,
) -> Result<Pseudonyms> {
    if arguments.subjects == SubjectMode::AsGiven {
        return Ok(Pseudonyms::AsGiven);
    }

    let key = match (
        own_key(arguments, Some(connection))?,
        &arguments.pseudonym_key,
    ) {
        (Some(own), _) => own,
        (None, Some(file)) => TenantKeys::create_file(file)?,
        (None, None) => privacy
            .pseudonym_keys(tenant)?
            .first()
            .cloned()
            .context("no pseudonym key")?,
    };
    Ok(Pseudonyms::Keyed(Box::new(*key.as_bytes())))
}

/// Replaces the plain digest of an intent's arguments with the keyed one, and returns the redacted
/// arguments. An event without a digest stays as it is.
pub(super) fn key_digest(
    privacy: &Privacy,
    event: &mut v1::Event,
    content: &[EventContent],
) -> Result<Option<Content>> {
    let has_digest =
        matches!(&event.body, Some(Body::ActionIntent(intent)) if !intent.action_digest.is_empty());
    let Some(arguments) = content
        .iter()
        .find(|part| has_digest && part.name == ARGUMENTS)
    else {
        return Ok(None);
    };
    Ok(Some(
        ContentPolicy::new(privacy.clone()).bind_arguments(event, &arguments.text)?,
    ))
}

/// Redacts content and commits the event to it. `bound` are the arguments that the event commits to
/// already.
pub(super) fn commit(
    privacy: &Privacy,
    event: &mut v1::Event,
    content: &[EventContent],
    bound: Option<Content>,
) -> Result<Vec<Content>> {
    let policy = ContentPolicy::new(privacy.clone());
    let others: Vec<_> = content
        .iter()
        .filter(|part| bound.is_none() || part.name != ARGUMENTS)
        .collect();

    let mut kept = Vec::from_iter(bound);
    for part in others {
        let is_json = part.text.trim_start().starts_with(['{', '[']);
        let media_type = if is_json {
            "application/json"
        } else {
            "text/plain"
        };
        let payload = policy.payload(part.name, media_type, part.text.as_bytes())?;

        let mut commitment = payload.commitment().clone();
        if let (Some(Body::ActionOutcome(outcome)), Some(ContentKind::Result)) =
            (&event.body, ContentKind::from_event(event, &commitment))
        {
            let tags = outcome
                .accesses
                .iter()
                .flat_map(|access| &access.resource)
                .flat_map(|resource| &resource.tags);
            let owners: std::collections::BTreeSet<_> =
                tags.filter_map(|tag| tag.strip_prefix("owner:")).collect();
            commitment.key_ref = content::owners_ref(owners);
        }

        event.payloads.push(commitment);
        kept.push(payload);
    }
    Ok(kept)
}
