//! The layouts of audit files are frozen. The verifier compares a file's tables, and in layout 1
//! its report, with its own byte for byte, so one changed letter turns the packs that auditors keep
//! into forgeries. The recorded packs reach only some texts; these tests cover all of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use sha2::{Digest as _, Sha256};

use crate::{imports::ImportGraph, workspace::root};

/// Each file of layout 1, with the digest of its literals, or of all its bytes if it is not Rust.
/// Code may be restructured, and may learn of a command that no release wrote. Change a digest only
/// for such a change, and never to reword or restyle anything.
const LAYOUT_1: &str = include_str!("audit_layout_1.txt");

/// The same for the tables of layout 2.
const LAYOUT_2: &str = include_str!("audit_layout_2.txt");

/// The same for what layouts 3 and 4 change in them.
const LAYOUT_3: &str = include_str!("audit_layout_3.txt");

/// The same for layout 5.
const LAYOUT_5: &str = include_str!("audit_layout_5.txt");

/// The same for layout 6.
const LAYOUT_6: &str = include_str!("audit_layout_6.txt");

/// The modules of the verifier that layout 1 may use. They give data and dates, which the format
/// specification fixes.
const MODULES_WITHOUT_WORDING: [&str; 2] = ["model", "rfc3339"];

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

#[track_caller]
fn assert_frozen(files: &BTreeMap<String, String>, digests: &str) {
    let found: BTreeSet<_> = files
        .iter()
        .map(|(name, text)| format!("{} {name}", digest(name, text)))
        .collect();
    let pinned: BTreeSet<_> = digests.lines().map(str::to_owned).collect();

    let now: Vec<_> = found.difference(&pinned).collect();
    let before: Vec<_> = pinned.difference(&found).collect();
    assert!(
        found == pinned,
        "released audit packs may no longer verify: the layout had {before:#?}, and has {now:#?}"
    );
}

#[test]
fn no_text_of_layout_1_has_changed() {
    assert_frozen(&files_below(&root().join("verifier/src/layout1")), LAYOUT_1);
}

#[test]
fn no_text_of_layout_2_has_changed() {
    let mut files = files_below(&root().join("verifier/src/audit"));
    files.retain(|name, _| name.starts_with("tables") || name == "sample.rs");
    assert_frozen(&files, LAYOUT_2);
}

#[test]
fn no_text_of_layouts_3_and_4_has_changed() {
    let mut files = files_below(&root().join("verifier/src/audit"));
    let frozen = ["layout3.rs", "layout4.rs", "relations.rs", "targets.rs"];
    files.retain(|name, _| frozen.contains(&name.as_str()));
    assert_frozen(&files, LAYOUT_3);
}

#[test]
fn no_text_of_layout_5_has_changed() {
    let mut files = files_below(&root().join("verifier/src/audit"));
    files.retain(|name, _| ["layout5.rs", "settings.rs"].contains(&name.as_str()));
    assert_frozen(&files, LAYOUT_5);
}

#[test]
fn no_text_of_layout_6_has_changed() {
    let mut files = files_below(&root().join("verifier/src"));
    let frozen = [
        "audit/builder.rs",
        "audit/layout6.rs",
        "model/call_record.rs",
        "model/state.rs",
    ];
    files.retain(|name, _| frozen.contains(&name.as_str()));
    assert_frozen(&files, LAYOUT_6);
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

    let imported = &graph.siblings()[&Vec::new()]["layout1"];
    assert_eq!(imported.iter().collect::<Vec<_>>(), MODULES_WITHOUT_WORDING);
}

/// A control's rules and topics decide which tables and rows its file has.
#[test]
fn controls_select_what_they_did_in_layout_1() {
    let selections = |directory: &str| -> Vec<String> {
        let table = fs::read_to_string(root().join(directory).join("table.tsv")).unwrap();
        // `Control::restrict_to_layout_2` takes these out.
        let table = table
            .replace(",D07-unsourced-target", "")
            .replace(",code-unread-local", "");
        let rows = table
            .lines()
            .map(|line| line.split('\t').collect::<Vec<_>>());
        rows.map(|cells| [cells[0], cells[3], cells[4]].join(" "))
            .collect()
    };

    assert_eq!(
        selections("verifier/src/control"),
        selections("verifier/src/layout1/control"),
        "a new or changed control needs a new layout"
    );
}
