//! How far the result of a query reaches, and the JSON forms of its pages.

use std::borrow::Cow;

use proofline_verifier::{
    AnswerExtent, AnswerSummary, EntryKey, LogSegment, VerifiedPage, dimension_name,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};

use crate::{basis::Basis, json::Decimal, names::Namesake};

/// How far a verified result reaches, as a whole and in each log. Its JSON form is a
/// [`QuerySummary`].
#[derive(Clone, Debug)]
pub struct QueryResult {
    pub summary: AnswerSummary,
    /// Empty while the ledger has one log.
    pub segments: Vec<LogSegment>,
    /// Why entries may be missing, such as where the walk was cut.
    pub gap: Option<String>,
    /// Where the chosen depth stopped the walk.
    pub depth_note: Option<String>,
    /// What collectors have reported as lost within the window.
    pub reported_losses: Vec<String>,
    /// Those who have the subject of a person that the query starts at, under another issuer.
    pub other_issuers: Vec<Namesake>,
}

/// Whether a result is proven to have every matching entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Completeness {
    Complete,
    Incomplete,
}

impl Completeness {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Incomplete => "incomplete",
        }
    }
}

impl QueryResult {
    pub fn basis(&self) -> Basis {
        Basis::Verified {
            size: self.summary.question.to.0,
        }
    }

    pub fn completeness(&self) -> Completeness {
        self.query_summary().completeness
    }

    /// Says why the result is complete, or what is missing.
    pub fn detail(&self) -> String {
        let mut losses = self
            .segments
            .iter()
            .filter_map(|segment| segment.passed_end()?.lost_from());
        if losses.any(|from| self.summary.extent == AnswerExtent::CutShort { list: None, from }) {
            "entries of the window, or their outcomes, may be lost; what survived is here"
                .to_owned()
        } else {
            self.query_summary().detail
        }
    }

    /// Returns the summary without the parts in each log.
    pub fn query_summary(&self) -> QuerySummary {
        let summary = QuerySummary {
            not_followed: self.depth_note.clone(),
            ..QuerySummary::from(&self.summary)
        };
        if summary.completeness != Completeness::Complete && self.gap.is_none() {
            return summary;
        }

        let reported = (!self.reported_losses.is_empty())
            .then(|| "collectors report that events are lost".to_owned());
        match reported.or_else(|| self.gap.clone()) {
            Some(detail) => QuerySummary {
                completeness: Completeness::Incomplete,
                detail,
                ..summary
            },
            None => summary,
        }
    }

    /// Describes the lost entries within the window, for each log.
    pub fn losses(&self) -> impl Iterator<Item = String> {
        self.segments
            .iter()
            .filter_map(|segment| segment.passed_end()?.lost_in_words())
            .chain(self.reported_losses.iter().cloned())
    }
}

impl Serialize for QueryResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stretches = self.segments.iter().map(SegmentSummary::from).collect();
        QuerySummary {
            detail: self.detail(),
            stretches,
            reported_losses: self.reported_losses.clone(),
            other_issuers: self.other_issuers.clone(),
            ..self.query_summary()
        }
        .serialize(serializer)
    }
}

impl JsonSchema for QueryResult {
    fn schema_name() -> Cow<'static, str> {
        QuerySummary::schema_name()
    }

    fn schema_id() -> Cow<'static, str> {
        QuerySummary::schema_id()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        QuerySummary::json_schema(generator)
    }
}

/// How far a verified result reaches.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct QuerySummary {
    /// The number of entries in the result.
    entries: Decimal,
    /// The number of pages that were verified.
    pages: Decimal,
    /// The first entry index of the window.
    from_index: Decimal,
    /// Exclusive.
    to_index: Decimal,
    /// The state commitment that proves completeness.
    commitment: Option<StateCommitment>,
    pub completeness: Completeness,
    /// The completeness in words.
    detail: String,
    /// The keys at which the chosen depth stopped the walk, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_followed: Option<String>,
    /// The part of the window in each log, if it spans several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stretches: Vec<SegmentSummary>,
    /// Those who have the subject of a person that the query starts at, under another issuer. Their
    /// entries are not in the result.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    other_issuers: Vec<Namesake>,
    /// The claims of collectors that events are lost.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reported_losses: Vec<String>,
}

#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
struct StateCommitment {
    /// The entry that holds the commitment.
    index: Decimal,
    /// The log size that the commitment covers.
    size: Decimal,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
struct SegmentSummary {
    /// The number of the log, from 0.
    log: u32,
    origin: String,
    /// The first entry index of the window in this log.
    from_index: Decimal,
    /// The end of the window in this log, exclusive.
    to_index: Decimal,
    entries: Decimal,
    /// Whether the log was served from tiles, without the collectors' signatures.
    unsigned: bool,
    /// The number of entries lost when this log ended. 0 unless the window passes its end.
    lost_entries: Decimal,
}

impl From<&AnswerSummary> for QuerySummary {
    fn from(summary: &AnswerSummary) -> Self {
        let (completeness, detail) = match &summary.extent {
            AnswerExtent::Complete => (
                Completeness::Complete,
                "the answer has every matching entry of the window".to_owned(),
            ),
            AnswerExtent::CutShort {
                list: Some(key),
                from,
            } => (
                Completeness::Incomplete,
                format!("cut short at position {from} of the list of {key}"),
            ),
            AnswerExtent::CutShort { list: None, from } => (
                Completeness::Incomplete,
                format!("cut short at entry {from}"),
            ),
        };

        Self {
            entries: summary.entries.into(),
            pages: summary.pages.into(),
            from_index: summary.question.from.into(),
            to_index: summary.question.to.into(),
            commitment: summary.commitment.map(|(index, size)| StateCommitment {
                index: index.into(),
                size: size.into(),
            }),
            completeness,
            detail,
            not_followed: None,
            stretches: Vec::new(),
            other_issuers: Vec::new(),
            reported_losses: Vec::new(),
        }
    }
}

impl From<&LogSegment> for SegmentSummary {
    fn from(segment: &LogSegment) -> Self {
        Self {
            log: segment.log(),
            origin: segment.origin.to_string(),
            from_index: segment.from.into(),
            to_index: segment.to.into(),
            entries: segment.entries.into(),
            unsigned: segment.is_unsigned,
            lost_entries: segment
                .passed_end()
                .map_or(0, |end| end.lost().end - end.lost().start)
                .into(),
        }
    }
}

/// A line of a lineage's output: one after the entries of each page, the last with the graph, and the summary at the
/// end.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum LineageLine {
    Page {
        /// The number of the page, from 0.
        page: Decimal,
        nodes: Vec<GraphNode>,
        edges: Vec<GraphEdge>,
    },
    End {
        summary: Box<QueryResult>,
        /// The entries that passed the filters.
        shown: Decimal,
    },
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct GraphNode {
    key: GraphKey,
    /// The steps from a start key.
    distance: u32,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct GraphEdge {
    from: GraphKey,
    to: GraphKey,
    /// The entry that links them.
    by: Decimal,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
struct GraphKey {
    /// The kind of id: `session`, `agent`, `resource` and so on.
    kind: &'static str,
    tenant_id: String,
    /// The id.
    value: String,
}

impl From<&VerifiedPage> for LineageLine {
    fn from(page: &VerifiedPage) -> Self {
        let key = |key: &EntryKey| GraphKey {
            kind: dimension_name(key.dimension),
            tenant_id: key.tenant_id.clone(),
            value: key.value.clone(),
        };

        Self::Page {
            page: page.number.into(),
            nodes: page
                .nodes
                .iter()
                .map(|node| GraphNode {
                    key: key(&node.key),
                    distance: node.distance,
                })
                .collect(),
            edges: page
                .edges
                .iter()
                .map(|edge| GraphEdge {
                    from: key(&edge.from),
                    to: key(&edge.to),
                    by: edge.by.into(),
                })
                .collect(),
        }
    }
}
