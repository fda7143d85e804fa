//! Writes the entries of a backup as an archive of tiles, for the commands that read archives.

use std::path::Path;

use bytes::Bytes;
use proofline_backup::{Manifest, Objects, PartRef, Segment};
use proofline_proto::logs;
use proofline_verifier::{Checkpoint, EntryIndex};

use crate::{
    BackupError, TileArchiveError,
    backup::directory::Directory,
    tile::{TileTree, WIDTH, bundle, bundle_path},
};

/// Writes every log, and under `lost/N` each one whose end the ledger lost. Returns the entries of
/// the former.
pub(in crate::backup) fn export(
    objects: &dyn Objects,
    manifest: &Manifest,
    root: &Path,
) -> Result<u64, BackupError> {
    let mut entries = 0;
    for (log, stored) in manifest.logs.iter().enumerate() {
        let folder = match log {
            0 => root.to_owned(),
            _ => root.join(format!("log/{log}")),
        };
        entries += write_log(objects, &stored.segments, &stored.head.checkpoint, &folder)?;

        if let Some(lost) = &stored.lost {
            let first = lost.segments.first().map_or(0, |part| part.first);
            let shared = stored.segments.iter().filter(|part| part.next <= first);
            let segments: Vec<_> = shared.chain(&lost.segments).cloned().collect();
            let folder = root.join(format!("lost/{log}"));
            write_log(objects, &segments, &lost.checkpoint, &folder)?;
        }
    }
    Ok(entries)
}

/// The checkpoint is written last, and only if the entries lead to its root.
fn write_log(
    objects: &dyn Objects,
    segments: &[PartRef],
    note: &[u8],
    folder: &Path,
) -> Result<u64, BackupError> {
    let archive = Directory {
        root: folder.to_owned(),
    };
    let (mut tree, mut bundled) = (TileTree::default(), Vec::new());
    for part in segments {
        for entry in read_segment(objects, part)?.entries {
            for tile in tree.push(&entry) {
                archive.write(&tile.path, &tile.bytes)?;
            }
            bundled.push(entry);
            if bundled.len() as u64 == WIDTH {
                write_bundle(&archive, &tree, &std::mem::take(&mut bundled))?;
            }
        }
    }

    if !bundled.is_empty() {
        write_bundle(&archive, &tree, &bundled)?;
    }
    for tile in tree.partial() {
        archive.write(&tile.path, &tile.bytes)?;
    }

    let checkpoint = Checkpoint::parse_note(note).ok();
    if checkpoint.is_none_or(|it| (it.head().size, it.root) != (tree.size(), tree.root())) {
        let file = "the manifest".to_owned();
        return Err(TileArchiveError::Differs { file }.into());
    }
    archive.write("checkpoint", note)?;
    Ok(logs::within(tree.size().0))
}

/// Tells a damaged segment from a missing one, as for a file of an archive.
fn read_segment(objects: &dyn Objects, part: &PartRef) -> Result<Segment, BackupError> {
    if let Some(segment) = part.try_read(objects).map_err(BackupError::storage)? {
        return Ok(segment);
    }

    let file = part.name.clone();
    Err(BackupError::Archive(
        match objects.get(&file).map_err(BackupError::storage)? {
            Some(_) => TileArchiveError::Differs { file },
            None => TileArchiveError::Missing { file },
        },
    ))
}

/// Writes the entries with which a tree ends.
fn write_bundle(
    archive: &Directory,
    tree: &TileTree,
    entries: &[Bytes],
) -> Result<(), BackupError> {
    let width = entries.len() as u64;
    let first = tree.size().0 - width;
    let bytes = bundle(entries).ok_or(TileArchiveError::TooLong {
        first: EntryIndex(first),
    })?;
    archive.write(&bundle_path(first / WIDTH, width), &bytes)
}
