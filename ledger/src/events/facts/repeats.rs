//! Counts how often a session has lately made the same call.

use proofline_proto::v1::{self, event::Body};

use super::Observation;
use crate::model::event::{is_self_test, is_unasked};

/// How many of a session's newest calls are compared.
const WINDOW: usize = 32;

impl Observation<'_> {
    /// Sets the fact `repeats` of an intent whose arguments have a digest.
    pub(super) fn count_repeats(&mut self) {
        let (Some(session), Some(call)) = (&self.session, fingerprint(self.event)) else {
            return;
        };

        let is_new = self.first.is_none() && !is_self_test(self.event);
        self.new_call = is_new.then_some(call);

        let earlier = session.counts.now.recent_calls.iter().rev();
        let window = self.new_call.iter().chain(earlier).take(WINDOW);
        self.facts.repeats = Some(window.filter(|other| **other == call).count() as u64);
    }

    /// Adds the call to its session's window. A held call is asked for again, so only its last attempt counts.
    pub(super) fn remember_call(&mut self, decision: &v1::Decision) {
        let (Some(session), Some(call)) = (&mut self.session, self.new_call) else {
            return;
        };

        let is_held = matches!(
            decision.verdict(),
            v1::Verdict::RequireApproval | v1::Verdict::StepUp
        );
        if is_held && !decision.awaits_confirmation() && !is_unasked(self.event) {
            return;
        }

        let calls = &mut session.counts.now.recent_calls;
        if calls.len() >= WINDOW {
            calls.remove(0);
        }
        calls.push(call);
    }
}

/// Four bytes are enough: a collision can only raise a count, within one window.
fn fingerprint(event: &v1::Event) -> Option<u32> {
    let Some(Body::ActionIntent(intent)) = &event.body else {
        return None;
    };
    if intent.action_digest.is_empty() {
        return None;
    }

    // No UTF-8 text has the byte that ends each name.
    let (server, name) = intent
        .tool
        .as_ref()
        .map_or(("", ""), |tool| (&tool.server_id, &tool.name));
    let mut hasher = blake3::Hasher::new();
    for text in [server, name] {
        hasher.update(text.as_bytes()).update(&[0xff]);
    }

    let digest = hasher.update(&intent.action_digest).finalize();
    digest
        .as_bytes()
        .first_chunk()
        .copied()
        .map(u32::from_be_bytes)
}
