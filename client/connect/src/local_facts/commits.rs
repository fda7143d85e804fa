//! Asks git which commits a push may send, so that an approval covers no others.

use std::{
    collections::{BTreeMap, HashSet},
    path::Path,
    time::Duration,
};

use sha2::{Digest as _, Sha256};

use super::git::{git, output};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the commit of `HEAD`, and of each branch and tag that is a word of the call. `*` has a
/// digest of all. Returns nothing if git does not answer in time.
pub(super) async fn named_in(call: &str, root: &Path) -> BTreeMap<String, String> {
    let mut command = git(root);
    command.args(["show-ref", "--head", "--heads", "--tags"]);
    let Ok(Some(listed)) = tokio::time::timeout(TIMEOUT, output(&mut command)).await else {
        return BTreeMap::new();
    };

    let is_separator = |it: char| it.is_whitespace() || ";&|()'\"\\:+,[]".contains(it);
    let mut words: HashSet<_> = call.split(is_separator).collect();
    words.insert("HEAD");

    let mut commits = BTreeMap::from([("*".to_owned(), hex::encode(Sha256::digest(&listed)))]);
    for (commit, reference) in listed.lines().filter_map(|line| line.split_once(' ')) {
        // `refs/heads/main` is also `heads/main` and `main`.
        let shorter = reference.match_indices('/').take(2);
        let shorter = shorter.filter_map(|(at, _)| reference.get(at + 1..));
        let named = shorter
            .chain([reference])
            .filter(|name| words.contains(name));
        commits.extend(named.map(|name| (name.to_owned(), commit.to_owned())));
    }
    commits
}
