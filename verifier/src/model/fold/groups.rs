//! Splits parts into groups that fold apart, so that a reader need not hold all calls at once.
//!
//! Invariant: the calls of all groups are those that the fold makes of all parts. Two parts are in one
//! group if they share a link: any entry, name or action by which the fold may join them. Links are
//! hashed, and a collision only makes a group larger.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use super::Part;

/// Takes parts in any order, and numbers them from 0. It keeps about 50 bytes of each.
#[derive(Debug, Default)]
pub struct CallGrouper {
    links: Vec<(u64, u32)>,
    /// The session of each part.
    sessions: Vec<u64>,
    /// A forced seal bears on every call of its session.
    sealed: HashSet<u64>,
}

impl CallGrouper {
    /// Adds the next part. `None` takes a number, and is a group of its own.
    pub fn add(&mut self, part: Option<&(String, Part)>) {
        let number = u32::try_from(self.sessions.len()).expect("more parts than fit into memory");
        self.sessions.push(hashed(part.map(|(session, _)| session)));
        let Some((session, part)) = part else {
            return;
        };

        let named = |name: &[u8]| (!name.is_empty()).then(|| hashed((session, name)));
        let of_action = |digest: &[u8]| (!digest.is_empty()).then(|| hashed(digest));
        let links = match part {
            Part::Report(report) => {
                let caller = report.guards_session(session).unwrap_or(session);
                let request = report.used_request.filter(|_| !report.is_in_scope);
                vec![
                    Some(hashed(report.index)),
                    report.same_call_as.map(hashed),
                    request.map(hashed),
                    named(&report.event_id),
                    named(&report.action_key),
                    of_action(&report.action_digest),
                    (!report.call_id.is_empty())
                        .then(|| hashed((caller, &report.call_id, &report.tool))),
                ]
            }
            Part::End(end) => vec![
                Some(hashed(end.index)),
                end.stated_attempt.map(hashed),
                named(&end.report_id),
            ],
            Part::Answer(answer) => {
                vec![
                    Some(hashed(answer.request)),
                    of_action(&answer.action_digest),
                ]
            }
            Part::Seal(_) => {
                self.sealed.insert(hashed(Some(session)));
                Vec::new()
            }
        };
        self.links
            .extend(links.into_iter().flatten().map(|link| (link, number)));
    }

    /// Returns for each part the number of the first in its group.
    pub fn groups(&mut self) -> Vec<u32> {
        let numbered = || self.sessions.iter().copied().zip(0..);
        let of_seals = numbered().filter(|(session, _)| self.sealed.contains(session));
        self.links.extend(of_seals);
        self.links.sort_unstable();

        let mut forest = Forest(numbered().map(|(_, number)| number).collect());
        for sharing in self.links.chunk_by(|one, other| one.0 == other.0) {
            let parts = sharing.iter().map(|(_, part)| *part);
            parts.reduce(|one, other| forest.join(one, other));
        }
        numbered().map(|(_, part)| forest.root(part)).collect()
    }
}

/// A union-find, with the parent of each part. A root is the lowest number of its tree.
struct Forest(Vec<u32>);

impl Forest {
    fn parent(&mut self, part: u32) -> &mut u32 {
        let parent = self.0.get_mut(part as usize);
        parent.expect("every part has a parent")
    }

    fn root(&mut self, mut part: u32) -> u32 {
        loop {
            let parent = *self.parent(part);
            if parent == part {
                return part;
            }
            *self.parent(part) = *self.parent(parent);
            part = parent;
        }
    }

    fn join(&mut self, one: u32, other: u32) -> u32 {
        let (one, other) = (self.root(one), self.root(other));
        *self.parent(one.max(other)) = one.min(other);
        one.min(other)
    }
}

fn hashed(link: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    link.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proofline_proto::v1::Verdict;
    use proptest::prelude::*;

    use super::*;
    use crate::model::fold::{Answer, Calls, End, Report};

    /// Draws from few values, so that parts name each other in every way.
    fn part(index: u64, drawn: [u8; 8]) -> (String, Part) {
        let [kind, session, id, action, verdict, entry, flags, call] = drawn;
        let session = match session % 3 {
            0 => "a",
            1 => "a/sub",
            _ => "b",
        };
        let earlier = Some(u64::from(entry) % (index + 1)).filter(|it| *it < index);
        let has = |bit: u8| flags & (1 << bit) != 0;
        let (id, action) = (vec![id % 12], vec![action % 4, 0]);

        let part = match kind % 20 {
            0 => Part::Seal(End {
                index,
                rank: 1,
                is_seal: true,
                ..End::default()
            }),
            1..=3 => {
                let mut answer = Answer::default();
                (answer.index, answer.request) = (index, earlier.unwrap_or(0));
                (answer.action_digest, answer.expires_unix_ns) = (action, u64::MAX);
                Part::Answer(answer)
            }
            4..=9 => Part::End(End {
                index,
                stated_attempt: earlier.filter(|_| has(0)),
                report_id: id,
                rank: 1,
                shows_run: has(1),
                ..End::default()
            }),
            _ => {
                let verdict = match verdict % 3 {
                    0 => Verdict::Allow,
                    1 => Verdict::Deny,
                    _ => Verdict::RequireApproval,
                };
                let if_in = |verdicts: &[Verdict]| {
                    Vec::from_iter(
                        action
                            .iter()
                            .copied()
                            .filter(|_| verdicts.contains(&verdict)),
                    )
                };
                Part::Report(Box::new(Report {
                    index,
                    event_id: id,
                    verdict: verdict.into(),
                    is_unasked: has(0) && has(1),
                    used_request: earlier.filter(|_| has(2) && has(3)),
                    action_key: if_in(&[Verdict::Deny, Verdict::RequireApproval]),
                    action_digest: if_in(&[Verdict::RequireApproval]),
                    call_id: format!("{}", call % 8),
                    ..Report::default()
                }))
            }
        };
        (session.to_owned(), part)
    }

    proptest! {
        #[test]
        fn groups_fold_to_the_calls_of_all_parts(drawn in prop::collection::vec(any::<[u8; 8]>(), 0..24)) {
            let parts = Vec::from_iter((0..).zip(drawn).map(|(index, it)| part(index, it)));
            let (mut all, mut grouper) = (Calls::default(), CallGrouper::default());
            parts.iter().for_each(|it| grouper.add(Some(it)));

            let mut groups = BTreeMap::<_, Calls>::new();
            for (group, (session, part)) in grouper.groups().into_iter().zip(parts) {
                all.add_part(&session, part.clone());
                groups.entry(group).or_default().add_part(&session, part);
            }

            let sorted = |calls: Vec<_>| {
                let mut texts = Vec::from_iter(calls.iter().map(|it| format!("{it:?}")));
                texts.sort();
                texts
            };
            let apart = groups.values().flat_map(Calls::whole).collect();
            prop_assert_eq!(sorted(apart), sorted(all.whole()));
        }
    }
}
