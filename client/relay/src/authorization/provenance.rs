//! Says where each target of a call came from: as flags in the event, and with the values for an
//! approver.

use std::{collections::BTreeSet, sync::Arc};

use proofline_client::{Content, TargetSource, UntrustedTarget};
use proofline_proto::{
    content::{OWNERS_MAX, UNTRUSTED_TARGETS},
    feature::Feature,
    v1::{self, ValueOrigin},
};
use proofline_tools::{CallTargets, SessionText, SessionTexts, Target};
use serde_json::Value;

use super::dependencies::Dependencies;
use crate::{
    delivery::registration::Registration,
    sessions::{
        Sessions,
        context::SessionTree,
        memory::{RememberedText, TextSource},
    },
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
    found_in: Option<&'a RememberedText>,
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
        apply_version: u32,
        arguments: (&Value, Option<&Content>),
    ) -> Result<TracedTargets, Fault> {
        // Incidental targets alone need the texts only if the tree may have an untrusted result.
        let memory = self.sessions.memory();
        let is_suspect = || tree.state.has_unseen_text || memory.has_untrusted_result(&tree.key);
        let needs_search = call
            .targets
            .iter()
            .any(|target| !target.is_incidental || is_suspect());
        let mut texts = if needs_search {
            memory.texts(&tree.key).await
        } else {
            Vec::new()
        };

        // "From nowhere" means little if some text could not be searched.
        let has_all_texts = !tree.state.has_lost_text
            && memory.has_tree(&tree.key)
            && !texts
                .iter()
                .any(|text| *text.searchable.text() == SessionText::Gap);

        if tree.state.has_unseen_text {
            texts.insert(
                0,
                RememberedText::new(SessionText::Unseen, TextSource::default()),
            );
        }
        if tree.state.has_gap {
            texts.insert(
                0,
                RememberedText::new(SessionText::Gap, TextSource::default()),
            );
        }

        let agent = event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.agent.as_ref())
            .map_or("", |agent| &agent.agent_id);
        let searchable = SessionTexts::from_searchable(texts.iter().map(|text| &text.searchable));
        let mut traced = Vec::new();
        let mut new_targets = Vec::new();
        for target in call.targets.iter().take(SEARCHED_MAX) {
            let unused = self.unused_baseline_key(agent, target)?;
            let is_used = unused.is_none() && target.baseline_name().is_some();
            let found = searchable.origin(target);

            // A confirmation settles a doubt for its own session, and teaches the baseline nothing.
            let is_doubt = has_all_texts
                && target.sends_nothing
                && matches!(found, Some((ValueOrigin::Nowhere, _)));
            let is_confirmed = match &unused {
                Some(key) if is_doubt => self.sessions.is_confirmed(&tree.key, key)?,
                _ => false,
            };
            new_targets.extend(unused.filter(|_| !is_confirmed));

            let Some((origin, position)) = found else {
                continue;
            };

            // The agent's baseline vouches for a target that nothing in the session vouches for.
            if (is_used || is_confirmed) && !origin.is_trusted() {
                traced.push(TracedTarget {
                    target,
                    origin: ValueOrigin::UsedBefore,
                    found_in: None,
                });
            } else {
                let found_in = position
                    .and_then(|position| texts.get(position))
                    .map(Arc::as_ref);
                traced.push(TracedTarget {
                    target,
                    origin,
                    found_in,
                });
            }
        }

        // The first target that was not searched for stands for all the others.
        if let Some(target) = call.targets.get(SEARCHED_MAX) {
            traced.push(TracedTarget {
                target,
                origin: ValueOrigin::Nowhere,
                found_in: None,
            });
        }

        let is_mild = |traced: &TracedTarget<'_>| {
            traced.origin.is_trusted()
                || (traced.origin == ValueOrigin::Nowhere && traced.target.sends_nothing)
        };
        let is_only_doubt =
            has_all_texts && call.targets.len() <= SEARCHED_MAX && traced.iter().all(is_mild);

        // Untrusted targets come first, so that trusted ones cannot push them out of the event.
        traced.sort_by_key(|traced| traced.origin.is_trusted());
        traced.truncate(RECORDED_MAX);

        let untrusted: Vec<_> = traced
            .iter()
            .filter(|traced| !traced.origin.is_trusted())
            .collect();
        if call.has_destination || !untrusted.is_empty() {
            let flags = traced.iter().map(|traced| v1::TargetOrigin {
                argument: traced.target.argument.clone(),
                origin: traced.origin.into(),
                source_event_id: traced
                    .found_in
                    .map(|text| text.source.event_id.clone())
                    .unwrap_or_default(),
            });
            event.provenance = Some(v1::Provenance {
                targets: flags.collect(),
                read_free_text: tree.state.read_free_text,
                unsourced_local: is_only_doubt
                    && !untrusted.is_empty()
                    && Feature::UnsourcedTargets.is_in(apply_version),
            });
        }

        let may_need_approval = tree.state.read_free_text && !untrusted.is_empty();
        let for_approver = may_need_approval
            .then(|| self.approver_payload(event, &untrusted, arguments))
            .transpose()?;
        if let Some(content) = &for_approver {
            event.payloads.push(content.commitment().clone());
        }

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

        let policy = &self.storage.content.policy;
        let digest =
            policy.keyed_digest(self.registration.tenant_id(), &["target", agent, name])?;
        let key = format!("used:{}", hex::encode(digest));

        // A use vouches for its own kind and for weaker ones: an incidental use passes unchecked,
        // and a read sends little.
        let keys = [
            key.clone(),
            format!("{key}:read"),
            format!("{key}:incidental"),
        ];
        let vouching_kinds = if target.is_incidental {
            3
        } else {
            1 + usize::from(target.is_read)
        };

        // The last key that vouches is that of the target's own kind.
        let mut own_key = key;
        let mut is_used = false;
        for key in keys.into_iter().take(vouching_kinds) {
            is_used = is_used || self.storage.store.idempotency_record(&key)?.is_some();
            own_key = key;
        }
        Ok((!is_used).then_some(own_key))
    }

    /// Builds the payload that shows an approver each untrusted target, and the text around it.
    fn approver_payload(
        &self,
        event: &v1::Event,
        untrusted: &[&TracedTarget<'_>],
        (exact, redacted): (&Value, Option<&Content>),
    ) -> Result<Content, Fault> {
        // An excerpt is content of the people whose records it shows, so it must be erased with
        // theirs. A payload can name only so many owners: with more, it has no excerpts.
        let call_owners = proofline_client::owner_tags(event);
        let mut owners: BTreeSet<_> = untrusted
            .iter()
            .filter_map(|traced| traced.found_in)
            .flat_map(|text| &text.source.owners)
            .collect();
        owners.extend(&call_owners);
        let shows_excerpts = owners.len() <= OWNERS_MAX;
        if !shows_excerpts {
            owners = call_owners.iter().collect();
        }

        let exact = exact.to_string();
        let redacted = String::from_utf8_lossy(redacted.map_or(&[], Content::bytes));
        let mut described = Vec::new();
        for traced in untrusted {
            let target = traced.target;

            // A secret is often recognized only by the name of its argument, so a value counts as
            // one if redaction has removed it from the arguments.
            let quoted = Value::from(target.value.as_str()).to_string();
            let escaped = quoted.trim_matches('"');
            let is_secret = exact.contains(escaped) && !redacted.contains(escaped);

            let source = traced.found_in.map(|text| TargetSource {
                tool: text.source.tool.clone(),
                index: text.source.index,
                excerpt: if shows_excerpts && !is_secret {
                    self.excerpt(target, text.searchable.text())
                } else {
                    String::new()
                },
            });
            let value = if is_secret {
                SECRET
            } else {
                let end = target.value.floor_char_boundary(VALUE_BYTES_MAX);
                target.value.split_at(end).0
            };
            described.push(UntrustedTarget {
                argument: target.argument.clone(),
                value: value.to_owned(),
                source,
            });
        }

        let json = serde_json::to_vec(&described).expect("the list has no maps");
        let policy = &self.storage.content.policy;
        let content = policy.payload(UNTRUSTED_TARGETS, "application/json", &json)?;
        Ok(content.owned_by(owners.into_iter().take(OWNERS_MAX).map(String::as_str)))
    }

    /// Returns the words around a target, or nothing if redaction removes the target.
    fn excerpt(&self, target: &Target, text: &SessionText) -> String {
        // Redact before cutting: the cut could hide the beginning of a secret.
        let redactor = self.storage.content.privacy.redactor().strict();
        text.strings()
            .filter(|text| target.excerpt(text, 0).is_some())
            .find_map(|text| target.excerpt(&redactor.redact(text), EXCERPT_BYTES))
            .unwrap_or_default()
    }
}
