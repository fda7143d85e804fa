//! Lists the members of an evidence file and checks them against the manifest.

use std::collections::BTreeSet;

use proofline_proto::v1;
use proofline_text::evidence::Source;
use thiserror::Error;

use super::archive::{Archive, ArchiveError};
use super::manifest::{AUDIT_FORMAT, EVIDENCE_FORMAT, Manifest, ManifestMember};
use crate::check::{Outcome, Refusal};
use crate::checkpoint::parse_decimal;
use crate::coordinate::EntryIndex;
use crate::evidence::{FormatError, decode_file, part};
use crate::key::KeyName;

const MANIFEST: &str = "manifest.json";
/// The query of an answer that spans several logs.
pub(super) const QUESTION: &str = "question.binpb";
/// What an audit file is about. Only such a file has it.
pub(super) const SCOPE: &str = "scope.binpb";
/// The walk that the file answers. Files of release 0.4.0 and earlier have none.
pub(super) const WALK: &str = "walk.binpb";
const LOSS_REPORTS: &str = "loss-reports.binpb";
/// The report in an audit file of layout 1.
pub const REPORT_MEMBER: &str = "report.html";
const PAGE_DIGITS: usize = 6;

/// The members do not match the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum MemberError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error("the manifest names {manifest:?}, the file has {file:?}")]
    Names {
        manifest: Vec<String>,
        file: Vec<String>,
    },
    #[error("{0:?} does not match its size and digest in the manifest")]
    Bytes(String),
    #[error("the manifest names origin {manifest:?}, the checkpoint {checkpoint}")]
    OtherOrigin {
        manifest: String,
        checkpoint: KeyName,
    },
    #[error("the manifest says {what} {named}, the file has {found}")]
    Count {
        what: &'static str,
        named: u64,
        found: u64,
    },
    #[error("{0:?} is missing, or is not what the entries of the file give")]
    NotRebuilt(String),
    #[error(
        "the tables have layout {0}, which this release cannot check: do not rely \
         on them, and try a later verifier"
    )]
    UnknownLayout(u32),
    #[error("logs/{log}/checkpoint is of {origin}, which is not that earlier log of this ledger")]
    OtherLog { log: u32, origin: KeyName },
}

impl Refusal for MemberError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Archive(_) | Self::UnknownLayout(_) => Outcome::NotChecked,
            Self::Names { .. }
            | Self::Bytes(_)
            | Self::NotRebuilt(_)
            | Self::OtherOrigin { .. }
            | Self::Count { .. }
            | Self::OtherLog { .. } => Outcome::Failed,
        }
    }
}

/// A file of evidence, opened.
#[derive(Clone)]
pub(super) struct BundleMembers<'a> {
    archive: Archive<'a>,
    pub(super) manifest: Manifest,
    /// Number of pages.
    pub(super) pages: u64,
    /// Number of pages with further lists.
    pub(super) list_pages: u64,
    /// Entries whose facts are there.
    pub(super) facts: BTreeSet<EntryIndex>,
    /// Entry and digest of the payloads whose contents are there.
    pub(super) contents: BTreeSet<(EntryIndex, Vec<u8>)>,
    /// The logs in the file that precede the log of `checkpoint`.
    pub(super) earlier: BTreeSet<u32>,
    /// Whether it is an audit pack, or the evidence for a control.
    pub(super) is_audit: bool,
    /// The names of an audit's tables and report.
    pub(super) derived: Vec<String>,
    /// The names of its lists of attestations.
    attestations: Vec<String>,
}

impl<'a> BundleMembers<'a> {
    /// Opens a file: every name is one of the format, and pages have no gap.
    pub(super) fn open(file: Source<'a>) -> Result<Self, FormatError> {
        let archive = Archive::parse(file)?;
        let has_walk = archive.names().any(|name| name == WALK);
        let has_logs = has_walk || archive.names().any(|name| name == QUESTION);
        let is_audit = archive.names().any(|name| name == SCOPE);

        // An unknown name is refused, so that no unchecked content travels in a verified file.
        // Names come sorted, so a missing page shows as an unexpected number.
        let mut pages = 0_u64;
        let mut list_pages = 0_u64;
        let mut facts = BTreeSet::new();
        let mut contents = BTreeSet::new();
        let mut earlier = BTreeSet::new();
        let mut derived = Vec::new();
        let mut attestations = Vec::new();
        for name in archive.names() {
            match (number_in("pages/", name), facts_index(name)) {
                (Some(number), _) if number == pages => pages += 1,
                (None, Some(index)) => drop(facts.insert(index)),
                (None, None)
                    if (has_walk || is_audit) && number_in("lists/", name) == Some(list_pages) =>
                {
                    list_pages += 1
                }
                (None, None) if number_in("attestations/", name).is_some() => {
                    attestations.push(name.to_owned());
                }
                (None, None) if let Some(id) = parse_content_name(name) => {
                    contents.insert(id);
                }
                (None, None)
                    if [
                        MANIFEST,
                        "checkpoint",
                        "registrations.binpb",
                        "consistency-proof",
                        "payloads.binpb",
                    ]
                    .contains(&name) => {}
                (None, None) if name == if is_audit { SCOPE } else { LOSS_REPORTS } => {}
                (None, None)
                    if is_audit && (name == REPORT_MEMBER || name.starts_with("tables/")) =>
                {
                    derived.push(name.to_owned())
                }
                (None, None)
                    if (has_logs || is_audit)
                        && let Some(log) = log_number(name) =>
                {
                    earlier.extend([log]);
                }
                (None, None) if !is_audit && [QUESTION, WALK].contains(&name) => {}
                (None, None)
                    if (has_logs || is_audit)
                        && name
                            .strip_prefix("prefixes/")
                            .and_then(parse_decimal)
                            .is_some() => {}
                _ => return Err(ArchiveError::Name(name.to_owned()).into()),
            }
        }
        if pages == 0 {
            return Err(FormatError::Missing("page"));
        }

        let format = if is_audit {
            AUDIT_FORMAT
        } else {
            EVIDENCE_FORMAT
        };
        let manifest =
            Manifest::parse_as(format, &part(archive.read(MANIFEST)?, "manifest.json")?)?;

        Ok(Self {
            archive,
            manifest,
            pages,
            list_pages,
            facts,
            contents,
            earlier,
            is_audit,
            derived,
            attestations,
        })
    }

    /// Unpacks a member.
    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ArchiveError> {
        self.archive.read(name)
    }

    /// Reads what collectors have reported as lost, according to the exporter.
    pub(super) fn loss_reports(&self) -> Result<v1::LossReportList, FormatError> {
        decode_file(
            "LossReportList",
            &self.read(LOSS_REPORTS)?.unwrap_or_default(),
        )
    }

    /// Checks that the members are those of the manifest, byte for byte. The manifest is unsigned,
    /// so this detects damage. Forgery is left to the proofs.
    pub(super) fn check(&self) -> Result<(), MemberError> {
        let named: Vec<_> = self
            .manifest
            .members
            .iter()
            .map(|member| member.name.clone())
            .collect();
        let found: Vec<_> = self
            .archive
            .names()
            .filter(|name| *name != MANIFEST)
            .map(str::to_owned)
            .collect();
        if named != found {
            return Err(MemberError::Names {
                manifest: named,
                file: found,
            });
        }

        for member in &self.manifest.members {
            let bytes = self.read(&member.name)?.unwrap_or_default();
            if ManifestMember::new(&member.name, &bytes) != *member {
                return Err(MemberError::Bytes(member.name.clone()));
            }
        }
        Ok(())
    }

    pub(super) fn attestations(&self) -> Result<Vec<v1::ProvenAttestation>, FormatError> {
        let mut all = Vec::new();
        for name in &self.attestations {
            let list: v1::AttestationList =
                decode_file("AttestationList", &part(self.read(name)?, "attestations")?)?;
            all.extend(list.attestations);
        }
        Ok(all)
    }

    /// Unpacks a page.
    pub(super) fn page(&self, number: u64) -> Result<Vec<u8>, FormatError> {
        part(self.read(&format!("pages/{number:06}.binpb"))?, "page")
    }

    /// Unpacks the facts of a decision.
    pub(super) fn facts_of(&self, index: EntryIndex) -> Result<Option<Vec<u8>>, ArchiveError> {
        self.read(&format!("facts/{index}.binpb"))
    }
}

/// Returns the number of a member of a folder with numbered messages.
fn number_in(folder: &str, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(folder)?.strip_suffix(".binpb")?;
    let is_number = digits.len() == PAGE_DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten()
}

fn log_number(name: &str) -> Option<u32> {
    let (log, member) = name.strip_prefix("logs/")?.split_once('/')?;
    if !["checkpoint", "registrations.binpb"].contains(&member) {
        return None;
    }
    u32::try_from(parse_decimal(log)?).ok()
}

fn parse_content_name(name: &str) -> Option<(EntryIndex, Vec<u8>)> {
    let (index, digest) = name.strip_prefix("payloads/")?.split_once('-')?;
    let id = (EntryIndex(parse_decimal(index)?), parse_digest(digest)?);
    // Accept only the canonical name.
    (content_name(&id) == name).then_some(id)
}

fn parse_digest(text: &str) -> Option<Vec<u8>> {
    let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    (text.len() == 64)
        .then(|| (0..64).step_by(2).map(byte).collect())
        .flatten()
}

fn facts_index(name: &str) -> Option<EntryIndex> {
    parse_decimal(name.strip_prefix("facts/")?.strip_suffix(".binpb")?).map(EntryIndex)
}

/// Entry and digest of a commitment.
pub(super) type PayloadId = (EntryIndex, Vec<u8>);

/// Names the member that holds the content of a payload.
pub(super) fn content_name((index, digest): &PayloadId) -> String {
    let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("payloads/{index}-{digest}")
}
