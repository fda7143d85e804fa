//! Loads rules from files and shipped packs.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use proofline_ledger::RuleSet;
use proofline_views::rules::format_problems;

/// The shipped packs, by name.
const PACKS: [(&str, &str); 3] = [
    (
        "proofline",
        include_str!("../../../../rules/proofline.cedar"),
    ),
    (
        "coding-agents",
        include_str!("../../../../rules/coding-agents.cedar"),
    ),
    ("airline", include_str!("../../../../rules/airline.cedar")),
];

/// Returns the text of a shipped pack or of a file.
pub(super) fn read(given: &Path) -> Result<String> {
    if let Some((_, pack)) = PACKS.iter().find(|(name, _)| given.as_os_str() == *name) {
        return Ok((*pack).to_owned());
    }
    if !given.exists() && given.extension().is_none() {
        bail!(
            "{} is neither a file nor a shipped pack: {}",
            given.display(),
            PACKS.map(|(name, _)| name).join(", ")
        );
    }
    proofline_client::read_text(given).with_context(|| given.display().to_string())
}

/// Combines all given rules into one set. The error lists every problem with its position.
pub(super) fn load(given: &[PathBuf]) -> Result<RuleSet> {
    let texts = given
        .iter()
        .map(|file| read(file))
        .collect::<Result<Vec<_>>>()?;
    let parse = |name: &Path, text: &str| {
        RuleSet::parse(text).map_err(|problems| {
            anyhow::anyhow!("{}", format_problems(&name.to_string_lossy(), &problems))
        })
    };

    match (given, texts.as_slice()) {
        ([file], [text]) => parse(file, text),
        _ => {
            // Parse each file alone first, so that positions refer to that file.
            for (file, text) in given.iter().zip(&texts) {
                parse(file, text)?;
            }
            parse(Path::new("all of them together"), &texts.join("\n"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_packs_merge_into_one_set() {
        let of = |names: &[&str]| load(&names.iter().map(PathBuf::from).collect::<Vec<_>>());
        let (one, both) = (
            of(&["proofline"]).unwrap(),
            of(&["proofline", "coding-agents"]).unwrap(),
        );
        assert_eq!(
            one.text(),
            read(Path::new("proofline")).unwrap(),
            "one file is taken as it is"
        );
        assert_eq!(
            both.rules().count(),
            one.rules().count() + of(&["coding-agents"]).unwrap().rules().count()
        );
        assert!(
            of(&["proofline", "proofline"])
                .unwrap_err()
                .to_string()
                .contains("all of them together"),
            "each rule once"
        );
        assert!(
            of(&["codeing-agents"])
                .unwrap_err()
                .to_string()
                .contains("coding-agents, airline")
        );
    }
}
