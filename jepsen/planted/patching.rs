//! How bugs come into a copy of the shipped sources.
//!
//! A table has the changes as a diff without line numbers:
//!
//! ```text
//! # A remark.
//! --- the/file.rs
//! @@ names-of-bugs: what is wrong
//!  a line that stays
//! -a line that goes
//! +a line that comes
//! ```
//!
//! The kept and removed lines must occur together in the file exactly once. So a change to the
//! shipped sources at such a spot fails the build, and no bug is lost.

use std::collections::BTreeMap;

/// One change of one file.
#[derive(Debug, Default)]
pub(crate) struct Edit<'a> {
    /// Names of the bugs that need it, as the table has them.
    pub(crate) bugs: &'a str,
    pub(crate) file: &'a str,
    found: Vec<&'a str>,
    becomes: Vec<&'a str>,
}

/// Reads a table.
///
/// # Errors
/// Which line means nothing, or which change has no place.
pub(crate) fn parse(table: &str) -> Result<Vec<Edit<'_>>, String> {
    let (mut file, mut edits) = ("", Vec::<Edit<'_>>::new());
    let lines = (1..)
        .zip(table.lines())
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    for (number, line) in lines {
        if let Some(name) = line.strip_prefix("--- ") {
            file = name;
        } else if let Some(title) = line.strip_prefix("@@ ") {
            let bugs = title.split_once(": ").map_or(title, |(bugs, _)| bugs);
            edits.push(Edit {
                bugs,
                file,
                ..Edit::default()
            });
        } else {
            match (edits.last_mut(), line.split_at_checked(1)) {
                (Some(edit), Some((" ", text))) => {
                    edit.found.push(text);
                    edit.becomes.push(text);
                }
                (Some(edit), Some(("-", text))) => edit.found.push(text),
                (Some(edit), Some(("+", text))) => edit.becomes.push(text),
                _ => {
                    return Err(format!(
                        "line {number} of the table is no part of a change: {line}"
                    ));
                }
            }
        }
    }
    if let Some(edit) = edits.iter().find(|edit| edit.found.is_empty()) {
        return Err(format!(
            "{}: a change of {} does not say where",
            edit.bugs, edit.file
        ));
    }
    Ok(edits)
}

impl Edit<'_> {
    /// Changes its file, among sources by their names.
    ///
    /// # Errors
    /// That there is no such file, or that it does not have the text exactly once.
    pub(crate) fn apply(&self, sources: &mut BTreeMap<String, String>) -> Result<(), String> {
        let Self {
            bugs,
            file,
            found,
            becomes,
        } = self;
        let source = sources
            .get_mut(*file)
            .ok_or_else(|| format!("{bugs}: there is no file {file}"))?;
        let mut lines: Vec<&str> = source.lines().collect();
        let windows = lines.windows(found.len()).enumerate();
        let places: Vec<usize> = windows
            .filter(|(_, window)| *window == found.as_slice())
            .map(|(at, _)| at)
            .collect();
        let [at] = places.as_slice() else {
            let text = found.join("\n");
            return Err(format!(
                "{bugs}: {file} must have this text once, and has it {} times:\n{text}",
                places.len()
            ));
        };
        drop(lines.splice(*at..at + found.len(), becomes.iter().copied()));
        *source = lines.join("\n") + "\n";
        Ok(())
    }
}

/// Returns a source without its unit tests, which stand at the end.
pub(crate) fn without_tests(source: &str) -> &str {
    source
        .split_once("\nmod tests")
        .and_then(|(before, _)| before.rsplit_once("#[cfg(test)]"))
        .map_or(source, |(code, _)| code)
}

/// Returns a crate root without its doc comment and inner attributes, which `include!` does not
/// allow.
pub(crate) fn without_head(root: &str) -> String {
    let mut goes_on = false;
    let body = root.lines().skip_while(|line| {
        let is_attribute = goes_on || line.starts_with("#![");
        goes_on = is_attribute && !line.ends_with(']');
        is_attribute || line.is_empty() || line.starts_with("//!")
    });
    body.flat_map(|line| [line, "\n"]).collect()
}
