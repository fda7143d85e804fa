//! Loads rules from files and shipped packs.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proofline_ledger::{RuleProblem, RuleSet};
use proofline_views::rules::format_problems;

use super::exception::ExceptionArguments;

/// The value of `--observe` that names no file.
const ALL: &str = "*";

/// The shipped packs, by name.
pub(in crate::command) const PACKS: [(&str, &str); 3] = [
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

/// Returns whether a rule is one of the general packs. They cover more than any one user has.
pub(super) fn is_general(id: &str) -> bool {
    let annotation = format!("@id(\"{id}\")");
    PACKS
        .iter()
        .any(|(name, text)| *name != "airline" && text.contains(&annotation))
}

/// Returns whether a shipped pack has a text, such as a tag that the classifier gives by itself.
pub(super) fn mentions(text: &str) -> bool {
    let quoted = format!("\"{text}\"");
    let maps = proofline_tools::ToolMap::shipped_files("claude-code")
        .into_iter()
        .flatten();
    PACKS
        .into_iter()
        .chain(maps)
        .any(|(_, file)| file.contains(&quoted))
}

/// The rules that a command line names.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Cedar files or shipped packs (proofline, coding-agents, airline), combined into one set
    #[arg(required_unless_present_any = ["except", "remove", "add"], value_name = "FILE")]
    pub(super) rules: Vec<PathBuf>,
    /// Let the rules record findings, and stop nothing. Containments still apply. With =FILE, only
    /// those of this file or pack; repeatable
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true,
        default_missing_value = ALL, action = clap::ArgAction::Append)]
    observe: Vec<PathBuf>,
    /// Keep the rules and tool maps in force, and add these. One with the same id or name is replaced
    #[arg(long)]
    add: bool,
    /// Remove this rule or exception. Implies --add; repeatable
    #[arg(long, value_name = "ID")]
    remove: Vec<String>,
    #[command(flatten)]
    pub(super) exception: ExceptionArguments,
}

impl Selection {
    /// Returns whether the rules and tool maps in force are the starting point.
    pub(super) fn keeps_active(&self) -> bool {
        self.add || self.exception.except.is_some() || !self.remove.is_empty()
    }

    /// Applies the options to the set in force. `loaded` is the result of [`Self::load`].
    pub(super) fn applied_to(&self, active: Option<&RuleSet>, loaded: RuleSet) -> Result<RuleSet> {
        let mut set = extend(active.filter(|_| self.keeps_active()), loaded)?;
        if let Some(text) = self.exception.to_cedar()? {
            let exception = RuleSet::parse(&text).map_err(|it| invalid("the exception", &it))?;
            set = extend(Some(&set), exception)?;
        }

        for id in &self.remove {
            let (_, span) = set
                .spans()
                .find(|(known, _)| *known == id.as_str())
                .with_context(|| {
                    format!(
                        "no rule or exception has the id {id:?}: `proofline rules show` lists them"
                    )
                })?;
            let mut text = set.text().to_owned();
            text.replace_range(span, "");
            set = RuleSet::parse(&text).map_err(|problems| invalid("the rules", &problems))?;
        }
        Ok(set)
    }

    pub(super) fn observes(&self) -> bool {
        !self.observe.is_empty()
    }

    pub(super) fn load(&self) -> Result<RuleSet> {
        let is_all = |file: &PathBuf| file.as_os_str() == ALL;
        if let Some(other) = self
            .observe
            .iter()
            .find(|file| !is_all(file) && !self.rules.contains(file))
        {
            bail!(
                "--observe={} names none of the given files and packs",
                other.display()
            );
        }

        let is_observed = |file: &Path| {
            self.observe
                .iter()
                .any(|named| is_all(named) || named == file)
        };
        combine(&self.rules, is_observed)
    }
}

/// Combines all given rules into one set. The error lists every problem with its position.
pub(super) fn load(given: &[PathBuf]) -> Result<RuleSet> {
    combine(given, |_| false)
}

/// Adds rules to the set in force. One whose id exists takes that rule's place in the text.
fn extend(active: Option<&RuleSet>, added: RuleSet) -> Result<RuleSet> {
    let Some(active) = active else {
        return Ok(added);
    };
    if added.text().is_empty() {
        return RuleSet::parse(active.text()).map_err(|it| invalid("the rules in force", &it));
    }

    let source = |(id, span)| Some((id, added.text().get(span)?));
    let mut sources: BTreeMap<&str, &str> = added.spans().filter_map(source).collect();

    // From the end, so that earlier positions stay valid.
    let mut text = active.text().to_owned();
    for (id, span) in Vec::from_iter(active.spans()).into_iter().rev() {
        if let Some(source) = sources.remove(id) {
            text.replace_range(span, source);
        }
    }

    // A file keeps its comments only the first time, so that they do not pile up.
    if sources.len() == added.rules().count() {
        text.extend(["\n", added.text()]);
    } else {
        text.extend(
            sources
                .into_values()
                .flat_map(|source| ["\n", source, "\n"]),
        );
    }
    RuleSet::parse(&text).map_err(|problems| invalid("with the rules in force", &problems))
}

/// Returns a set as a log of this apply version can take it, and says what that changes.
pub(super) fn fit(set: &RuleSet, version: u32) -> Result<RuleSet> {
    let fitted = set
        .for_version(version)
        .map_err(|problems| invalid("the rules", &problems))?;
    if fitted.text() != set.text() {
        err!(
            "note: every approval needs a second person, because confirmations need apply version \
             4. Activate the rules again after the upgrade\n"
        );
    }
    Ok(fitted)
}

fn combine(given: &[PathBuf], is_observed: impl Fn(&Path) -> bool) -> Result<RuleSet> {
    // Each file is parsed alone first, so that positions refer to that file.
    let mut sets = Vec::new();
    for file in given {
        let set = match RuleSet::parse(&read(file)?) {
            Ok(set) if is_observed(file) => set.observing(),
            parsed => parsed,
        };
        sets.push(set.map_err(|problems| invalid(&file.to_string_lossy(), &problems))?);
    }

    match <[RuleSet; 1]>::try_from(sets) {
        Ok([only]) => Ok(only),
        Err(sets) => {
            let texts: Vec<_> = sets.iter().map(RuleSet::text).collect();
            RuleSet::parse(&texts.join("\n"))
                .map_err(|problems| invalid("all of them together", &problems))
        }
    }
}

fn invalid(name: &str, problems: &[RuleProblem]) -> anyhow::Error {
    anyhow::anyhow!("{}", format_problems(name, problems))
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
