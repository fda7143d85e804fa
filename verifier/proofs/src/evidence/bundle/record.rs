//! Checks the record in an audit file: docs/reference/formats.md, section 22.5.

use proofline_proto::v1;
use prost::bytes::Bytes;

use super::entries::{EntryVerifier, PageError};
use super::lists::{self, PageBasis};
use super::logs::{ProvenLog, readable};
use super::manifest::ManifestMember;
use super::members::{BundleMembers, MemberError, REPORT_MEMBER, SCOPE};
use crate::check::{CheckName, Checklist, NotProven};
use crate::completeness::RelationCoverage;
use crate::completeness::{EntryKinds, ProvenLists, RecordError, RecordProof, RecordVerifier};
use crate::coordinate::TreeSize;
use crate::entry::LogEntry;
use crate::evidence::{FormatError, decode_file, part};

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

/// A tenant's record whose proofs and signatures hold.
///
/// Its file is not verified until [`Self::check_tables`] has passed.
pub struct ProvenRecord<'a> {
    /// What the file is about.
    pub scope: v1::AuditScope,
    /// What its lists prove.
    pub proof: RecordProof,
    /// The further lists that its tables need.
    pub lists: ProvenLists,
    pub coverage: RelationCoverage,
    size: TreeSize,
    members: BundleMembers<'a>,
}

/// What the entries of a record give in the file's layout.
pub enum RebuiltTables<'a> {
    /// The layout has no tables.
    None,
    /// This version does not know the layout.
    UnknownLayout,
    /// The layout has these members.
    Members {
        /// The name and the content of each.
        members: &'a mut dyn Iterator<Item = (String, String)>,
        /// The number of entries that they are about.
        entries: u64,
    },
}

/// Checks every proof and signature of a record.
pub(super) fn check<'a>(
    checklist: &mut Checklist,
    members: &BundleMembers<'a>,
    logs: &[ProvenLog],
    entries: &mut EntryVerifier<'_>,
) -> Option<ProvenRecord<'a>> {
    checklist
        .checks
        .retain(|check| check.name != CheckName::Walk);
    checklist
        .not_proven
        .retain(|claim| !matches!(claim, NotProven::KeysClaimed | NotProven::Asked));

    let read = members
        .read(SCOPE)
        .map_err(FormatError::from)
        .and_then(|bytes| decode_file("AuditScope", &part(bytes, "scope")?));
    let scope: v1::AuditScope = readable(checklist, read)?;
    let query = readable(checklist, part(scope.query.clone(), "query"))?;

    let ((proof, coverage), lists) = prove(&query, scope.sample.as_ref(), members, logs, entries)
        .map_err(|error| error.record(checklist, &PAGE_CHECKS))
        .ok()?;
    for name in PAGE_CHECKS {
        checklist.record(name, |()| describe(name, entries), Ok::<_, PageError>(()));
    }

    Some(ProvenRecord {
        scope,
        proof,
        lists,
        coverage,
        size: logs.last()?.checkpoint.size,
        members: members.clone(),
    })
}

impl ProvenRecord<'_> {
    /// Reads the entries again, page by page, each with its exact bytes.
    pub fn pages(&self) -> impl Iterator<Item = Vec<(LogEntry, Bytes)>> {
        self.read_again().map(|entries| {
            let parse = |indexed: v1::IndexedEntry| {
                let entry = LogEntry::parse(&indexed.entry).expect("the entry was parsed before");
                (entry, indexed.entry)
            };
            entries.into_iter().map(parse).collect()
        })
    }

    /// Reads the index and the exact bytes of each entry again.
    pub fn exact_entries(&self) -> impl Iterator<Item = (u64, Bytes)> {
        self.read_again().flatten().map(|it| (it.index, it.entry))
    }

    /// Each page was read before, so this ends early only if the file's source reports a failure.
    fn read_again(&self) -> impl Iterator<Item = Vec<v1::IndexedEntry>> {
        let pages = (0..self.members.pages).map_while(|number| page(&self.members, number).ok());
        pages.map(|(page, _)| page.entries)
    }

    /// Makes the last check, and returns whether it passed. Nobody signs the tables, so they count
    /// only if the proven entries give the same bytes.
    pub fn check_tables(&self, checklist: &mut Checklist, rebuilt: RebuiltTables<'_>) -> bool {
        let describe = |names: &Vec<String>| match names.len() {
            0 => "sizes, pages and entries are those of the file".to_owned(),
            count if names.iter().any(|name| name == REPORT_MEMBER) => format!(
                "{} tables and the report are those that the entries give",
                count - 1
            ),
            count => format!("{count} tables are those that the entries give"),
        };
        checklist
            .record(CheckName::Manifest, describe, self.compare(rebuilt))
            .is_some()
    }

    /// Returns the names of the members that were compared.
    fn compare(&self, rebuilt: RebuiltTables<'_>) -> Result<Vec<String>, MemberError> {
        let manifest = &self.members.manifest;
        let mut counts = vec![
            ("tree_size", manifest.tree_size, self.size.0),
            ("pages", manifest.pages, self.members.pages),
        ];

        let mut compared = Vec::new();
        match rebuilt {
            RebuiltTables::None => (),
            RebuiltTables::UnknownLayout => {
                return Err(MemberError::UnknownLayout(self.scope.layout));
            }
            RebuiltTables::Members { members, entries } => {
                let commitment = self.proof.commitment.map_or(0, |(_, size)| size.0);
                counts.extend([
                    ("commitment_size", manifest.commitment_size, commitment),
                    ("entries", manifest.entries, entries),
                ]);

                // Every member was checked against the manifest, so no table is unpacked again.
                for (name, content) in members {
                    if !manifest
                        .members
                        .contains(&ManifestMember::new(&name, content.as_bytes()))
                    {
                        return Err(MemberError::NotRebuilt(name));
                    }
                    compared.push(name);
                }
            }
        }

        // A table or a report that was not rebuilt could say anything.
        let mut derived = self.members.derived.iter();
        if let Some(stray) = derived.find(|name| !compared.contains(name)) {
            return Err(MemberError::NotRebuilt(stray.clone()));
        }

        let differs = counts.into_iter().find(|(_, named, found)| named != found);
        differs.map_or(Ok(compared), |(what, named, found)| {
            Err(MemberError::Count { what, named, found })
        })
    }
}

fn prove(
    query: &v1::TenantQuery,
    sample: Option<&v1::AuditSample>,
    members: &BundleMembers<'_>,
    logs: &[ProvenLog],
    entries: &mut EntryVerifier<'_>,
) -> Result<((RecordProof, RelationCoverage), ProvenLists), PageError> {
    let newest = logs.last().ok_or(FormatError::Missing("checkpoint"))?;
    let repairs = logs.iter().filter_map(ProvenLog::repair_before).collect();
    let mut record = RecordVerifier::new(query).after_repairs(repairs);

    let mut indexes = Vec::new();
    for number in 0..members.pages {
        let (page, reported) = page(members, number)?;
        let basis = PageBasis::from_page(&page, members, logs)?;
        let shown = record.push(&page, reported, &basis.checkpoint, basis.note)?;
        entries.verify_page(&page, &shown, &[], basis.registry)?;
        indexes.extend(page.entries.iter().map(|entry| entry.index));
    }

    indexes.sort_unstable();
    let mut lists = ProvenLists::default();
    lists::verify(members, logs, entries, &mut lists)?;
    for (entry, exact) in lists.entries(0..u64::MAX) {
        let tenant = EntryKinds::from_entry(&entry, exact).tenant;
        if tenant.is_some_and(|tenant| tenant != query.tenant_id && tenant != "*") {
            return Err(RecordError::OtherTenant(entry.index).into());
        }
        if indexes.binary_search(&entry.index.0).is_err() {
            entries.verify_shown(&entry, lists::registry_at(logs, entry.index.0)?)?;
        }
    }

    entries.finish()?;
    Ok((record.finish(newest.checkpoint.log(), sample)?, lists))
}

fn page(
    members: &BundleMembers<'_>,
    number: u64,
) -> Result<(v1::LineagePage, Vec<v1::ActivityCount>), FormatError> {
    let page: v1::TenantRecordPage = decode_file("TenantRecordPage", &members.page(number)?)?;
    Ok((part(page.proof, "proof on a page")?, page.unproven_activity))
}

fn describe(name: CheckName, entries: &EntryVerifier<'_>) -> String {
    match name {
        CheckName::KeyRanges => "every list that the tables need, without a gap".to_owned(),
        CheckName::PageEntries => {
            "every listed entry is here, and none of another tenant".to_owned()
        }
        CheckName::WindowBounds => "the period's edges follow from the entries".to_owned(),
        _ => entries.describe(name),
    }
}
