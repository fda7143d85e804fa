//! Says where each target of a call came from: as flags in the event, and with the values for an
//! approver.

use std::{collections::BTreeSet, sync::Arc};

use proofline_client::{Content, TargetSource, UntrustedTarget};
use proofline_proto::{
    content::{OWNERS_MAX, UNTRUSTED_TARGETS},
    v1::{self, ValueOrigin},
};
use proofline_tools::{CallTargets, SessionText, SessionTexts, Target};
use serde_json::Value;

use super::dependencies::Dependencies;
use crate::{
    delivery::registration::Registration,
    sessions::{Sessions, context::SessionTree, memory::TextSource},
    storage::{TenantStorage, fault::Fault},
};

/// The most values that a list of an event may have.
const RECORDED_MAX: usize = 64;
/// Each target costs a search of the session's texts. Further ones count as coming from nowhere.
const SEARCHED_MAX: usize = 256;
/// How much text an approver sees on either side of a value.
const EXCERPT_BYTES: usize = 160;
const VALUE_BYTES_MAX: usize = 1 << 10;
const SECRET: &str = "(a secret, which is not stored)";

/// What tracing the targets of a call yields beside the event's provenance.
#[derive(Default)]
pub(super) struct TracedTargets {
    /// The payload for an approver, if the call may need one because of its targets.
    pub(super) for_approver: Option<Content>,
    /// The baseline keys of the targets that the agent has not used before.
    pub(super) new_targets: Vec<String>,
}

struct TracedTarget<'a> {
    target: &'a Target,
    origin: ValueOrigin,
    found_in: Option<&'a (SessionText, TextSource)>,
}

/// Searches a session's memory, and its agent's baseline, for the targets of a call.
#[derive(Debug)]
pub(super) struct TargetTracer {
    registration: Arc<Registration>,
    storage: TenantStorage,
    sessions: Arc<Sessions>,
}

impl TargetTracer {
    pub(super) fn new(tenant: &Dependencies) -> Self {
        Self {
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
            sessions: Arc::clone(&tenant.sessions),
        }
    }

    /// Adds the provenance to an intent. `arguments` are its redacted arguments.
    pub(super) async fn trace(
        &self,
        event: &mut v1::Event,
        call: &CallTargets,
        tree: &SessionTree,
        arguments: (&Value, Option<&Content>),
    ) -> Result<TracedTargets, Fault> {
        let needs_search = call.targets.iter().any(|target| {
            !target.is_incidental || self.sessions.memory().has_untrusted_result(&tree.key)
        });
        let mut texts = if needs_search {
            self.sessions.memory().texts(&tree.key).await
        } else {
            Vec::new()
        };
        if tree.state.has_gap {
            texts.insert(0, (SessionText::Gap, TextSource::default()));
        }
        let agent = event
            .attribution
            .as_ref()
            .and_then(|by| by.agent.as_ref())
            .map_or("", |agent| &agent.agent_id);
        let (searchable, mut traced, mut new_targets) = (
            SessionTexts::new(texts.iter().map(|(text, _)| text)),
            Vec::new(),
            Vec::new(),
        );
        for target in call.targets.iter().take(SEARCHED_MAX) {
            let unused = self.unused_baseline_key(agent, target)?;
            let is_used = unused.is_none() && target.baseline_name().is_some();
            new_targets.extend(unused);
            traced.extend(searchable.origin(target).map(|(origin, position)| {
                match origin.is_trusted() || !is_used {
                    true => TracedTarget {
                        target,
                        origin,
                        found_in: position.and_then(|position| texts.get(position)),
                    },
                    false => TracedTarget {
                        target,
                        origin: ValueOrigin::UsedBefore,
                        found_in: None,
                    },
                }
            }));
        }
        traced.extend(call.targets.get(SEARCHED_MAX).map(|target| TracedTarget {
            target,
            origin: ValueOrigin::Nowhere,
            found_in: None,
        }));
        traced.sort_by_key(|it| it.origin.is_trusted());
        traced.truncate(RECORDED_MAX);
        let untrusted: Vec<_> = traced.iter().filter(|it| !it.origin.is_trusted()).collect();
        if call.has_destination || !untrusted.is_empty() {
            let flags = traced.iter().map(|it| v1::TargetOrigin {
                argument: it.target.argument.clone(),
                origin: it.origin.into(),
                source_event_id: it
                    .found_in
                    .map(|(_, source)| source.event_id.clone())
                    .unwrap_or_default(),
            });
            event.provenance = Some(v1::Provenance {
                targets: flags.collect(),
                read_free_text: tree.state.read_free_text,
            });
        }
        let is_needed = tree.state.read_free_text && !untrusted.is_empty();
        let for_approver = is_needed
            .then(|| self.approver_payload(event, &untrusted, arguments))
            .transpose()?;
        event.payloads.extend(
            for_approver
                .iter()
                .map(|content| content.commitment().clone()),
        );
        Ok(TracedTargets {
            for_approver,
            new_targets,
        })
    }

    /// Returns `None` if the agent was allowed to use the target before, or if its name means too
    /// little to be remembered.
    fn unused_baseline_key(&self, agent: &str, target: &Target) -> Result<Option<String>, Fault> {
        let Some(name) = target.baseline_name() else {
            return Ok(None);
        };
        let key = format!(
            "used:{}",
            hex::encode(
                self.storage
                    .content
                    .policy
                    .keyed_digest(self.registration.tenant_id(), &["target", agent, name])?
            )
        );
        // A use vouches for its own kind and for weaker ones: an incidental use passes unchecked,
        // and a read sends little.
        let keys = [
            key.clone(),
            format!("{key}:read"),
            format!("{key}:incidental"),
        ];
        let (mut own, mut is_used) = (key, false);
        for key in keys.into_iter().take(if target.is_incidental {
            3
        } else {
            1 + usize::from(target.is_read)
        }) {
            is_used = is_used || self.storage.store.idempotency_record(&key)?.is_some();
            own = key;
        }
        Ok((!is_used).then_some(own))
    }

    fn approver_payload(
        &self,
        event: &v1::Event,
        untrusted: &[&TracedTarget<'_>],
        arguments: (&Value, Option<&Content>),
    ) -> Result<Content, Fault> {
        let of_call = proofline_client::owner_tags(event);
        let mut owners: BTreeSet<_> = untrusted
            .iter()
            .filter_map(|it| it.found_in)
            .flat_map(|(_, source)| &source.owners)
            .collect();
        owners.extend(&of_call);
        // An erasure could not reach the excerpts of more people.
        let shows_excerpts = owners.len() <= OWNERS_MAX;
        let (exact, redacted) = (
            arguments.0.to_string(),
            String::from_utf8_lossy(arguments.1.map_or(&[], Content::bytes)),
        );
        let describe = |TracedTarget {
                            target, found_in, ..
                        }: &TracedTarget<'_>| {
            // A secret is often recognized only by the name of its argument.
            let quoted = Value::from(target.value.as_str()).to_string();
            let is_secret = exact.contains(quoted.trim_matches('"'))
                && !redacted.contains(quoted.trim_matches('"'));
            let source = found_in.map(|(text, source)| {
                // Redacted before the cut, which could hide the beginning of a secret.
                let redactor = self.storage.content.privacy.redactor().strict();
                let mut texts = text.strings().filter(|text| {
                    shows_excerpts && !is_secret && target.excerpt(text, 0).is_some()
                });
                let excerpt = texts
                    .find_map(|text| target.excerpt(&redactor.redact(text), EXCERPT_BYTES))
                    .unwrap_or_default();
                TargetSource {
                    tool: source.tool.clone(),
                    index: source.index,
                    excerpt,
                }
            });
            let value = if is_secret {
                SECRET
            } else {
                target
                    .value
                    .split_at(target.value.floor_char_boundary(VALUE_BYTES_MAX))
                    .0
            };
            UntrustedTarget {
                argument: target.argument.clone(),
                value: value.to_owned(),
                source,
            }
        };
        // Cannot fail: it has no floats, and no maps.
        let json = serde_json::to_vec(&untrusted.iter().copied().map(describe).collect::<Vec<_>>())
            .unwrap_or_default();
        let content =
            self.storage
                .content
                .policy
                .payload(UNTRUSTED_TARGETS, "application/json", &json)?;
        Ok(content.owned_by(
            if shows_excerpts {
                owners
            } else {
                of_call.iter().collect()
            }
            .into_iter()
            .take(OWNERS_MAX)
            .map(String::as_str),
        ))
    }
}
