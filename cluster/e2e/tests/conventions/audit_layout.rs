//! Layout 1 of audit files is frozen. The verifier compares a file's tables and report with its own
//! byte for byte, so one changed letter turns the packs that auditors keep into forgeries. The
//! recorded packs reach only some texts; these tests cover all of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use sha2::{Digest as _, Sha256};

use crate::{imports::ImportGraph, workspace::root};

/// Each file of the layout, with the digest of its literals, or of all its bytes if it is not Rust.
/// Code may be restructured, and may learn of a command that no release wrote. Change a digest only
/// for such a change, and never to reword or restyle anything.
const DIGESTS: &str = include_str!("audit_layout.txt");

/// The modules of the verifier that the layout may use. They give data and dates, which the format
/// specification fixes.
const MODULES_WITHOUT_WORDING: [&str; 6] = [
    "completeness",
    "coordinate",
    "coverage",
    "entry",
    "payload",
    "rfc3339",
];

/// Returns the text of each file below a directory, by its relative path.
fn files_below(directory: &Path) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut pending: Vec<PathBuf> = vec![directory.to_owned()];

    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|child| child.unwrap().path()),
            );
        } else {
            files.insert(
                path.strip_prefix(directory).unwrap().display().to_string(),
                fs::read_to_string(&path).unwrap(),
            );
        }
    }
    files
}

/// Returns the strings, characters and numbers in order, without those of attributes and doc
/// comments.
fn literals(tokens: TokenStream) -> Vec<String> {
    let mut found = Vec::new();
    let mut is_attribute = false;

    for token in tokens {
        match &token {
            TokenTree::Literal(literal) => found.push(literal.to_string()),
            TokenTree::Group(group)
                if !(is_attribute && group.delimiter() == Delimiter::Bracket) =>
            {
                found.extend(literals(group.stream()))
            }
            TokenTree::Group(_) | TokenTree::Ident(_) | TokenTree::Punct(_) => (),
        }
        is_attribute = matches!(&token, TokenTree::Punct(mark) if mark.as_char() == '#' || (is_attribute && mark.as_char() == '!'));
    }
    found
}

fn digest(name: &str, text: &str) -> String {
    let frozen = if Path::new(name)
        .extension()
        .is_some_and(|extension| extension == "rs")
    {
        let code = text
            .split_once("\n#[cfg(test)]\nmod tests")
            .map_or(text, |(code, _)| code);
        literals(code.parse().unwrap()).join("\n")
    } else {
        text.to_owned()
    };
    hex::encode(&Sha256::digest(frozen)[..8])
}

#[test]
fn no_text_of_layout_1_has_changed() {
    let files = files_below(&root().join("verifier/src/audit"));
    let found: BTreeSet<_> = files
        .iter()
        .map(|(name, text)| format!("{} {name}", digest(name, text)))
        .collect();
    let pinned: BTreeSet<_> = DIGESTS.lines().map(str::to_owned).collect();

    let now: Vec<_> = found.difference(&pinned).collect();
    let before: Vec<_> = pinned.difference(&found).collect();
    assert!(
        found == pinned,
        "released audit packs may no longer verify: verifier/src/audit had {before:#?}, and has \
         {now:#?}"
    );
}

#[test]
fn digest_covers_every_literal_and_no_comment() {
    let source = "//! Header\n\
                  /// Doc\n\
                  fn label() { f([(\"Complete\", 'x')], 25) } // Note\n\
                  #[cfg(test)]\n\
                  mod tests { \"Case\" }";
    let is_noticed =
        |old: &str, new: &str| digest("a.rs", &source.replace(old, new)) != digest("a.rs", source);

    assert!(
        is_noticed("Complete", "Compleat") && is_noticed("'x'", "'y'") && is_noticed("25", "26")
    );
    assert!(
        ["Header", "Doc", "label", "Note", "Case"]
            .iter()
            .all(|word| !is_noticed(word, "other"))
    );
}

#[test]
fn layout_1_shares_no_text_with_the_verifier() {
    let mut files = files_below(&root().join("verifier/src"));
    files.retain(|name, _| {
        Path::new(name)
            .extension()
            .is_some_and(|extension| extension == "rs")
    });
    let graph = ImportGraph::parse(
        files
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_str())),
    );

    let imported = &graph.siblings()[&Vec::new()]["audit"];
    assert_eq!(imported.iter().collect::<Vec<_>>(), MODULES_WITHOUT_WORDING);
}

#[test]
fn layout_1_knows_every_exportable_control() {
    let table = fs::read_to_string(root().join("verifier/src/audit/control/table.tsv")).unwrap();
    for control in proofline_verifier::controls() {
        assert!(
            table
                .lines()
                .any(|line| line.split('\t').next() == Some(control.id)),
            "{} needs a new layout",
            control.id
        );
    }
}

/// The layout escapes the characters that the standard library calls unprintable, and those include
/// the unassigned ones.
#[test]
fn std_unicode_version_matches_layout_1() {
    let advice = "give verifier/src/audit/escape.rs its own table of the character classes of \
                  Unicode 17, as Rust 1.95 has them";
    assert_eq!(char::UNICODE_VERSION, (17, 0, 0), "{advice}");
}
