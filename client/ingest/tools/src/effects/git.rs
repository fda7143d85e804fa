//! Judges git's commands by their worktree: its branch, its state, and what is declared of its repository.

use proofline_proto::outline::UNKNOWN_COMMIT;

use super::{Command, Walker};
use crate::{
    program::{Effect, Invocation},
    workspace::{FilePath, Location},
};

const MAIN_BRANCHES: [&str; 3] = ["main", "master", "trunk"];

/// With these, git acts on another repository than that of its directory, or pushes differently.
const REDIRECTING_OPTIONS: [&str; 3] = ["-c", "--git-dir", "--work-tree"];

/// With these, a push sends references that it does not name.
const PUSHES_ALL: [&str; 5] = ["--all", "--branches", "--follow-tags", "--mirror", "--tags"];

const REWRITING_OPTIONS: [&str; 4] = ["-d", "--delete", "-f", "--force"];

impl Walker<'_> {
    /// Returns the effect that a command has in its worktree, given the one that the table gives it.
    pub(super) fn in_repository(
        &mut self,
        command: &Command<'_>,
        effect: Option<Effect>,
    ) -> Option<Effect> {
        if !["gh", "git", "glab"].contains(&command.name.as_str()) {
            return effect;
        }

        let invocation = &command.invocation;
        let operands: Vec<_> = invocation.texts().collect();
        if may_switch_branch(invocation, &operands) {
            self.forget_branch(invocation);
        }

        self.has_new_repository |= matches!(
            operands.as_slice(),
            ["clone" | "init", ..]
                | ["repo", "clone" | "fork" | "set-default", ..]
                | ["submodule", ..]
        );

        let directory = self.git_directory(invocation);
        if let ("git", ["push", rest @ ..]) = (command.name.as_str(), operands.as_slice()) {
            self.record_commits(invocation, rest.get(1..).unwrap_or_default(), &directory);
        }
        let is_temporary = |path: &str| {
            self.workspace.locate(&self.resolve_in(&directory, path)) == Location::Temporary
        };
        let in_conflict = self
            .workspace
            .worktree_at(&directory)
            .is_some_and(|(_, it)| it.in_conflict);

        // A directory or a pattern would also take in changed files that have no conflict.
        let is_file = |path: &&str| !path.ends_with(['.', '/']) && !path.contains(['*', ':']);

        Some(match (effect?, operands.as_slice()) {
            (Effect::Change, ["push", ..]) => self.push(command, &directory),

            // Git takes a bare name for the end of any worktree's path.
            (Effect::Discard, ["worktree", "remove", path])
                if path.contains(['/', '\\']) && is_temporary(path) =>
            {
                Effect::Harmless
            }
            (
                Effect::Discard,
                [
                    "checkout" | "clean" | "reset" | "restore" | "rm" | "switch",
                    ..,
                ],
            ) if self.workspace.is_scratch(&directory)
                && !self.variables.is_set("GIT_WORK_TREE") =>
            {
                Effect::Harmless
            }
            (Effect::Discard, ["checkout" | "restore", paths @ ..])
                if in_conflict
                    && invocation.has(&["--ours", "--theirs"])
                    && paths.iter().all(is_file) =>
            {
                Effect::Harmless
            }
            (effect, _) => effect,
        })
    }

    /// Returns the `origin` of the repository in which a command acts, if that is certain.
    pub(super) fn repository_of(&self, command: &Command<'_>) -> Option<String> {
        let invocation = &command.invocation;
        let names_another = || {
            invocation.has(&["-R", "--repo"]) || invocation.texts().any(|word| word.contains('/'))
        };
        let directory = match command.name.as_str() {
            "git" => self.git_directory(invocation),
            "gh" | "glab" if names_another() || self.variables.is_set("GIT_DIR") => return None,
            _ => self.workspace.cwd.clone(),
        };

        // A repository that the line has made may lie inside a known one.
        let origin = self.workspace.origin_at(&directory);
        origin
            .filter(|_| !self.has_new_repository)
            .map(str::to_owned)
    }

    /// Notes the commits that a push sends, so that an approval covers no others.
    fn record_commits(
        &mut self,
        invocation: &Invocation<'_>,
        refspecs: &[&str],
        directory: &FilePath,
    ) {
        if !self.workspace.has_commits() || invocation.has(&["-d", "--delete"]) {
            return;
        }

        let mut sources: Vec<_> = refspecs
            .iter()
            .filter_map(|refspec| refspec.trim_start_matches('+').split(':').next())
            .filter(|source| !source.is_empty())
            .collect();
        sources.extend(refspecs.is_empty().then_some("HEAD"));
        sources.extend(invocation.has(&PUSHES_ALL).then_some("*"));

        // Any earlier command that does more than read may make a commit.
        let may_change = self.effects.has_other_commands || self.effects.change_count > 0;
        let worktree = self.workspace.worktree_at(directory);
        for source in sources {
            let commit = worktree.and_then(|(_, it)| it.commits.get(source));
            let commit =
                commit.filter(|it| it.len() <= 64 && it.bytes().all(|it| it.is_ascii_hexdigit()));
            self.effects.commits.extend(commit.cloned());
            if commit.is_none() || may_change {
                self.effects.commits.insert(UNKNOWN_COMMIT.to_owned());
            }
        }
    }

    /// Judges a push that names no branch as if it named the current one.
    fn push(&mut self, command: &Command<'_>, directory: &FilePath) -> Effect {
        let mut words = command.words.to_vec();
        let operands: Vec<_> = command.invocation.texts().collect();

        if matches!(operands.as_slice(), [_] | [_, _] | [_, _, "HEAD"]) {
            let worktree = self.workspace.worktree_at(directory);
            let branch = worktree.and_then(|(_, it)| it.branch.clone());
            let Some(branch) = branch.filter(|_| !self.has_switched_branch) else {
                // Leaving the known worktrees must not make the verdict milder.
                let has_left = worktree.is_none() && self.workspace.has_worktrees();
                self.effects.may_be_shared |= self.may_be_on_shared_branch || has_left;
                return Effect::Change;
            };

            if let Some(shown) = self.shown_target(&branch) {
                self.effects.outline.add_target(&shown);
            }
            words.retain(|word| word != "HEAD");
            words.extend((operands.len() == 1).then(|| "origin".to_owned()));
            words.push(branch);
        }

        let named = Invocation::parse(command.spec, &words, self.dialect);
        match command.spec.effects(&named).next() {
            Some(effect @ (Effect::Routine | Effect::RewriteShared)) => effect,
            _ if self.is_routine_in(directory, words.iter().map(String::as_str)) => Effect::Routine,
            _ => {
                self.effects.may_be_shared = true;
                Effect::Change
            }
        }
    }

    /// In a repository that works on its main branch, that branch counts as a topic branch unless it is forced.
    fn is_routine_in<'w>(
        &self,
        directory: &FilePath,
        words: impl IntoIterator<Item = &'w str>,
    ) -> bool {
        let words: Vec<_> = words.into_iter().collect();
        let is_forced = words
            .iter()
            .any(|word| word.starts_with("--for") || word.starts_with(['+', ':']));
        let is_declared = !is_forced && self.workspace.may_push_to_main(directory);

        self.is_routine_git(words.into_iter().map(|word| {
            let branch = word
                .split_once(':')
                .filter(|(source, _)| !source.contains(['@', '.', '$']))
                .map_or(word, |(_, branch)| branch);
            let is_main = MAIN_BRANCHES.contains(&branch.trim_start_matches("refs/heads/"));
            if is_declared && is_main {
                "topic"
            } else {
                word
            }
        }))
    }

    fn git_directory(&self, invocation: &Invocation<'_>) -> FilePath {
        // `switch` has options of the same names.
        if invocation.texts().next() == Some("switch") {
            return self.workspace.cwd.clone();
        }
        if invocation.has(&REDIRECTING_OPTIONS) || self.variables.is_set("GIT_DIR") {
            return FilePath::unknown();
        }

        let steps = invocation.values(&["-C"]);
        steps.fold(self.workspace.cwd.clone(), |directory, step| {
            self.resolve_in(&directory, step)
        })
    }

    fn resolve_in(&self, directory: &FilePath, path: &str) -> FilePath {
        let mut workspace = self.workspace.clone();
        workspace.cwd = directory.clone();
        workspace.resolve(path)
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
        // Before any other subcommand, `-C` names a directory.
        let creating: &[&str] = match invocation.texts().next() {
            Some("switch") => &["-c", "-C", "--create"],
            _ => &["-b", "-B"],
        };
        let creates = invocation.has(creating);
        let directory = self.git_directory(invocation);
        let before = self
            .workspace
            .worktree_at(&directory)
            .filter(|_| !creates && !self.has_switched_branch);

        let created = invocation.values(creating);
        let names = invocation.texts().skip(1).chain(created);
        let mut candidates = names.chain(before.and_then(|(_, it)| it.branch.as_deref()));

        self.may_be_on_shared_branch |=
            candidates.any(|name| !self.is_routine_in(&directory, ["push", "origin", name]));
        self.has_switched_branch = true;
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

fn may_switch_branch(invocation: &Invocation<'_>, operands: &[&str]) -> bool {
    match operands {
        ["branch", ..] => invocation.has(&["-m", "-M", "--move"]),
        ["checkout", ..] => !invocation.has(&["--ours", "--theirs"]),
        ["rebase", _] => invocation.has(&["--root"]),
        ["bisect" | "rebase" | "switch" | "symbolic-ref", ..] | [_, "branch" | "checkout", ..] => {
            true
        }

        // The new directory may lie inside a known worktree.
        ["clone" | "init", ..] | ["submodule" | "worktree", "add" | "foreach", ..] => true,
        _ => false,
    }
}
