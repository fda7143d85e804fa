//! Follows the current branch, on which it depends whether a bare `git push` is routine.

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
            self.workspace.branch = None;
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
}
