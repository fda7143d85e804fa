//! The new nodes that a recovery order registered, until the survivor has made them members.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use proofline_util::durable;

use crate::member::Member;

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("pending-members.json")
}

pub(crate) fn read(data_dir: &Path) -> io::Result<BTreeMap<u64, Member>> {
    match fs::read(path(data_dir)) {
        Ok(text) => Ok(serde_json::from_slice(&text)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

/// Removes the file once nobody is pending.
pub(crate) fn write(data_dir: &Path, members: &BTreeMap<u64, Member>) -> io::Result<()> {
    let path = path(data_dir);
    match (members.is_empty(), path.try_exists()?) {
        (true, true) => fs::remove_file(path),
        (true, false) => Ok(()),
        (false, _) => durable::replace(&path, &serde_json::to_vec_pretty(members)?),
    }
}
