//! Reads each `[[caller]]` table by itself, so that no error elsewhere in the file decides who has
//! access.

use std::path::Path;

use serde::Deserialize;

use super::CallerConfig;

/// A configuration file, divided into its callers and the rest.
#[derive(Debug, Default)]
pub(crate) struct CallerTables {
    /// With their paths resolved, and not yet validated.
    pub(crate) callers: Vec<CallerConfig>,
    /// A message for each table that cannot be read. It quotes no value.
    pub(crate) unreadable: Vec<String>,
    /// The text without the tables that were read by themselves. Its lines keep their numbers.
    pub(crate) rest: String,
}

/// The callers of a text, whatever else it has.
#[derive(Deserialize)]
struct Callers {
    #[serde(default)]
    caller: Vec<CallerConfig>,
}

impl CallerTables {
    /// Divides the text of the file at `path`.
    pub(crate) fn split(path: &Path, text: &str) -> Self {
        let mut tables = match toml::from_str::<Callers>(text) {
            Ok(all) => Self {
                callers: all.caller,
                unreadable: Vec::new(),
                rest: text.to_owned(),
            },
            Err(_) => Self::read_separately(text),
        };

        let directory = path.parent().unwrap_or(Path::new(""));
        for caller in &mut tables.callers {
            caller.resolve_paths(directory);
        }
        tables
    }

    fn read_separately(text: &str) -> Self {
        let mut tables = Self::default();
        for (line, section) in sections(text) {
            if !is_caller(&section) {
                tables.rest.push_str(&section);
                continue;
            }

            tables.rest.extend(section.matches('\n'));
            match toml::from_str::<Callers>(&section) {
                Ok(one) => tables.callers.extend(one.caller),
                Err(_) => tables.unreadable.push(format!(
                    "the caller at line {line} is disabled: its table cannot be read, and \
                     `proofline-relay check` says why"
                )),
            }
        }
        tables
    }
}

/// Cuts a text before each table header, and returns each part with the number of its first line.
fn sections(text: &str) -> Vec<(usize, String)> {
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut sections: Vec<(usize, String)> = Vec::new();

    let mut rest = lines.as_slice();
    // A table within a multi-line string is no caller.
    while let Some((part, after)) = rest.split_at_checked(multi_line_string(rest).unwrap_or(1)) {
        let part = part.concat();
        let is_header = part.trim_start().starts_with('[');
        let is_claims = part.replace([' ', '\t'], "").starts_with("[caller.claims]");
        match sections.last_mut() {
            Some((_, section)) if !is_header || (is_claims && is_caller(section)) => {
                section.push_str(&part);
            }
            Some(_) | None => sections.push((lines.len() - rest.len() + 1, part)),
        }
        rest = after;
    }
    sections
}

/// Returns the number of lines of a valid key with a multi-line string that starts on the first
/// line. A string that is never closed is the fault of one line.
fn multi_line_string(lines: &[&str]) -> Option<usize> {
    let has_quotes = |line: &str| line.contains("\"\"\"") || line.contains("'''");
    if !has_quotes(lines.first()?) {
        return None;
    }

    let mut text = String::new();
    let last = lines.iter().position(|line| {
        text.push_str(line);
        has_quotes(line) && text.parse::<toml::Table>().is_ok()
    });
    last.map(|index| index + 1)
}

/// A header with a missing bracket also counts: the fault is that caller's.
fn is_caller(section: &str) -> bool {
    let Some(header) = section.trim_start().strip_prefix('[') else {
        return false;
    };
    let name = header.trim_start_matches(['[', ' ', '\t', '"', '\'']);
    name.split(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '_' | '-'))
        .next()
        == Some("caller")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const HEAD: &str = "data_dir = 'data'\n[[tenant]]\nid = 'acme'\nprofile = 'p'\n";

    fn caller(name: &str) -> String {
        format!(
            "[[caller]] # A person\n\
             name = '{name}'\n\
             tenant = 'acme'\n\
             token_file = 't'\n\
             agents = [\n  \
             'a',\n\
             ]\nsubjects = ['s']\n"
        )
    }

    fn split(middle: &str) -> CallerTables {
        CallerTables::split(
            Path::new("/etc/relay.toml"),
            &format!("{HEAD}{}{middle}{}", caller("first"), caller("last")),
        )
    }

    fn names(tables: &CallerTables) -> Vec<&str> {
        tables
            .callers
            .iter()
            .map(|caller| caller.name.as_str())
            .collect()
    }

    #[test]
    fn unreadable_table_hides_nothing_else() {
        for (right, wrong) in [
            ("agents", "agnets"),
            ("'acme'", "'secret"),
            ("'acme'", "'''secret'"),
            ("'acme'", "\"\"\"secret\""),
            ("['s']", "'secret'"),
            ("]\nsub", "sub"),
            ("[[caller]]", "[[caller]"),
        ] {
            let tables = split(&caller("faulty").replace(right, wrong));

            assert_eq!(names(&tables), ["first", "last"], "{wrong}");
            assert_eq!(
                tables.callers[0].token_file.as_deref(),
                Some(Path::new("/etc/t"))
            );
            assert!(
                matches!(&tables.unreadable[..], [message] if message.contains("line 13") && !message.contains("secret")),
                "{tables:?}"
            );
            assert_eq!(
                Config::parse(Path::new("relay.toml"), &tables.rest)
                    .unwrap()
                    .tenants
                    .len(),
                1
            );
        }
    }

    #[test]
    fn claims_stay_with_their_table() {
        let tables = split("[caller.claims]\ngroups = 'staff'\n[[mcp]]\nnonsense\n");

        assert_eq!(names(&tables), ["first", "last"]);
        assert!(tables.callers[0].claims.is_some() && tables.callers[1].claims.is_none());
    }

    #[test]
    fn other_error_keeps_callers_and_line_number() {
        let tables = split("[[mcp]]\nnonsense\n");

        assert_eq!(names(&tables), ["first", "last"]);
        assert!(
            Config::parse(Path::new("relay.toml"), &tables.rest)
                .unwrap_err()
                .to_string()
                .contains("line 14")
        );
    }

    #[test]
    fn quotes_in_a_comment_start_no_string() {
        let tables = split("[[mcp]]\nnonsense\nname = 'a' # '''\n");

        assert_eq!(names(&tables), ["first", "last"]);
    }

    #[test]
    fn table_in_comment_or_string_is_ignored() {
        let commented: String = caller("gone")
            .lines()
            .flat_map(|line| ["# ", line, "\n"])
            .collect();
        let quoted = format!("old = \"\"\"\n{}[x]\n\"\"\"\n", caller("gone"));

        for removed in [commented, quoted] {
            assert_eq!(
                names(&split(&format!("[[mcp]]\nnonsense\n{removed}"))),
                ["first", "last"]
            );
        }
    }
}
