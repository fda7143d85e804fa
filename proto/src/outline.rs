//! The text of a call's outline.
//!
//! Rules read it as the fact `outline`, and audit tables hold it, so it is part of the format.

use std::{cmp::Reverse, fmt};

use crate::v1::{ActionIntent, Outline, OutlineStep, Resource};

/// Begins the resource of a commit that a push sends.
pub const COMMIT_PREFIX: &str = "commit:";
/// Follows it where a commit cannot be known beforehand.
pub const UNKNOWN_COMMIT: &str = "unknown";
/// Begins the tag of a shell call that gets the writing scopes of an audience once it is allowed.
pub const WRITES_TAG: &str = "token-writes:";
/// The same for a call that gets them only if a second person approves it.
pub const WRITES_IF_APPROVED_TAG: &str = "token-writes-if-approved:";

impl ActionIntent {
    /// Returns the commits that the call pushes.
    pub fn commits(&self) -> impl Iterator<Item = &str> {
        let uris = self.resources.iter().map(|it| &it.uri);
        uris.filter_map(|uri| uri.strip_prefix(COMMIT_PREFIX))
    }

    /// Returns the audiences for which a shell call gets the writing scopes.
    pub fn writing_audiences(&self, is_approved: bool) -> impl Iterator<Item = &str> {
        let tags = self.resources.iter().flat_map(|it| &it.tags);
        tags.filter_map(move |tag| {
            let if_approved = tag.strip_prefix(WRITES_IF_APPROVED_TAG);
            tag.strip_prefix(WRITES_TAG)
                .or(if_approved.filter(|_| is_approved))
        })
    }

    /// Returns what an approver must know beyond the call itself, each with a heading.
    pub fn approval_notices(&self) -> impl Iterator<Item = (&'static str, String)> {
        let audiences = Vec::from_iter(self.writing_audiences(true)).join(", ");
        let access = (!audiences.is_empty())
            .then(|| format!("every program that this call starts can write to {audiences}"));
        let commits = self.unknown_commits_notice().map(str::to_owned);

        let notices = [("Access", access), ("Commits", commits)].into_iter();
        notices.filter_map(|(heading, notice)| Some((heading, notice?)))
    }

    /// Tells an approver if the call pushes commits that the approval does not bind.
    pub fn unknown_commits_notice(&self) -> Option<&'static str> {
        let has = |step: &OutlineStep, word: &str| step.words.iter().any(|it| it == word);
        let sends = |step: &OutlineStep| {
            step.program == "git" && has(step, "push") && !has(step, "--delete") && !has(step, "-d")
        };
        let pushes = self.outline.iter().flat_map(|it| &it.steps).any(sends);

        let is_unbound = self.commits().any(|it| it == UNKNOWN_COMMIT)
            || (pushes && self.commits().next().is_none());
        is_unbound
            .then_some("not known beforehand: an approval covers whatever this command pushes")
    }
}

impl fmt::Display for OutlineStep {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [&self.program]
            .into_iter()
            .chain(&self.words)
            .chain(&self.targets);
        let words: Vec<_> = all
            .map(String::as_str)
            .filter(|word| !word.is_empty())
            .collect();
        out.write_str(&words.join(" "))
    }
}

/// Writes the gravest steps first, so that a narrow column shows what matters.
impl fmt::Display for Outline {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps: Vec<_> = self.steps.iter().collect();
        steps.sort_by_key(|step| Reverse(step.effect));

        let marks = [(self.unparsed, "(unparsed)"), (self.cut, "(cut)")];
        let marks = marks
            .into_iter()
            .filter_map(|(applies, mark)| applies.then_some(mark));
        let parts: Vec<_> = marks
            .map(str::to_owned)
            .chain(steps.into_iter().map(ToString::to_string))
            .filter(|part| !part.is_empty())
            .collect();
        out.write_str(&parts.join("; "))
    }
}

impl ActionIntent {
    /// Names a call: by the commands of its outline, or else by its tool and what the outline adds.
    /// Empty if it has neither.
    pub fn title(&self) -> String {
        let outline = self
            .outline
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default();
        match &self.tool {
            Some(tool) if !self.has_commands() => {
                format!("{} {outline}", tool.name).trim().to_owned()
            }
            Some(_) | None => outline,
        }
    }

    /// Returns the resources that [`Self::title`] does not stand for.
    pub fn resources_beside_title(&self) -> impl Iterator<Item = &Resource> {
        let has_commands = self.has_commands();
        self.resources.iter().filter(move |resource| {
            let scheme = resource.uri.split_once(':').map(|(scheme, _)| scheme);
            !(has_commands && matches!(scheme, Some("shell" | "command")))
        })
    }

    fn has_commands(&self) -> bool {
        let mut steps = self.outline.iter().flat_map(|outline| &outline.steps);
        steps.any(|step| !step.program.is_empty())
    }
}
