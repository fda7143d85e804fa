//! Bundles: the tool maps of an activation, and its rules if they are long. The ledger stores the
//! maps without parsing them.
//!
//! Invariants: the signed command lists each file's size and digest, so the signatures cover every
//! part of the stream; and no more is inflated than those sizes, whose sum is bounded.

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};
use proofline_proto::v1;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::limits::{BUNDLE_BYTES_MAX, BUNDLE_FILES_MAX};

const NAME_BYTES_MAX: usize = 64;
const TOO_LARGE: MalformedBundle =
    MalformedBundle("a bundle has 1 to 32 files, with at most 1 MiB of rules and tool maps");
const NOT_AS_LISTED: MalformedBundle =
    MalformedBundle("the content of the bundle does not have the listed sizes and digests");

/// Why the ledger does not accept a bundle.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct MalformedBundle(pub &'static str);

/// A file of a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleFile {
    /// Its name, for people.
    pub name: String,
    /// The tool maps that it is part of. Empty for the rules.
    pub tool_maps: Vec<String>,
    /// Its content.
    pub text: String,
}

/// Compresses files into a bundle that holds its whole stream.
///
/// # Errors
/// [`MalformedBundle`] if the ledger would not accept them.
pub fn pack_bundle(files: &[BundleFile]) -> Result<v1::RuleBundle, MalformedBundle> {
    let list = |file: &BundleFile| v1::BundledFile {
        name: file.name.clone(),
        tool_maps: file.tool_maps.clone(),
        size_bytes: file.text.len() as u64,
        sha256: Sha256::digest(&file.text).to_vec(),
    };
    let listed: Vec<_> = files.iter().map(list).collect();
    let size = check_list(&listed)?;

    let whole: String = files.iter().map(|file| file.text.as_str()).collect();
    let mut deflated = Vec::with_capacity(2 * size + 1_024);
    match Compress::new(Compression::best(), false).compress_vec(
        whole.as_bytes(),
        &mut deflated,
        FlushCompress::Finish,
    ) {
        Ok(Status::StreamEnd) => Ok(v1::RuleBundle {
            files: listed,
            part_indexes: Vec::new(),
            deflated,
        }),
        Ok(Status::Ok | Status::BufError) | Err(_) => {
            Err(MalformedBundle("the bundle cannot be compressed"))
        }
    }
}

/// The [`tool_maps_digest`] of a ledger without maps: SHA-256 of no bytes.
pub const NO_TOOL_MAPS: [u8; 32] = [
    0xe3, 0xb0, 0xc4, 0x42, 0x98, 0xfc, 0x1c, 0x14, 0x9a, 0xfb, 0xf4, 0xc8, 0x99, 0x6f, 0xb9, 0x24,
    0x27, 0xae, 0x41, 0xe4, 0x64, 0x9b, 0x93, 0x4c, 0xa4, 0x95, 0x99, 0x1b, 0x78, 0x52, 0xb8, 0x55,
];

/// Digests the tool maps of a bundle. It stays the same when only the rules change.
pub fn tool_maps_digest(bundle: &v1::RuleBundle) -> [u8; 32] {
    let maps = bundle
        .files
        .iter()
        .filter(|file| !file.tool_maps.is_empty());
    let listed = v1::RuleBundle {
        files: maps.cloned().collect(),
        ..Default::default()
    };
    Sha256::digest(listed.encode_to_vec()).into()
}

/// Inflates a whole stream, and checks it against the list of its files.
pub fn unpack_bundle(
    listed: &[v1::BundledFile],
    deflated: &[u8],
) -> Result<Vec<BundleFile>, MalformedBundle> {
    let size = check_list(listed)?;

    // One spare byte lets a stream that is longer than listed show in `total_out`.
    let mut inflater = Decompress::new(false);
    let mut whole = vec![0; size + 1];
    let status = inflater.decompress(deflated, &mut whole, FlushDecompress::Finish);
    if !matches!(status, Ok(Status::StreamEnd))
        || inflater.total_out() != size as u64
        || inflater.total_in() != deflated.len() as u64
    {
        return Err(NOT_AS_LISTED);
    }

    let mut rest = whole.as_slice();
    let read = |file: &v1::BundledFile| {
        let bytes = usize::try_from(file.size_bytes)
            .ok()
            .and_then(|size| rest.split_off(..size));
        let bytes = bytes
            .filter(|bytes| Sha256::digest(bytes).as_slice() == file.sha256)
            .ok_or(NOT_AS_LISTED)?;
        let text = String::from_utf8(bytes.to_vec())
            .map_err(|_| MalformedBundle("a file of the bundle is not UTF-8"))?;
        Ok(BundleFile {
            name: file.name.clone(),
            tool_maps: file.tool_maps.clone(),
            text,
        })
    };
    listed.iter().map(read).collect()
}

/// Returns the inflated size.
fn check_list(listed: &[v1::BundledFile]) -> Result<usize, MalformedBundle> {
    let is_name = |name: &String| {
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.'))
    };
    if !listed
        .iter()
        .all(|file| is_name(&file.name) && file.tool_maps.iter().all(is_name))
    {
        return Err(MalformedBundle(
            "the name of a file or tool map must be 1 to 64 letters, digits, `-`, `_` or `.`",
        ));
    }

    let rule_files = listed
        .iter()
        .filter(|file| file.tool_maps.is_empty())
        .count();
    if rule_files > 1 {
        return Err(MalformedBundle("a bundle has at most one file of rules"));
    }

    let size = listed
        .iter()
        .fold(0_u64, |sum, file| sum.saturating_add(file.size_bytes));
    usize::try_from(size)
        .ok()
        .filter(|size| *size <= BUNDLE_BYTES_MAX && (1..=BUNDLE_FILES_MAX).contains(&listed.len()))
        .ok_or(TOO_LARGE)
}
