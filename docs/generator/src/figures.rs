//! Keeps the README's figures equal to those of the pages that state their method.

use anyhow::{Context as _, Result};
use regex::Regex;

use crate::{links, markdown, repository::Repository};

const README: &str = "README.md";
const HEADING: &str = "\n## Figures\n";

/// Returns one line for each number in the section's list that no page linked beside it has.
pub(crate) fn check(repository: &Repository) -> Result<Vec<String>> {
    let (_, rest) = repository
        .text(README)?
        .split_once(HEADING)
        .context("the README has no section of figures")?;
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    let number = Regex::new(r"\d+(?:[.,]\d+)*")?;

    let mut problems = Vec::new();
    for item in section.filter(|line| line.starts_with("- ")) {
        let mut stated = Vec::new();
        for link in markdown::local_links(item) {
            let page = repository.text(&links::resolve_file(README, &link))?;
            stated.extend(number.find_iter(page).map(|found| found.as_str()));
        }

        let figures = number.find_iter(item).map(|found| found.as_str());
        let missing = figures.filter(|figure| !stated.contains(figure));
        problems.extend(missing.map(|it| format!("{README}: no linked page has the figure {it}")));
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figure_must_be_on_its_own_page() {
        let readme = "# A\n\n## Figures\n\n- [9,600 events](a.md#speed) in 1.5 ms\n- [86 of 100](b.md)\n\n## Other\n\n- 7";
        let repository = Repository::with(&[
            (README, readme),
            ("a.md", "9,600 events, in 11.5 ms. 86"),
            ("b.md", "85 of 100"),
        ]);

        let missing =
            ["1.5", "86"].map(|it| format!("README.md: no linked page has the figure {it}"));
        assert_eq!(check(&repository).unwrap(), missing);
    }
}
