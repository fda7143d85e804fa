//! Prepares the input of mdBook. Pages keep their paths, so the same links work in the checkout and
//! on the site.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context as _, Result};

use crate::{
    links::{SUMMARY, resolve},
    markdown::local_links,
    repository::Repository,
};

/// Writes mdBook's settings and `src/` into a directory, replacing an earlier `src/`.
pub(crate) fn stage(repository: &Repository, directory: &Path) -> Result<()> {
    let sources = directory.join("src");
    if sources.exists() {
        fs::remove_dir_all(&sources)?;
    }
    let mut summary = repository.text(SUMMARY)?.clone();
    let mut files = BTreeSet::new();
    for link in local_links(repository.text(SUMMARY)?) {
        let page = resolve(SUMMARY, &link);
        let targets = local_links(repository.text(&page)?).map(|link| resolve(&page, &link));
        files.extend(targets.filter_map(|target| target.split('#').next().map(str::to_owned)));
        summary = summary.replace(&format!("]({link})"), &format!("](./{page})"));
        files.insert(page);
    }
    for file in files {
        let copy = sources.join(&file);
        fs::create_dir_all(copy.parent().unwrap_or(&sources))?;
        fs::copy(&file, copy).with_context(|| format!("cannot copy {file}"))?;
    }
    fs::write(sources.join("SUMMARY.md"), summary)?;
    ["book.toml", "book.css"].iter().try_for_each(|name| {
        Ok(fs::write(
            directory.join(name),
            repository.text(&format!("docs/{name}"))?,
        )?)
    })
}
