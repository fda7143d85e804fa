//! Searches prompts, arguments and results by their content, on one node. The result has no proof.

use anyhow::{Result, anyhow, bail};
use proofline_proto::{
    content::{self, ContentKind},
    v1::{self, SearchEnd},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{basis::WithBasis, connection::Connection, describe, json::Decimal};

/// What to search for, and where. The text may be a secret, so the type has no `Debug`.
#[derive(Clone)]
pub struct SearchQuery {
    pub text: String,
    pub case_sensitive: bool,
    pub tenant: String,
    pub kinds: Vec<ContentKind>,
    /// Committed at or after this time.
    pub from_unix_ns: u64,
    /// Committed before this time.
    pub to_unix_ns: Option<u64>,
    /// Only entries before this one: [`SearchResult::continue_before`] of an earlier search.
    pub before_index: Option<u64>,
    /// 1 to 1,000 matches.
    pub limit: u32,
    /// Recorded in the log with the reader's identity.
    pub purpose: String,
}

/// The prompts and calls that contain a text, newest first, as one node reports them.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SearchResult {
    /// Always false: the node could have left out or invented a match.
    pub proven: bool,
    /// The node that searched.
    pub node: String,
    /// Start of the period, by commit time.
    pub from: String,
    /// End of the period; absent for now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The kinds of content that were searched.
    pub kinds: Vec<SearchedKind>,
    pub matches: Vec<SearchMatch>,
    /// The number of payloads that were searched.
    pub searched: Decimal,
    pub not_searched: NotSearched,
    pub end: SearchOutcome,
    /// Present if the search stopped early: the entries of the period before this one are left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continue_before: Option<Decimal>,
}

/// A payload that contains the text.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SearchMatch {
    /// The entry that commits to it.
    pub index: Decimal,
    /// When the entry was committed.
    pub time: String,
    pub session: String,
    pub agent: String,
    pub kind: SearchedKind,
    /// The tool, after its server and a slash if it has one; absent for a prompt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tool: Option<String>,
    /// The verdict on the entry.
    pub verdict: String,
    /// The first occurrence, with up to 60 characters on each side.
    pub excerpt: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SearchedKind {
    Prompt,
    Arguments,
    Result,
}

/// What the part of the period that was reached has beyond the searched content. Each number counts
/// payloads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct NotSearched {
    /// Only their beginning was stored and searched.
    pub cut: Decimal,
    /// Dropped by their collectors.
    pub dropped: Decimal,
    pub erased: Decimal,
    pub expired: Decimal,
    /// Never uploaded, not on this node yet, or damaged there.
    pub missing: Decimal,
    /// The node does not serve an ended log of the period. It has searched the payloads that it keeps of
    /// it, and cannot count the others. Releases up to 0.5.0 search no ended log.
    pub ended_logs: bool,
}

/// Why a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SearchOutcome {
    PeriodSearched,
    LimitReached,
    TimedOut,
}

/// Runs a search, which the log records without its text. `progress` gets the entries searched so
/// far, and their total.
pub async fn search(
    query: SearchQuery,
    connection: &Connection,
    mut progress: impl FnMut(u64, u64),
) -> Result<WithBasis<SearchResult>> {
    let SearchQuery {
        text,
        case_sensitive,
        tenant,
        kinds,
        from_unix_ns,
        to_unix_ns,
        before_index,
        limit,
        purpose,
    } = query;
    let names: Vec<_> = kinds.iter().map(|kind| kind.name().to_owned()).collect();
    let kinds = names
        .iter()
        .map(|name| SearchedKind::named(name))
        .collect::<Result<_>>()?;

    let scope = v1::SearchScope {
        tenant_id: tenant,
        names,
        from_unix_ns,
        to_unix_ns: to_unix_ns.unwrap_or(0),
        before_index: before_index.unwrap_or(0),
    };
    let request = v1::SearchPayloadsRequest {
        scope: Some(scope),
        text,
        case_sensitive,
        limit,
        purpose,
    };

    let mut stream = connection.client.send(&request).await?;

    let node = connection.node().to_owned();
    let mut matches = Vec::new();
    let broken = |why: &str| anyhow!("the search on {node} broke off ({why}): run it again");
    let mut size = 0;
    let (last, end) = loop {
        let response = tokio::time::timeout(connection.client.retry().attempt, stream.message())
            .await
            .map_err(|_| broken("no answer"))?;
        let mut response = response
            .map_err(|status| broken(status.message()))?
            .ok_or_else(|| broken("the stream ended early"))?;

        progress(
            response.end_index.saturating_sub(response.reached_index),
            response.end_index.saturating_sub(response.first_index),
        );
        size = response.end_index.max(size);
        matches.append(&mut response.matches);
        match response.end() {
            SearchEnd::Unspecified => (),
            SearchEnd::PeriodSearched => break (response, SearchOutcome::PeriodSearched),
            SearchEnd::LimitReached => break (response, SearchOutcome::LimitReached),
            SearchEnd::TimedOut => break (response, SearchOutcome::TimedOut),
        }
    };

    let counts = last.counts.ok_or_else(|| broken("it has no counts"))?;
    if last.ended_logs_skipped {
        connection.mark_incomplete("the node does not serve an ended log of the period");
    }

    let result = SearchResult {
        proven: false,
        node,
        from: describe::time(from_unix_ns),
        to: to_unix_ns.map(describe::time),
        kinds,
        matches: matches
            .into_iter()
            .map(SearchMatch::from_found)
            .collect::<Result<_>>()?,
        searched: Decimal::from(counts.searched),
        not_searched: NotSearched {
            cut: Decimal::from(counts.cut),
            dropped: Decimal::from(counts.dropped),
            erased: Decimal::from(counts.erased),
            expired: Decimal::from(counts.expired),
            missing: Decimal::from(counts.missing),
            ended_logs: last.ended_logs_skipped,
        },
        end,
        continue_before: (end != SearchOutcome::PeriodSearched).then(|| last.reached_index.into()),
    };
    Ok(connection.reported_at(Some(size), result))
}

impl SearchResult {
    /// Describes what the search left out, one phrase for each cause.
    pub fn gaps(&self) -> Vec<String> {
        let NotSearched {
            cut,
            dropped,
            erased,
            expired,
            missing,
            ended_logs,
        } = &self.not_searched;
        let counts = [
            (dropped, "dropped"),
            (erased, "erased"),
            (expired, "expired"),
            (missing, "missing on this node"),
        ];
        let mut gaps: Vec<_> = counts
            .into_iter()
            .filter(|(count, _)| count.0 > 0)
            .map(|(count, why)| format!("{count} {why}"))
            .collect();
        gaps.extend((cut.0 > 0).then(|| format!("the end of {cut} that were cut")));

        let kinds = [
            (SearchedKind::Prompt, "prompts"),
            (SearchedKind::Arguments, "arguments"),
            (SearchedKind::Result, "results"),
        ];
        gaps.extend(
            kinds
                .into_iter()
                .filter(|(kind, _)| !self.kinds.contains(kind))
                .map(|(_, name)| name.to_owned()),
        );
        gaps.extend(
            ended_logs.then(|| "some of the ended logs, which this node cannot count".to_owned()),
        );

        let why = if self.end == SearchOutcome::TimedOut {
            "time limit reached"
        } else {
            "limit of matches reached"
        };
        gaps.extend(
            self.continue_before
                .map(|index| format!("entries before {index} ({why})")),
        );
        gaps
    }
}

impl SearchMatch {
    fn from_found(found: v1::SearchMatch) -> Result<Self> {
        Ok(Self {
            index: found.index.into(),
            time: describe::time(found.committed_unix_ns),
            kind: SearchedKind::named(&found.name)?,
            verdict: found.verdict().label().to_owned(),
            session: found.session_id,
            agent: found.agent_id,
            tool: Some(found.tool).filter(|tool| !tool.is_empty()),
            excerpt: found.excerpt,
        })
    }
}

impl SearchedKind {
    fn named(payload: &str) -> Result<Self> {
        match payload {
            content::PROMPT => Ok(Self::Prompt),
            content::ARGUMENTS => Ok(Self::Arguments),
            content::RESULT => Ok(Self::Result),
            other => bail!(
                "the node reports a match in the payload {other:?}, which was not searched for"
            ),
        }
    }
}
