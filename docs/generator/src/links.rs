//! Finds broken links: between pages, and from code, messages and alerts to pages.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use regex::Regex;

use crate::{markdown, repository::Repository};

/// The manual's table of contents.
pub(crate) const SUMMARY: &str = "docs/SUMMARY.md";
/// The first page for contributors. It links to every page that is not in the manual.
pub(crate) const CONTRIBUTING: &str = "CONTRIBUTING.md";
/// A page's path from the root of the checkout, as text outside the manual names it.
pub(crate) const PAGE_PATH: &str =
    r"\bdocs/(?:(?:start|guides|operating|reference|internals)/[\w/-]+|[A-Z]+)\.md(?:#[\w-]+)?";
/// Templates are checked as the pages that they become, and the second verifier is kept unchanged.
const UNCHECKED: [&str; 2] = ["docs/generator/", "verifier/interop/"];

/// Returns one line for each problem.
pub(crate) fn check(repository: &Repository) -> Result<Vec<String>> {
    let files = || {
        repository
            .texts()
            .filter(|(path, _)| !UNCHECKED.iter().any(|prefix| path.starts_with(prefix)))
    };
    let pages = || files().filter(|(path, _)| path.ends_with(".md"));
    let anchors: BTreeMap<&str, BTreeSet<String>> = pages()
        .map(|(path, text)| (path, markdown::anchors(text)))
        .collect();
    let exists = |target: &str| match target.split_once('#') {
        Some((page, anchor)) => anchors
            .get(page)
            .is_some_and(|anchors| anchors.contains(anchor)),
        None => repository.has_file(target),
    };
    let mut problems = Vec::new();
    for (path, text) in pages() {
        let broken = markdown::local_links(text).filter(|link| !exists(&resolve(path, link)));
        problems.extend(broken.map(|link| format!("{path}: broken link {link}")));
    }

    let page_path = Regex::new(PAGE_PATH)?;
    for (path, text) in files().filter(|(path, _)| !path.ends_with(".md")) {
        let broken = page_path
            .find_iter(text)
            .filter(|found| !exists(found.as_str()));
        problems.extend(broken.map(|found| format!("{path}: there is no {}", found.as_str())));
    }

    let mut listed = linked_files(repository, SUMMARY)?;
    listed.extend(linked_files(repository, CONTRIBUTING)?);
    listed.extend([SUMMARY, CONTRIBUTING].map(str::to_owned));
    let unlisted = pages().filter(|(path, _)| !listed.contains(*path));
    problems.extend(
        unlisted.map(|(path, _)| format!("{path} is not listed in {SUMMARY} or {CONTRIBUTING}")),
    );
    Ok(problems)
}

/// Returns the paths of the files that a page links to.
pub(crate) fn linked_files(repository: &Repository, page: &str) -> Result<BTreeSet<String>> {
    let links = markdown::local_links(repository.text(page)?);
    Ok(links.map(|link| resolve_file(page, &link)).collect())
}

pub(crate) fn resolve_file(page: &str, link: &str) -> String {
    let mut target = resolve(page, link);
    target.truncate(target.find('#').unwrap_or(target.len()));
    target
}

/// Returns the target of a link on `page` as a path from the root, with its anchor.
pub(crate) fn resolve(page: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{page}{link}");
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        // A link that leaves the checkout keeps its `..`, and so matches no file.
        if part != ".." || parts.pop().is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(page: &str, code: &str) -> Vec<String> {
        let summary = (SUMMARY, "[A](guides/a.md) [B](../README.md)");
        check(&Repository::with(&[
            summary,
            (CONTRIBUTING, ""),
            ("README.md", "# The `first` step?"),
            ("docs/guides/a.md", page),
            ("main.rs", code),
        ]))
        .unwrap()
    }

    #[test]
    fn links_to_existing_files_and_headings_pass() {
        let page = "# Top\n[a](#top) [b](../../README.md#the-first-step) [c](../../main.rs) [d](https://example.com) `[e](code)`";
        assert_eq!(problems(page, "// See docs/guides/a.md#top."), [""; 0]);
    }

    #[test]
    fn missing_file_or_heading_is_reported() {
        for link in [
            "b.md",
            "#top",
            "../../README.md#other",
            "../../../README.md",
        ] {
            assert_eq!(
                problems(&format!("[a]({link})"), ""),
                [format!("docs/guides/a.md: broken link {link}")]
            );
        }
    }

    #[test]
    fn page_that_code_names_must_exist() {
        assert_eq!(
            problems("", "\"see docs/guides/a.md#top\""),
            ["main.rs: there is no docs/guides/a.md#top"]
        );
    }

    #[test]
    fn page_outside_the_navigation_is_reported() {
        let repository =
            Repository::with(&[(SUMMARY, ""), (CONTRIBUTING, ""), ("docs/start/new.md", "")]);
        assert_eq!(
            check(&repository).unwrap(),
            ["docs/start/new.md is not listed in docs/SUMMARY.md or CONTRIBUTING.md"]
        );
    }
}
