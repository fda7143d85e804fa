//! The verbs in the names of tools, subcommands and tasks, and what they suggest.

use proofline_proto::v1::ActionVerb;

const READS: &str =
    "browse check count describe fetch find get inspect list lookup read retrieve search show view";
const WRITES: &str = "add append assign book create edit grant insert modify move patch put \
                      rename replace reschedule reserve save schedule set update write";
const SENDS: &str = "forward invite notify post publish reply send share upload";
const PAYS: &str = "buy charge pay purchase refund transfer";
const DELETES: &str = "delete destroy drop erase nuke purge teardown terminate truncate wipe";
const REMOVES: &str = "remove rm uninstall";
const DEPLOYS: &str = "deploy promote publish redeploy rollback undeploy unpublish";

/// These end something, and lose no data.
const ENDS: &str = "cancel kill revoke";

/// Beside another verb, these say that its action is only looked at.
const EXAMINES: &str = "diff dry help info lint log logs ls plan status test tests validate verify";

/// What a name suggests that a call does. It is a guess, so it may hold a call and never denies one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NamedRisk {
    Deletes,
    /// Local programs say so of entries and packages.
    Removes,
    Deploys,
}

/// Guesses what a tool does from the first verb in its name, or from any that destroys.
pub(crate) fn verb_by_name(name: &str) -> Option<ActionVerb> {
    use ActionVerb::{MessageSend, Payment, ResourceDelete, ResourceRead, ResourceWrite};
    let words = words(name);
    let verbs = [
        (READS, ResourceRead),
        (WRITES, ResourceWrite),
        (SENDS, MessageSend),
        (PAYS, Payment),
    ];
    let first = || {
        words.iter().find_map(|word| {
            verbs
                .iter()
                .find(|(list, _)| has(list, word))
                .map(|(_, verb)| *verb)
        })
    };
    if words
        .iter()
        .any(|word| has(DELETES, word) || has(REMOVES, word) || has(ENDS, word))
    {
        Some(ResourceDelete)
    } else {
        first()
    }
}

/// Returns the risk of the first verb in a name, with that verb.
pub(crate) fn risk_by_name(name: &str) -> Option<(NamedRisk, &'static str)> {
    let words = words(name);
    let has_word = |list: &str| words.iter().any(|word| has(list, word));

    let lists = [
        (NamedRisk::Deletes, DELETES),
        (NamedRisk::Removes, REMOVES),
        (NamedRisk::Deploys, DEPLOYS),
    ];
    let (risk, verb) = lists.into_iter().find_map(|(risk, list)| {
        let mut leading = words
            .iter()
            .take_while(|word| !has(READS, word) && *word != "drag");
        Some((
            risk,
            leading.find_map(|word| list.split(' ').find(|verb| verb == word))?,
        ))
    })?;

    let is_pointer = words.last().is_some_and(|word| word == "drop") && has_word("browser");
    let is_inquiry = risk == NamedRisk::Deploys
        && words
            .last()
            .is_some_and(|word| is_inquiry(word) && word != "test");
    (!is_pointer && !is_inquiry).then_some((risk, verb))
}

/// Returns whether a word only asks for information.
pub(crate) fn is_inquiry(word: &str) -> bool {
    has(READS, word) || has(EXAMINES, word)
}

pub(crate) fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// Splits `snake_case`, `kebab-case` and `camelCase` into lower-case words.
pub(crate) fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut was_lower = false;
    for letter in name.chars() {
        if was_lower && letter.is_uppercase() {
            spaced.push(' ');
        }
        spaced.extend(letter.to_lowercase());
        was_lower = letter.is_lowercase();
    }

    spaced
        .split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}
