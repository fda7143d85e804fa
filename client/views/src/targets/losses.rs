//! Which losses of entries leave a reconciliation undecided.
//!
//! Links are looked up at all times, so those lookups pass every loss that a ledger ever had. But
//! a token names the entry that granted it, which tells whether its call can be among the lost.

use proofline_proto::logs;
use proofline_verifier::{AnswerExtent, model::targets::Lookup};

use crate::connection::Connection;

/// The first lost index of each log that was recovered or restored.
pub(super) struct Losses(Vec<u64>);

impl Losses {
    pub(super) fn known(connection: &Connection) -> Self {
        let known = connection.client.known_logs();
        let sizes = (0..known.newest()).filter_map(|log| Some(known.end(log)?.loss()?.size));
        Self(sizes.collect())
    }

    /// Returns whether an incomplete lookup read every entry that survived.
    /// `gap` is that of its walk.
    pub(super) fn is_conclusive(
        &self,
        lookup: Lookup,
        extent: &AnswerExtent,
        gap: Option<&str>,
    ) -> bool {
        let is_cut_by_loss = match extent {
            // Only the loss reports of collectors make it incomplete.
            AnswerExtent::Complete => return lookup != Lookup::Holders && gap.is_none(),
            AnswerExtent::CutShort { list, from } => list.is_none() && self.0.contains(from),
        };

        match lookup {
            // Its window is the time of the records, so a lost call may explain one.
            Lookup::Holders => false,
            // Without a gap of the walk, the loss is after the records and may hide another gap.
            Lookup::Origins | Lookup::Ancestors => is_cut_by_loss && gap.is_some(),
            Lookup::Denials => is_cut_by_loss,
        }
    }

    /// Says that the call of an unknown token may be lost, if it may.
    pub(super) fn gap_of_token(&self, token: &str) -> Option<String> {
        let index: u64 = token.split_once('-')?.0.parse().ok()?;
        let log = logs::log_of(index);

        let is_lost = self
            .0
            .iter()
            .any(|first| logs::log_of(*first) == log && *first <= index);
        is_lost.then(|| {
            format!("the call of token {token} may be among the lost entries of log {log}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_loss_leaves_lookups_of_tokens_decided() {
        let excused = |from| {
            let extent = AnswerExtent::CutShort { list: None, from };
            Lookup::ALL.map(|lookup| Losses(vec![40]).is_conclusive(lookup, &extent, Some("cut")))
        };

        assert_eq!(excused(40), [true, false, true, true]);
        assert_eq!(excused(7), [false; 4]);
    }

    #[test]
    fn only_a_token_of_a_lost_entry_is_undecided() {
        let is_undecided = |index: u64| {
            let token = format!("{index}-0123456789abcdef");
            Losses(vec![40]).gap_of_token(&token).is_some()
        };

        assert_eq!(
            [39, 40, logs::first(1) + 40].map(is_undecided),
            [false, true, false]
        );
    }
}
