//! Counts the results of appended events.

use std::collections::BTreeMap;

use proofline_client::AppendReport;
use proofline_proto::v1;
use proofline_views::{Decimal, describe, report::ingest::AppendCounts};

/// Counts over receipts.
#[derive(Debug, Default)]
pub(crate) struct AppendSummary {
    /// Accepted events; excludes rejected ones.
    pub(crate) appended: u64,
    pub(crate) known: u64,
    pub(crate) batches: u64,
    /// Batches that were pending since an earlier call or run.
    pub(crate) earlier: u64,
    verdicts: BTreeMap<&'static str, u64>,
    findings: BTreeMap<String, u64>,
    rejections: BTreeMap<String, u64>,
    /// Malformed events, by their first invalid field.
    malformed: BTreeMap<String, u64>,
    first: Option<u64>,
    last: Option<u64>,
}

impl AppendSummary {
    pub(crate) fn add(&mut self, appended: &AppendReport) {
        self.known += appended.known as u64;
        self.earlier += appended.earlier.len() as u64;
        for receipt in appended.earlier.iter().chain(&appended.receipts) {
            self.add_receipt(receipt);
        }
    }

    fn add_receipt(&mut self, receipt: &v1::AppendResponse) {
        let events = receipt.events.len() as u64;
        self.batches += 1;
        self.appended += receipt
            .events
            .iter()
            .filter(|event| event.rejection == 0)
            .count() as u64;
        let last = receipt.first_index + events.saturating_sub(1);
        self.first = Some(
            self.first
                .map_or(receipt.first_index, |first| first.min(receipt.first_index)),
        );
        self.last = Some(self.last.map_or(last, |before| before.max(last)));
        for event in &receipt.events {
            if event.rejection() == v1::RejectionReason::Duplicate {
                self.known += 1;
            } else if event.rejection == 0 {
                *self
                    .verdicts
                    .entry(describe::decision_with(event.verdict(), &event.findings))
                    .or_default() += 1;
            } else {
                let reason = event.rejection().label().to_ascii_lowercase();
                *self.rejections.entry(reason).or_default() += 1;
                if !event.field.is_empty() {
                    *self.malformed.entry(event.field.clone()).or_default() += 1;
                }
            }
            for finding in &event.findings {
                *self.findings.entry(finding.rule_id.clone()).or_default() += 1;
            }
        }
    }

    /// Returns whether no event was appended or skipped.
    pub(crate) fn is_empty(&self) -> bool {
        self.batches == 0 && self.known == 0
    }

    /// Rows of name and count, for people.
    pub(crate) fn rows(&self) -> Vec<[String; 2]> {
        let mut rows = vec![
            row("events appended", self.appended),
            row("events known before", self.known),
        ];
        if self.rejected() > 0 {
            rows.push(row("events rejected", self.rejected()));
        }
        rows.push(row("batches", self.batches));
        if let (Some(first), Some(last)) = (self.first, self.last) {
            rows.push(["entries".to_owned(), format!("{first} to {last}")]);
        }
        if self.earlier > 0 {
            rows.push(row("batches that had waited in the journal", self.earlier));
        }
        rows.extend(
            self.verdicts
                .iter()
                .map(|(name, count)| row(&format!("verdict {name}"), *count)),
        );
        rows.extend(
            self.findings
                .iter()
                .map(|(name, count)| row(&format!("finding {name}"), *count)),
        );
        rows.extend(
            self.rejections
                .iter()
                .map(|(name, count)| row(&format!("rejected: {name}"), *count)),
        );
        rows.extend(
            self.malformed
                .iter()
                .map(|(field, count)| row(&format!("malformed: {field}"), *count)),
        );
        rows
    }

    /// Counts the rejected events. Each is recorded as a rejection, outside any session.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejections.values().sum()
    }

    pub(crate) fn counts(&self) -> AppendCounts {
        fn decimals(counts: &BTreeMap<impl ToString, u64>) -> BTreeMap<String, Decimal> {
            counts
                .iter()
                .map(|(name, count)| (name.to_string(), Decimal(*count)))
                .collect()
        }
        AppendCounts {
            appended: self.appended.into(),
            known: self.known.into(),
            rejected: self.rejected().into(),
            batches: self.batches.into(),
            earlier_batches: self.earlier.into(),
            first_index: self.first.map(Decimal),
            last_index: self.last.map(Decimal),
            verdicts: decimals(&self.verdicts),
            findings: decimals(&self.findings),
            rejections: decimals(&self.rejections),
            malformed: decimals(&self.malformed),
        }
    }
}

pub(crate) fn row(name: &str, count: u64) -> [String; 2] {
    [name.to_owned(), count.to_string()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_events_do_not_count_as_appended() {
        let taken = v1::EventReceipt {
            verdict: v1::Verdict::Deny.into(),
            ..Default::default()
        };
        let rejected = v1::EventReceipt {
            rejection: v1::RejectionReason::TenantOutOfScope.into(),
            ..Default::default()
        };
        let receipt = v1::AppendResponse {
            first_index: 7,
            events: vec![taken, rejected.clone(), rejected],
            ..Default::default()
        };
        let mut summary = AppendSummary::default();
        summary.add(&AppendReport {
            receipts: vec![receipt],
            earlier: Vec::new(),
            known: 4,
        });
        let rows = summary.rows();
        let count = |name: &str| {
            rows.iter()
                .find(|[of, _]| of == name)
                .map(|[_, count]| count.as_str())
        };
        assert_eq!(
            (
                count("events appended"),
                count("events rejected"),
                count("events known before")
            ),
            (Some("1"), Some("2"), Some("4"))
        );
        assert_eq!(count("rejected: tenant_out_of_scope"), Some("2"));
        assert_eq!(count("entries"), Some("7 to 9"), "each has an entry");
        assert_eq!(
            (summary.counts().appended, summary.counts().rejected),
            (Decimal(1), Decimal(2))
        );
    }

    #[test]
    fn summary_includes_earlier_receipts() {
        let rejected = v1::EventReceipt {
            rejection: v1::RejectionReason::Unattributed.into(),
            ..Default::default()
        };
        let of = |first_index, events| v1::AppendResponse {
            first_index,
            events,
            ..Default::default()
        };
        let (waited, now) = (
            of(4, vec![v1::EventReceipt::default(), rejected]),
            of(6, vec![v1::EventReceipt::default()]),
        );
        let mut summary = AppendSummary::default();
        summary.add(&AppendReport {
            receipts: vec![now],
            earlier: vec![waited],
            known: 0,
        });
        assert_eq!(
            (
                summary.appended,
                summary.rejected(),
                summary.batches,
                summary.earlier
            ),
            (2, 1, 2, 1)
        );
        let entries = summary
            .rows()
            .into_iter()
            .find(|[name, _]| name == "entries")
            .map(|[_, which]| which);
        assert_eq!(entries.as_deref(), Some("4 to 6"));
    }
}
