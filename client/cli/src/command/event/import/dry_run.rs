//! Shows the events that an import would append.

use std::time::Instant;

use anyhow::Result;
use proofline_client::{EventFilter, Privacy, PseudonymKey, Redactor};
use proofline_forms as form;
use proofline_proto::v1::event::Body;
use proofline_traces::Pseudonyms;
use proofline_views::Connection;

use super::{
    arguments::{HistoryAge, ImportArguments, SubjectMode},
    history::{HistoryMarker, HistorySupport},
    privacy,
    reader::{EventOwner, ImportItem, ImportReader},
    report::ImportReport,
};
use crate::{
    arguments::ToolMapArguments,
    output::{CommandOutput, print_text},
    progress,
};

/// Writes nothing, not even a key. In place of a missing key it uses a throwaway one. Every session
/// counts as new.
pub(super) async fn run<R: ImportReader>(
    input: &R::Arguments,
    arguments: &ImportArguments,
    map: &ToolMapArguments,
    connection: Option<&Connection>,
) -> Result<CommandOutput> {
    let since = Instant::now();
    let keys = DryRunKeys::read(arguments, connection)?;
    let pseudonyms = match arguments.subjects {
        SubjectMode::AsGiven => Pseudonyms::AsGiven,
        SubjectMode::Pseudonym => Pseudonyms::Keyed(Box::new(*keys.user_key.as_bytes())),
    };

    let progress = progress::counter("events");
    let mut report = ImportReport::default();
    let maps = match connection {
        Some(connection) if map.needs_log() => {
            map.load_from_log(
                connection,
                &connection.client,
                &arguments.lane.named(connection)?.id,
            )
            .await?
        }
        _ => map.load()?,
    };

    // What it prints may be appended to a log of any apply version, so it is marked only on
    // request.
    let mut history = HistoryMarker::new(
        arguments.history_after.or(Some(HistoryAge::Never)),
        HistorySupport::Yes,
    )?;
    let mut reader = R::open(
        input,
        EventOwner::new(arguments, pseudonyms, keys.privacy.clone()),
        maps.selection.tools,
        &progress,
    )
    .await?;

    let mut shown = std::collections::HashSet::new();
    loop {
        let items = reader.next().await;
        report.add_problems(reader.take_problems(), &progress);
        let Some(mut items) = items else { break };
        history.mark(&mut items);

        let mut lines = String::new();
        for mut item in items.into_iter().filter(|item| shown.insert(item.key)) {
            history.admit(&mut item)?;
            keys.filter(&mut item)?;
            if arguments.tenant.is_none() {
                item.event.tenant_id.clear();
            }
            progress.inc(1);
            lines.push_str(&proofline_verifier::escape_json(
                &form::to_json("Event", &item.event)?.to_string(),
            ));
            lines.push('\n');
        }
        if !lines.is_empty() {
            progress.suspend(|| print_text(&lines))?;
        }
    }

    report.read = reader.tally(0);
    report.shown = Some(shown.len() as u64);
    report.add_history(&history);
    progress.finish_and_clear();
    err!("{}", report.table(since));
    Ok(report.judge(CommandOutput::printed().with_note(report.notes())))
}

/// The keys that the import would use, as far as they exist.
struct DryRunKeys {
    user_key: PseudonymKey,
    filter: EventFilter,
    /// `None` if the tenant has no digest key yet.
    privacy: Option<Privacy>,
    throwaway: [u8; 32],
}

impl DryRunKeys {
    fn read(arguments: &ImportArguments, connection: Option<&Connection>) -> Result<Self> {
        let own = privacy::own_key(arguments, connection)?;
        let mut current = None;
        let mut privacy = None;
        if let Some((connection, tenant)) = connection.zip(arguments.tenant.as_deref()) {
            let keys = privacy::tenant_keys(arguments, connection);
            current = keys.pseudonym_keys(tenant)?.into_iter().next();
            privacy = keys
                .digest_key(tenant)?
                .map(|_| Privacy::with_keys(&connection.client, keys));
        }

        let current = current.or_else(|| own.clone());
        if current.is_none() && arguments.subjects == SubjectMode::Pseudonym {
            errln!(
                "note: there is no key of the pseudonyms yet, so the import will give the users \
                 other names"
            );
        }

        let mut throwaway = [0; 32];
        getrandom::fill(&mut throwaway)?;
        let current = current.unwrap_or(PseudonymKey::new(throwaway));
        Ok(Self {
            user_key: own.unwrap_or_else(|| current.clone()),
            filter: EventFilter::new(&Redactor::default(), current),
            privacy,
            throwaway,
        })
    }

    fn filter(&self, item: &mut ImportItem) -> Result<()> {
        let digest_key = |tenant: &str| {
            self.privacy
                .as_ref()
                .map_or(Ok(self.throwaway), |privacy| privacy.digest_key(tenant))
        };
        proofline_client::key_digests(&mut item.event, digest_key)?;
        self.filter.filter(&mut item.event);
        self.filter.filter_new_names(&mut item.event);

        match (&self.privacy, &mut item.event.body) {
            (Some(keyed), _) => drop(privacy::key_digest(keyed, &mut item.event, &item.content)?),
            (None, Some(Body::ActionIntent(intent))) if !intent.action_digest.is_empty() => {
                intent.action_digest = blake3::keyed_hash(&self.throwaway, &intent.action_digest)
                    .as_bytes()
                    .to_vec();
            }
            (None, _) => {}
        }
        item.event.payloads.clear();
        Ok(())
    }
}
