//! Verifies an audit pack, or the evidence for one control: docs/reference/formats.md, section
//! 22.5.

use proofline_proto::{logs, v1};

use super::disclosed::DisclosedPayloads;
use super::entries::{EntryVerifier, PageError};
use super::logs::{BundleLog, readable};
use super::members::{BundleMembers, MemberError, SCOPE};
use crate::audit::{AUDIT_LAYOUT, Audit, AuditBuilder};
use crate::checkpoint::Checkpoint;
use crate::completeness::{AnswerEntry, LogSegment, RecordProof, RecordVerifier, VerifiedPage};
use crate::consistency::HeldCheckpoint;
use crate::describe::grouped;
use crate::entry::LogEntry;
use crate::evidence::{FormatError, decode_file, facts, part};
use crate::hash::{LogHash, TreeHash as _};
use crate::payload::Disclosure;
use crate::policy::Policy;
use crate::report::{CheckName, Completeness, Fact, NotProven, Report, UNPROVEN};
use crate::rfc3339;

/// The checks of the pages, in order.
const PAGE_CHECKS: [CheckName; 17] = [
    CheckName::Question,
    CheckName::PageOrder,
    CheckName::EntriesInclusion,
    CheckName::Entries,
    CheckName::Statements,
    CheckName::BatchSignatures,
    CheckName::BatchInclusion,
    CheckName::Commitment,
    CheckName::KeysMap,
    CheckName::CollectorKeys,
    CheckName::CollectorScope,
    CheckName::Facts,
    CheckName::Payloads,
    CheckName::KeyRanges,
    CheckName::PageEntries,
    CheckName::KeysCarried,
    CheckName::WindowBounds,
];

/// A file whose checkpoints, members and registrations have passed their checks.
pub(super) struct AuditFile<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) members: &'a BundleMembers<'a>,
    pub(super) logs: &'a [BundleLog],
    pub(super) policy: &'a Policy,
    pub(super) held: Option<&'a HeldCheckpoint>,
}

impl AuditFile<'_> {
    pub(super) fn verify(
        &self,
        report: &mut Report,
        mut entries: EntryVerifier<'_>,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Option<Audit> {
        report.checks.retain(|check| check.name != CheckName::Walk);
        report
            .not_proven
            .retain(|claim| !matches!(claim, NotProven::KeysClaimed | NotProven::Asked));

        let read = self
            .members
            .read(SCOPE)
            .map_err(FormatError::from)
            .and_then(|bytes| decode_file("AuditScope", &part(bytes, "scope")?));
        let scope: v1::AuditScope = readable(report, read)?;
        let query = readable(report, part(scope.query.clone(), "query"))?;

        let rebuilt = self
            .prove(&query, &scope, &mut entries)
            .and_then(|proof| self.rebuild(scope, proof, on_page));
        let audit = rebuilt
            .map_err(|error| error.record(report, &PAGE_CHECKS))
            .ok()?;

        for name in PAGE_CHECKS {
            report.record_check(
                name,
                |()| describe(name, &audit, &entries),
                Ok::<_, PageError>(()),
            );
        }

        // Nobody signs the tables and the report. They count only if the proven entries give the
        // same bytes.
        let describe = |tables: &usize| match tables {
            0 => "sizes, pages and entries are those of the file".to_owned(),
            _ => format!(
                "{} tables and the report are those that the entries give",
                tables - 1
            ),
        };
        report.record_check(CheckName::Manifest, describe, self.compare(&audit))?;
        self.conclude(report, &audit, &entries);
        Some(audit)
    }

    fn page(&self, number: u64) -> Result<(v1::LineagePage, Vec<v1::ActivityCount>), FormatError> {
        let page: v1::TenantRecordPage =
            decode_file("TenantRecordPage", &self.members.page(number)?)?;
        Ok((part(page.proof, "proof on a page")?, page.unproven_activity))
    }

    /// The first pass checks every proof and signature.
    fn prove(
        &self,
        query: &v1::TenantQuery,
        scope: &v1::AuditScope,
        entries: &mut EntryVerifier<'_>,
    ) -> Result<RecordProof, PageError> {
        let newest = self.logs.last().ok_or(FormatError::Missing("checkpoint"))?;
        let mut record = RecordVerifier::new(query).after_repairs(
            self.logs
                .iter()
                .filter_map(BundleLog::repair_before)
                .collect(),
        );

        for number in 0..self.members.pages {
            let (page, reported) = self.page(number)?;
            let log = BundleLog::of_page(self.logs, &page).unwrap_or(newest);
            let shown = record.push(&page, reported, &log.checkpoint, &log.note)?;
            entries.verify_page(&page, (&shown, &[]), &log.registry)?;
        }

        entries.finish()?;
        Ok(record.finish(newest.checkpoint.log(), scope.sample.as_ref())?)
    }

    /// The second pass builds the tables, for which it must know the sample and what is proven.
    fn rebuild(
        &self,
        scope: v1::AuditScope,
        proof: RecordProof,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Result<Audit, PageError> {
        let mut builder = AuditBuilder::new(scope, proof);
        for number in 0..self.members.pages {
            let mut found = Vec::new();
            let mut supporting = Vec::new();
            let (page, _) = self.page(number)?;
            for exact in page.entries.into_iter().map(|indexed| indexed.entry) {
                let entry =
                    LogEntry::parse(&exact).map_err(|_| FormatError::Missing("readable entry"))?;
                let list = if builder.add(&entry, &exact) {
                    &mut found
                } else {
                    &mut supporting
                };
                list.push(AnswerEntry {
                    entry,
                    leaf: LogHash::leaf(&exact),
                });
            }

            on_page(&VerifiedPage {
                number,
                is_last: number + 1 == self.members.pages,
                found,
                beside: supporting,
                nodes: Vec::new(),
                edges: Vec::new(),
            });
        }

        let payloads = DisclosedPayloads::open(self.bytes);
        let read = |index, commitment: &v1::Commitment| {
            payloads
                .as_ref()
                .map_or(Disclosure::Absent, |listed| listed.get(index, commitment))
        };
        Ok(builder.finish(self.members.manifest.exported_unix_ns, &read))
    }

    /// Compares the file's tables and report with the rebuilt ones, and returns how many those are.
    fn compare(&self, audit: &Audit) -> Result<usize, MemberError> {
        let manifest = &self.members.manifest;
        let size = self.logs.last().map_or(0, |log| log.checkpoint.size.0);
        let commitment = audit.commitment().map_or(0, |(_, size)| size.0);
        let mut counts = vec![
            ("tree_size", manifest.tree_size, size),
            ("pages", manifest.pages, self.members.pages),
        ];

        // Layout 0 means that the file has no tables.
        let layout = audit.scope().layout;
        if layout != 0 && layout != AUDIT_LAYOUT {
            return Err(MemberError::UnknownLayout(layout));
        }

        let mut compared = Vec::new();
        if layout == AUDIT_LAYOUT {
            counts.extend([
                ("commitment_size", manifest.commitment_size, commitment),
                ("entries", manifest.entries, audit.evidence_entries()),
            ]);
            for (name, content) in audit.members() {
                if self
                    .members
                    .read(&name)?
                    .is_none_or(|found| found != content.as_bytes())
                {
                    return Err(MemberError::NotRebuilt(name));
                }
                compared.push(name);
            }
        }

        // A table that was not rebuilt could say anything.
        let stray = self
            .members
            .derived
            .iter()
            .find(|name| !compared.contains(name));
        if let Some(stray) = stray {
            return Err(MemberError::NotRebuilt(stray.clone()));
        }

        let differs = counts.into_iter().find(|(_, named, found)| named != found);
        differs.map_or(Ok(compared.len()), |(what, named, found)| {
            Err(MemberError::Count { what, named, found })
        })
    }

    fn conclude(&self, report: &mut Report, audit: &Audit, entries: &EntryVerifier<'_>) {
        let fact = |name, value: String| Fact { name, value };
        report.facts.extend([
            fact("contents", audit.title()),
            fact("period", audit.period()),
        ]);

        for figure in audit.figures() {
            let detail = if figure.detail.is_empty() {
                String::new()
            } else {
                format!(" ({})", figure.detail)
            };
            let proof = if figure.is_proven {
                "proven"
            } else {
                "NOT PROVEN"
            };
            report.facts.push(fact(
                "figure",
                format!(
                    "{}: {}{detail}; {proof}",
                    figure.name,
                    grouped(figure.value)
                ),
            ));
        }
        report.facts.extend(self.sample_fact(audit));

        report.facts.extend(
            self.logs
                .last()
                .into_iter()
                .flat_map(|log| facts::of_checkpoint(&log.checkpoint)),
        );
        report.facts.push(fact(
            "exported",
            format!(
                "{} (a claim)",
                rfc3339::of_nanoseconds(self.members.manifest.exported_unix_ns)
            ),
        ));
        report
            .facts
            .push(fact("entries", audit.evidence_entries().to_string()));

        facts::add_segments(report, audit.segments());
        report.facts.extend(entries.payloads.facts());
        report.not_proven.extend(entries.not_proven());
        report.warnings.extend(
            self.logs
                .iter()
                .flat_map(|log| log.registry.retired_keys_in(self.policy)),
        );
        report.warnings.extend(audit.caveats());

        let mut unproven = audit.unproven();
        // A policy may know of more lost entries than the successor's genesis does.
        let lost = audit
            .segments()
            .iter()
            .filter_map(LogSegment::passed_end)
            .filter_map(|end| end.lost_in_words());
        if audit.unproven().is_empty() {
            unproven.extend(lost);
        }

        // An exporter could hide the end of a period by stopping early and calling it open. The
        // time of the export is only a claim, so the cosigners' clocks decide.
        let end_s = audit
            .scope()
            .query
            .as_ref()
            .map_or(0, |query| query.to_unix_ns.div_ceil(1_000_000_000));
        let mut cosigners = self
            .logs
            .last()
            .into_iter()
            .flat_map(|log| &log.checkpoint.cosigners);
        if audit.open_through().is_some()
            && end_s != 0
            && cosigners.any(|cosigner| cosigner.unix_s >= end_s)
        {
            unproven.push(
                "the evidence stops before the period ends, although its checkpoint was cosigned \
                 after that"
                    .to_owned(),
            );
        }

        unproven.extend(self.misdated_edge(audit));

        let newest = audit.segments().last().map(|segment| {
            (
                segment.log(),
                self.policy
                    .newest_log(logs::split(segment.origin.as_str()).0),
            )
        });
        if let Some((last, Some(newest))) = newest.filter(|(last, newest)| Some(*last) < *newest) {
            report.warnings.push(format!(
                "the file ends with log {last}, and the ledger has gone on to log {newest}"
            ));
        }

        report.completeness = match (unproven.is_empty(), audit.open_through()) {
            (false, _) => Completeness::Incomplete,
            (true, Some(_)) => Completeness::OpenEnded,
            (true, None) => Completeness::Complete,
        };
        let open = |unix_ns| {
            fact(
                "open",
                format!(
                    "the period had not ended; it is covered through {}",
                    rfc3339::of_nanoseconds(unix_ns)
                ),
            )
        };
        report.facts.extend(audit.open_through().map(open));
        report
            .facts
            .extend(unproven.into_iter().map(|reason| fact(UNPROVEN, reason)));
    }

    /// Says why an edge of the period rests on a wrong commit time, if the policy or the
    /// cosignatures show that.
    fn misdated_edge(&self, audit: &Audit) -> Option<String> {
        let query = audit.scope().query.as_ref()?;
        let proof = audit.proof();
        for checkpoint in self.logs.iter().map(|log| &log.checkpoint) {
            let shown = proof.misdated_in(checkpoint.log());
            if query.clone().widened(checkpoint.misdated()) != query.clone().widened(shown) {
                return Some(format!(
                    "log {} has misdated entries that may belong here, and the file lacks their \
                     repair",
                    checkpoint.log()
                ));
            }
        }

        let next_unix_ns = proof.next_unix_ns.filter(|_| query.to_unix_ns != 0)?;
        let is_misdated = self.logs.last()?.checkpoint.predates(next_unix_ns);
        is_misdated.then(|| {
            "the entry that ends the period is dated after its own checkpoint, so the ledger's \
             time is wrong"
                .to_owned()
        })
    }

    /// Says what the sample was drawn from, and whether the reader's checkpoint fixed that.
    fn sample_fact(&self, audit: &Audit) -> Option<Fact> {
        let sample = audit.scope().sample.as_ref()?;
        let population = audit.population();
        let held = self
            .held
            .and_then(|held| Checkpoint::parse_note(&held.checkpoint).ok())
            .map(|checkpoint| checkpoint.size.0);
        let fixed = match held {
            Some(size) if size == sample.before_index => "your checkpoint fixes the population",
            Some(_) => "it was NOT drawn under your checkpoint",
            None => {
                "only a checkpoint from before the seed was chosen shows that nobody steered it \
                 (--consistent-with)"
            }
        };

        let drawn = u64::from(sample.size).min(population);
        Some(Fact {
            name: "sample",
            value: format!(
                "{drawn} of {} actions, by the seed {:?}; {fixed}",
                grouped(population),
                sample.seed
            ),
        })
    }
}

fn describe(name: CheckName, audit: &Audit, entries: &EntryVerifier<'_>) -> String {
    match name {
        CheckName::Question => audit.title(),
        CheckName::KeyRanges if audit.unproven().is_empty() => {
            "every list that the tables need, without a gap".to_owned()
        }
        CheckName::KeyRanges => {
            "the lists that exist have no gap; the facts say what they do not cover".to_owned()
        }
        CheckName::PageEntries => {
            "every listed entry is here, and none of another tenant".to_owned()
        }
        CheckName::WindowBounds => "the period's edges follow from the entries".to_owned(),
        _ => entries.describe(name),
    }
}
