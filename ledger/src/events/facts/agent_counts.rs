//! Facts about what an agent did in the current clock hour, over all its sessions.

use proofline_proto::v1;

use super::{HOUR_NS, add};
use crate::crypto::hash::Member;
use crate::ids::UnixNanos;
use crate::model::act::EventSummary;
use crate::storage::fact_rows::{AgentCounts, TrackedRow};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

impl AgentCounts {
    /// Reads an agent's counters, and resets them if they are of another hour.
    pub(super) fn open(
        writes: &WriteSet<'_>,
        scope: &[u8],
        now: UnixNanos,
    ) -> Result<TrackedRow<Self>, StoreFault> {
        let mut row = TrackedRow::<Self>::read(writes, Table::AgentCounts, scope)?;

        // The sizes of the agent's sets outlast the hour.
        let hour = now.0 / HOUR_NS;
        if row.now.hour != hour {
            row.now = Self {
                hour,
                seen: row.now.seen,
                added: row.now.added,
                ..Self::default()
            };
        }

        Ok(row)
    }

    /// Counts the event, and fills in the agent's facts.
    pub(super) fn count(
        &mut self,
        act: &EventSummary<'_>,
        first_uses: &[(Set, Member)],
        facts: &mut v1::Facts,
    ) {
        self.calls = add(self.calls, u64::from(act.is_intent && !act.is_duplicate));
        self.tokens = add(self.tokens, act.tokens);

        facts.agent_calls_hour = self.calls;
        facts.agent_tokens_hour = self.tokens;
        facts.agent_denied_hour = self.denied;

        // Rules see this event's first uses, but the stored counters get them only if it is
        // allowed.
        let new_in =
            |wanted: Set| first_uses.iter().filter(|(set, _)| *set == wanted).count() as u64;
        facts.agent_new_tools_hour = add(self.new_tools, new_in(Set::AgentTools));
        facts.agent_new_resources_hour = add(self.new_resources, new_in(Set::AgentResources));
        facts.agent_new_credentials_hour = add(self.new_credentials, new_in(Set::AgentCredentials));
    }
}
