//! The events that inherit a credential, and so are not in its own list.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{Events, RelationWalk, children_key};
use crate::completeness::links::{Key, link_key};
use crate::completeness::relations::reader::overlap;

impl<'a> RelationWalk<'a> {
    /// Shows the heirs in the window.
    pub(super) fn show_heirs(&mut self, credential: &Key) -> Events<'a> {
        let links_from = self.reader.lists.links_from();
        let linked = overlap(&self.window, &(links_from..u64::MAX));
        let mut events = self.read(credential, &link_key("inherited", credential), linked);

        if self.window.start < links_from {
            let unlinked = 0..self.window.end.min(links_from);
            events.extend(self.search_heirs(credential, &unlinked));
        }

        events.retain(|(index, _)| self.window.contains(index));
        self.result
            .shown
            .extend(events.iter().map(|(index, _)| index));
        events
    }

    /// Returns an heir of each session that has one only outside the window, unless the depth allows
    /// no step. The list `inherited` has them too, but grows with every call.
    pub(super) fn heirs_outside(&mut self, credential: &Key) -> Events<'a> {
        let all_times = 0..self.horizon;
        if self.window == all_times || !self.is_below_depth_limit(0) {
            return Vec::new();
        }
        if !self.follows_all_heirs {
            self.result.has_skipped_heirs = true;
            return Vec::new();
        }

        let mut events = self.search_heirs(credential, &all_times);
        events.retain(|(index, _)| !self.window.contains(index));
        events
    }

    /// Searches the sessions that named a credential, and those below them. That finds every heir
    /// from before link keys, and after them the first of each session.
    fn search_heirs(&mut self, credential: &Key, range: &Range<u64>) -> Events<'a> {
        let mut pending = Vec::new();
        for (_, event) in self.links(credential, &[credential], &["credential"], range) {
            let names_it = event.identities.contains(credential);
            pending.extend(names_it.then_some(&event.session));
            pending.extend(event.next.as_ref().filter(|_| event.is_spawn));
        }

        let mut heirs = Vec::new();
        let mut seen = BTreeSet::new();
        while let Some(session) = pending.pop() {
            if session.value.is_empty() || !seen.insert(session) {
                continue;
            }

            for (index, event) in self.links(session, &[session], &["session"], range) {
                pending.extend(event.next.as_ref().filter(|_| event.is_spawn));
                if event.inherited.as_ref() == Some(credential) {
                    heirs.push((index, event));
                }
            }
            for (_, event) in self.links(session, &[&children_key(session)], &["session"], range) {
                let is_child = event.parent.as_ref() == Some(session);
                pending.extend(is_child.then_some(&event.session));
            }
        }
        heirs
    }
}
