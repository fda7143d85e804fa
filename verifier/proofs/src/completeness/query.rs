//! Parsed lineage queries.

use std::collections::BTreeSet;

use proofline_proto::logs;
use proofline_proto::v1::{self, Dimension};
use thiserror::Error;

use super::key::EntryKey;
use crate::check::{Outcome, Refusal};
use crate::coordinate::EntryIndex;

/// Maximum number of start keys in a query.
pub const STARTS_MAX: usize = 64;
/// Maximum traversal depth of a query.
pub const DEPTH_MAX: u32 = 32;

/// A query is invalid, or differs from the one that was sent.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LineageQueryError {
    /// The page has no query.
    #[error("the page states no question")]
    Missing,
    /// A direction or a dimension of another version.
    #[error("the question names a {0} that this version does not know")]
    Unknown(&'static str),
    /// Too many start keys, or a duplicate.
    #[error("the question has {0} starts; {STARTS_MAX} different ones are the most")]
    Starts(usize),
    /// Deeper than allowed.
    #[error("the question goes {0} steps deep, {DEPTH_MAX} are the most")]
    Depth(u32),
    #[error("the window begins at entry {from} and ends at entry {to}")]
    Window {
        /// First entry.
        from: EntryIndex,
        /// End of the window, exclusive.
        to: EntryIndex,
    },
    /// The query differs from the one that was sent.
    #[error("the answer is to another question: its {0} differs")]
    Another(&'static str),
}

impl Refusal for LineageQueryError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Missing | Self::Unknown(_) => Outcome::NotChecked,
            Self::Starts(_) | Self::Depth(_) | Self::Window { .. } | Self::Another(_) => {
                Outcome::Failed
            }
        }
    }
}

/// The direction of traversal from the start keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// No traversal: only the entries of the start keys.
    None,
    /// Towards the authority under which an action was taken.
    Up,
    /// Towards what it accessed.
    Down,
    /// Up, and from every session found there down.
    Both,
}

/// A lineage query, with its time range resolved to a window of indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageQuery {
    /// Start keys; if empty, the query selects every entry of the window.
    pub starts: Vec<EntryKey>,
    /// Direction of traversal.
    pub direction: Direction,
    /// Maximum number of steps.
    pub depth: u32,
    /// Kinds of nodes to traverse; empty means all.
    pub kinds: BTreeSet<Dimension>,
    /// First entry of the window.
    pub from: EntryIndex,
    /// End of the window, exclusive.
    pub to: EntryIndex,
    /// Committed at or after; 0: any.
    pub from_unix_ns: u64,
    /// Committed before; 0: any.
    pub to_unix_ns: u64,
}

impl LineageQuery {
    /// Parses the query as a page states it.
    pub fn parse(message: &v1::LineageQuestion) -> Result<Self, LineageQueryError> {
        let starts = message
            .starts
            .iter()
            .map(EntryKey::parse)
            .collect::<Option<Vec<_>>>()
            .ok_or(LineageQueryError::Unknown("start"))?;
        if starts
            .iter()
            .any(|key| !is_node(key.dimension) && key.dimension != Dimension::Link)
        {
            return Err(LineageQueryError::Unknown("start"));
        }
        let different: BTreeSet<_> = starts.iter().collect();
        if starts.len() > STARTS_MAX || different.len() != starts.len() {
            return Err(LineageQueryError::Starts(starts.len()));
        }

        if message.depth > DEPTH_MAX {
            return Err(LineageQueryError::Depth(message.depth));
        }

        let from = EntryIndex(message.from_index);
        let to = EntryIndex(message.to_index);
        if from > to {
            return Err(LineageQueryError::Window { from, to });
        }

        let direction = parse_direction(message.direction)?;

        Ok(Self {
            starts,
            direction,
            depth: message.depth,
            kinds: parse_kinds(&message.kinds)?,
            from,
            to,
            from_unix_ns: message.from_unix_ns,
            to_unix_ns: message.to_unix_ns,
        })
    }

    /// Returns the message, with the window filled in.
    pub fn to_message(&self) -> v1::LineageQuestion {
        let direction = match self.direction {
            Direction::None => v1::LineageDirection::Unspecified,
            Direction::Up => v1::LineageDirection::Up,
            Direction::Down => v1::LineageDirection::Down,
            Direction::Both => v1::LineageDirection::Both,
        };
        v1::LineageQuestion {
            starts: self.starts.iter().map(EntryKey::to_message).collect(),
            direction: direction.into(),
            depth: self.depth,
            kinds: self.kinds.iter().map(|kind| (*kind).into()).collect(),
            from_index: self.from.0,
            to_index: self.to.0,
            from_unix_ns: self.from_unix_ns,
            to_unix_ns: self.to_unix_ns,
        }
    }

    /// Returns whether an entry is in the window.
    pub fn contains(&self, index: EntryIndex) -> bool {
        self.from <= index && index < self.to
    }

    /// Returns whether the query has a time bound, in which case the first page includes the
    /// window's boundary entries.
    pub fn has_time(&self) -> bool {
        self.from_unix_ns != 0 || self.to_unix_ns != 0
    }

    /// Checks that this is the query that was sent, with its window filled in. The index of a bound
    /// given as a time is not compared.
    pub(super) fn check_matches_request(
        &self,
        request: &v1::LineageQuestion,
        limit: u64,
    ) -> Result<(), LineageQueryError> {
        let starts = request
            .starts
            .iter()
            .map(EntryKey::parse)
            .collect::<Option<Vec<_>>>();
        let to = if request.to_index == 0 {
            limit
        } else {
            request.to_index
        };

        let differences = [
            ("starts", starts.as_ref() != Some(&self.starts)),
            (
                "direction",
                parse_direction(request.direction) != Ok(self.direction),
            ),
            ("depth", request.depth != self.depth),
            (
                "kinds",
                parse_kinds(&request.kinds).as_ref() != Ok(&self.kinds),
            ),
            (
                "times",
                (request.from_unix_ns, request.to_unix_ns) != (self.from_unix_ns, self.to_unix_ns),
            ),
            (
                "first index",
                self.from_unix_ns == 0
                    && self.from.0 != request.from_index.clamp(logs::start(limit), limit),
            ),
            (
                "last index",
                self.to_unix_ns == 0 && self.to.0 != to.max(self.from.0),
            ),
        ];

        let first = differences.into_iter().find(|(_, differs)| *differs);
        first.map_or(Ok(()), |(what, _)| Err(LineageQueryError::Another(what)))
    }
}

fn parse_direction(value: i32) -> Result<Direction, LineageQueryError> {
    match v1::LineageDirection::try_from(value) {
        Ok(v1::LineageDirection::Unspecified) => Ok(Direction::None),
        Ok(v1::LineageDirection::Up) => Ok(Direction::Up),
        Ok(v1::LineageDirection::Down) => Ok(Direction::Down),
        Ok(v1::LineageDirection::Both) => Ok(Direction::Both),
        Err(_) => Err(LineageQueryError::Unknown("direction")),
    }
}

fn is_node(dimension: Dimension) -> bool {
    !matches!(
        dimension,
        Dimension::Unspecified
            | Dimension::ParentSession
            | Dimension::Kind
            | Dimension::Activity
            | Dimension::Link
    )
}

fn parse_kinds(values: &[i32]) -> Result<BTreeSet<Dimension>, LineageQueryError> {
    let parse = |kind: &i32| {
        Dimension::try_from(*kind)
            .ok()
            .filter(|dimension| is_node(*dimension))
    };
    values
        .iter()
        .map(parse)
        .collect::<Option<_>>()
        .ok_or(LineageQueryError::Unknown("dimension"))
}
