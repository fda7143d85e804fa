//! Error reasons, from their doc comments.

use anyhow::{Context as _, Result, ensure};
use proofline_proto::Reason;
use regex::Regex;

use crate::{markdown, repository::Repository};

/// Lists the reasons alphabetically. Each doc comment must end with `Code: ... Retry: ...`.
pub(super) fn reasons(repository: &Repository, file: &str) -> Result<String> {
    let mut rows = Vec::new();
    for found in
        Regex::new(r#"((?: */// ?.*\n)+) *\w+ = "(\w+)","#)?.captures_iter(repository.text(file)?)
    {
        let (_, [comment, name]) = found.extract();
        let comment = markdown::inline(&comment.replace("///", ""));
        let parts = comment
            .split_once(" Code: ")
            .and_then(|(meaning, rest)| Some((meaning, rest.split_once(". Retry: ")?)));
        let (meaning, (code, retry)) = parts.with_context(|| {
            format!("the comment of {name} must end with `Code: ... Retry: ...`")
        })?;
        rows.push([
            format!("`{name}`"),
            code.to_owned(),
            meaning.to_owned(),
            retry.trim_end_matches('.').to_owned(),
        ]);
    }
    ensure!(
        rows.len() == Reason::ALL.len(),
        "found {} of {} reasons: each needs a doc comment",
        rows.len(),
        Reason::ALL.len()
    );
    rows.sort();
    Ok(markdown::table(
        ["reason", "gRPC code", "meaning", "retry"],
        rows,
    ))
}
