//! Follows the current branch, on which it depends whether a bare `git push` is routine, and who
//! may answer for it.

use super::{Command, Walker};
use crate::program::{Effect, Invocation};

/// Subcommands of git and its hosts' programs that may switch the branch.
const SWITCHES: [&str; 6] = [
    "bisect",
    "branch",
    "checkout",
    "rebase",
    "switch",
    "symbolic-ref",
];

const REWRITING_OPTIONS: [&str; 4] = ["-d", "--delete", "-f", "--force"];

impl Walker<'_> {
    /// Judges a push that names no branch as if it named the current one. Any other command keeps
    /// its effect.
    pub(super) fn on_current_branch(
        &mut self,
        command: &Command<'_>,
        effect: Option<Effect>,
    ) -> Option<Effect> {
        let invocation = &command.invocation;
        if !["gh", "git", "glab"].contains(&command.name.as_str()) {
            return effect;
        }
        if invocation
            .texts()
            .take(2)
            .any(|word| SWITCHES.contains(&word))
        {
            self.forget_branch(invocation);
        }

        if self.may_be_on_shared_branch && effect == Some(Effect::Change) {
            self.effects.may_be_shared = true;
        }

        let is_elsewhere = invocation.has(&["-C", "-c", "--git-dir", "--work-tree"]);
        let branch = self.workspace.branch.as_ref();
        let branch =
            branch.filter(|(directory, _)| *directory == self.workspace.cwd && !is_elsewhere);
        let (Some(Effect::Change), Some((_, branch))) = (effect, branch.cloned()) else {
            return effect;
        };

        let mut words = command.words.to_vec();
        match invocation.texts().collect::<Vec<_>>().as_slice() {
            ["push"] => words.push("origin".to_owned()),
            ["push", _] => (),
            ["push", _, "HEAD"] => words.retain(|word| word != "HEAD"),
            _ => return effect,
        }
        words.push(branch.clone());

        if let Some(shown) = self.shown_target(&branch) {
            self.effects.outline.add_target(&shown);
        }
        let named = Invocation::parse(command.spec, &words, self.dialect);
        let gravest = command.spec.effects(&named).next();
        if gravest == Some(Effect::Routine) {
            return gravest;
        }

        self.effects.may_be_shared = true;
        effect
    }

    /// Returns whether a command's effect concerns only the developer's own work.
    pub(super) fn is_own_work(&self, command: &Command<'_>, effect: Effect) -> bool {
        if effect != Effect::Rewrite {
            return command.spec.is_own_work(&command.invocation);
        }

        // A branch may be rewritten by whoever could push to it without asking.
        let gentle = command
            .words
            .iter()
            .filter(|word| !REWRITING_OPTIONS.contains(&word.as_str()))
            .map(|word| word.trim_start_matches(['+', ':']));
        command.name == "git" && self.is_routine_git(gentle)
    }

    /// Notes a command that may switch the branch. It may fail, so the branch is unknown
    /// afterwards.
    fn forget_branch(&mut self, invocation: &Invocation<'_>) {
        let creates = invocation.has(&["-b", "-B", "-c", "-C", "--create"]);
        let before = self.workspace.branch.take().filter(|_| !creates);

        let created = invocation.values(&["-b", "-B", "-c", "-C"]);
        let names = invocation.texts().skip(1).chain(created);
        let mut candidates = names.chain(before.iter().map(|(_, branch)| branch.as_str()));
        self.may_be_on_shared_branch |=
            candidates.any(|name| !self.is_routine_git(["push", "origin", name]));
    }

    fn is_routine_git<'w>(&self, words: impl IntoIterator<Item = &'w str>) -> bool {
        let words: Vec<_> = words.into_iter().map(str::to_owned).collect();
        self.programs.find("git").is_some_and(|git| {
            git.effects(&Invocation::parse(git, &words, self.dialect))
                .next()
                == Some(Effect::Routine)
        })
    }
}
