//! Rows of the state that a log inherited: `.inherited-rows`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proofline_proto::v1;
use prost::Message as _;

use crate::canonical::decode_canonical;
use crate::check::{CheckName, Checklist, EvidenceKind};
use crate::consistency::HeldCheckpoint;
use crate::entry::LogEntry;
use crate::evidence::{Checked, begin, part, registrations, trust};
use crate::hash::{ContentHash, TreeHash as _};
use crate::policy::Policy;
use crate::tlog_proof::TlogProof;
use crate::tree::{TreeError, expect_root, parse_hash, parse_path};
use crate::trust::VerifiedCheckpoint;

pub(super) const HEADER: &str = "proofline/inherited-rows/v1\n";

/// A file that proves rows under the genesis of the log that inherited them.
#[derive(Clone, Debug, PartialEq)]
pub struct InheritedRows {
    /// At least one, rising by table and key.
    pub rows: Vec<v1::InheritedRow>,
    /// The genesis entry of the successor, with its proof.
    pub genesis: TlogProof,
}

impl InheritedRows {
    /// Parses a file strictly. Nothing is verified.
    pub fn parse(file: &[u8]) -> Option<Self> {
        let (rows, genesis) = std::str::from_utf8(file)
            .ok()?
            .strip_prefix(HEADER)?
            .split_once("\n\n")?;

        let row = |line: &str| {
            let row: v1::InheritedRow =
                decode_canonical("InheritedRow", &STANDARD.decode(line).ok()?).ok()?;
            let sides = (u64::BITS - row.left.leading_zeros()) as usize;
            (!row.table.is_empty() && (sides..=64).contains(&row.path.len())).then_some(row)
        };
        let rows: Vec<_> = rows.split('\n').map(row).collect::<Option<_>>()?;

        let genesis = TlogProof::parse(genesis.as_bytes())
            .ok()
            .filter(|proof| proof.entry.is_some())?;
        rows.is_sorted_by(|one, next| (&one.table, &one.key) < (&next.table, &next.key))
            .then_some(Self { rows, genesis })
    }

    /// Returns the text of the file.
    pub fn encode(&self) -> String {
        let rows: Vec<_> = self
            .rows
            .iter()
            .map(|row| STANDARD.encode(row.encode_to_vec()))
            .collect();
        format!("{HEADER}{}\n\n{}", rows.join("\n"), self.genesis.encode())
    }
}

/// Checks that a row is under the `rows_root` of a genesis entry.
pub fn verify_inherited_row(row: &v1::InheritedRow, rows_root: &[u8]) -> Result<(), TreeError> {
    let length = |bytes: &[u8]| (bytes.len() as u64).to_be_bytes();
    let table = row.table.as_bytes();
    // The lengths keep bytes from moving between table, key and value.
    let mut computed = ContentHash::leaf(
        &[
            &length(table)[..],
            table,
            &length(&row.key),
            &row.key,
            &row.value,
        ]
        .concat(),
    );

    // Each bit of `left`, from the lowest, says whether the sibling at that level is on the left.
    let mut left = row.left;
    for sibling in parse_path::<ContentHash>(&row.path)? {
        computed = if left & 1 == 1 {
            ContentHash::node(&sibling, &computed)
        } else {
            ContentHash::node(&computed, &sibling)
        };
        left >>= 1;
    }

    expect_root(computed, parse_hash(rows_root)?)
}

/// Rows that a log inherited.
#[derive(Clone, Debug)]
pub struct ProvenRows {
    /// The checkpoint that covers the log's genesis.
    pub checkpoint: VerifiedCheckpoint,
    /// The log that they come from.
    pub predecessor: v1::Predecessor,
    /// The rows of the file.
    pub rows: Vec<v1::InheritedRow>,
}

/// Checks an `.inherited-rows` file.
pub fn check_inherited_rows(
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Checked<ProvenRows> {
    let checks = [
        CheckName::LogInclusion,
        CheckName::Entries,
        CheckName::Genesis,
        CheckName::RowsInclusion,
    ];
    let mut checklist = begin(EvidenceKind::InheritedRows, &checks, held);
    let proven = run_checks(&mut checklist, file, policy, held);
    (checklist, proven)
}

fn run_checks(
    checklist: &mut Checklist,
    file: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<ProvenRows> {
    let parsed = part(
        InheritedRows::parse(file),
        "rows and proof in the form of this version",
    );
    let InheritedRows {
        rows,
        genesis: proof,
    } = checklist.record(
        CheckName::Format,
        |_| format!("{} bytes", file.len()),
        parsed,
    )?;

    let checkpoint = trust(checklist, proof.checkpoint.as_bytes(), policy, held)?;

    // The genesis entry is proven first, because it holds the root that the rows must lead to.
    let exact = proof.entry?;
    let included = checkpoint.verify_inclusion(&exact, proof.index, &proof.path);
    checklist.record(
        CheckName::LogInclusion,
        |()| format!("entry {} of {}", proof.index, checkpoint.size),
        included,
    )?;

    let entry = [checklist.record(
        CheckName::Entries,
        |_| "canonical".to_owned(),
        LogEntry::parse_at(&exact, proof.index),
    )?];
    let genesis = registrations::genesis(&entry, &checkpoint, policy);
    let genesis = checklist.record(
        CheckName::Genesis,
        |_| "names this origin and the policy's log key".to_owned(),
        genesis,
    )?;

    // Each path rules out a row that the log did not inherit. Nothing shows that the file has all
    // rows.
    let before = genesis.predecessor.clone().unwrap_or_default();
    let included = rows
        .iter()
        .try_for_each(|row| verify_inherited_row(row, &before.rows_root));
    checklist.record(
        CheckName::RowsInclusion,
        |()| "each path leads to the root in the genesis entry".to_owned(),
        included,
    )?;

    Some(ProvenRows {
        checkpoint,
        predecessor: *before,
        rows,
    })
}
