//! Programs that read, write, move and remove files.

use proofline_format::matches_glob;

use super::{Command, Context, LineEffects, Stream, Walker, naming::last_step};
use crate::{
    program::{Effect, ProgramKind},
    shell::{Dialect, WORDS_MAX},
    workspace::{FilePath, Location, PATH_BYTES_MAX, Workspace},
};

/// A pattern that matches one of these names may show that file.
const SECRET_FILES: [&str; 11] = [
    ".env",
    ".env.local",
    ".env.production",
    ".dev.vars",
    ".git-credentials",
    ".netrc",
    ".npmrc",
    ".pgpass",
    "credentials",
    "id_ed25519",
    "id_rsa",
];
/// Keeps the search of a word for a substitution linear.
const SED_COMMANDS_MAX: usize = 8;
const DISKS: [&str; 8] = ["disk", "hd", "mmcblk", "nvme", "rdisk", "sd", "vd", "xvd"];
/// The options of PowerShell's cmdlets that name files.
const PATH_OPTIONS: [&str; 3] = ["-path", "-literalpath", "-filepath"];
/// Stands for the files that a search has selected by more than their directory.
const SELECTED: &str = "(selected)";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Removal {
    File,
    Recursive,
}

impl LineEffects {
    /// Notes that a file, or those that a pattern matches, may be shown.
    pub(crate) fn record_read(&mut self, path: &FilePath) {
        self.files.insert(path.clone());
        self.reads.insert(path.to_string());
        let pattern = path.name();
        if !pattern.contains(['*', '?']) || pattern.len() > PATH_BYTES_MAX {
            return;
        }
        self.files.insert(path.parent());
        self.reads.insert(path.parent().to_string());
        if pattern.starts_with('.')
            || pattern.chars().filter(|it| !"*?.".contains(*it)).count() >= 3
        {
            let matched = SECRET_FILES
                .into_iter()
                .filter(|name| matches_glob(pattern, name));
            self.reads.extend(
                matched
                    .take(1)
                    .map(|name| path.parent().join([name]).to_string()),
            );
        }
    }

    /// Notes that a tool writes or removes a file.
    pub(crate) fn record_write(&mut self, path: &FilePath) {
        self.files.insert(path.clone());
        self.writes.insert(path.to_string());
        self.changes.insert(path.to_string());
    }

    /// Like [`Self::record_read`], for the pattern of a search tool, such as `**/*.{env,json}`.
    pub(crate) fn record_pattern(&mut self, pattern: &str, workspace: &Workspace) {
        let (before, list) = pattern.split_once('{').unwrap_or(("", pattern));
        for alternative in list
            .split([',', '}'])
            .filter(|it| !it.is_empty())
            .take(64)
            .filter(|_| pattern.len() <= PATH_BYTES_MAX)
        {
            self.record_read(
                &workspace.resolve(&format!("{before}{alternative}").replace("**/", "")),
            );
        }
    }
}

impl Walker<'_> {
    pub(super) fn read_file(&mut self, path: FilePath) -> Stream {
        self.check_device(&path);
        self.effects.record_read(&path);
        self.written
            .get(&path)
            .cloned()
            .unwrap_or(Stream::ExistingFile)
    }

    pub(super) fn write_file(&mut self, path: FilePath, content: Stream) {
        self.check_device(&path);
        if path
            .device()
            .is_some_and(|device| DISKS.iter().any(|disk| device.starts_with(disk)))
        {
            self.effects
                .add(Effect::Destroy, self.file_uri(&path), false);
        }
        self.record_change(&path);
        // An earlier part of the file may be what matters, so appending and overwriting are alike.
        let content = match (self.written.remove(&path), content) {
            // Running the file later must not turn a guess into a certainty.
            (_, Stream::Text(_) | Stream::Download) if self.is_guessing => Stream::Unknown,
            (Some(Stream::Text(old)), Stream::Text(new)) if self.budget > old.len() => {
                self.budget -= old.len() / 8;
                Stream::Text(format!("{old}\n{new}").into())
            }
            (Some(Stream::Text(_)), Stream::Text(_)) => Stream::Unknown,
            (Some(old @ (Stream::Download | Stream::Unknown)), Stream::Text(_)) => old,
            (_, new) => new,
        };
        self.written.insert(path, content);
    }

    fn check_device(&mut self, path: &FilePath) {
        if matches!(path.device(), Some("tcp" | "udp")) {
            self.effects.add(Effect::Open, self.file_uri(path), false);
        }
    }

    fn record_change(&mut self, path: &FilePath) {
        let name = path.to_string();
        let is_exact = path.is_absolute()
            && name.len() <= 250
            && !name.contains(['*', '?', '$', '('])
            && !name.contains(char::is_control);
        if is_exact && path.device().is_none() && self.workspace.locate(path) != Location::Temporary
        {
            self.effects.changed_files.insert(self.file_uri(path));
        }
        if path.device().is_none() {
            self.effects.change_count += 1;
            let is_kept = self.workspace.locate(path) != Location::Temporary;
            self.effects.changes.extend(is_kept.then(|| name.clone()));

            self.effects.may_be_shared |= self.workspace.locate(path) == Location::Outside
                && !self.workspace.is_own_file(path);
        }
        self.effects.files.insert(path.clone());
        self.effects.writes.insert(name);
    }

    pub(super) fn remove(&mut self, path: &FilePath, removal: Removal) {
        self.record_change(path);
        self.effects.has_other_commands = true;
        let is_all = removal == Removal::Recursive;

        // The conditions say which of these have no copy.
        let ignored = self.workspace.ignored_files_in(path).filter(|_| is_all);
        self.effects
            .changes
            .extend(ignored.map(FilePath::to_string));

        let effect = match self.workspace.locate(path) {
            _ if is_all && self.workspace.is_vital(path) => Effect::Destroy,
            Location::InProject if is_all && self.workspace.may_lose_work(path) => Effect::Discard,
            Location::Temporary | Location::InProject => return,
            Location::Project | Location::Outside => Effect::Discard,
        };
        self.effects.add(effect, self.file_uri(path), false);
    }

    fn paths<'w>(&self, words: impl Iterator<Item = &'w str>) -> Vec<FilePath> {
        words
            .filter(|word| word.len() <= PATH_BYTES_MAX && !word.contains('\n'))
            .map(|word| self.workspace.resolve(word))
            .collect()
    }

    fn operand_paths(&self, command: &Command<'_>) -> Vec<FilePath> {
        self.paths(
            command
                .invocation
                .values(&PATH_OPTIONS)
                .chain(command.invocation.texts()),
        )
    }

    /// Reads the operands after the first `skipped`, and the files in words such as `--file=NAME`,
    /// `if=NAME` and `@NAME`.
    pub(super) fn read_operands(&mut self, command: &Command<'_>, skipped: usize) -> Stream {
        let values = command
            .invocation
            .options
            .iter()
            .filter(|option| !option.name.contains("env-file") && skipped == 0)
            .filter_map(|option| option.value);
        let words = command
            .invocation
            .texts()
            .skip(skipped)
            .chain(values)
            .filter(|word| !word.contains("://") && !word.contains("  "));
        let mut output = command.context.input.clone();
        let after_env_file = |word: &&str| {
            command.words.windows(2).take(64).any(|pair| matches!(pair, [option, value] if option.contains("env-file") && value == word))
        };
        for word in words.filter(|word| !after_env_file(word)) {
            if let Some(target) = word.strip_prefix("of=").filter(|_| command.name == "dd") {
                self.write_file(self.workspace.resolve(target), Stream::Unknown);
                continue;
            }
            for path in self.paths(word.rsplit(['=', '@']).take(1)) {
                output = self.read_file(path);
            }
        }
        match output {
            Stream::Download => output,
            _ if ["cat", "get-content", "gc", "type"].contains(&command.name.as_str()) => output,
            // Filters leave the names of files as they are, or fewer of them.
            Stream::Paths(_)
                if ["grep", "head", "sort", "tail", "uniq", "where-object"]
                    .contains(&command.name.as_str()) =>
            {
                output
            }
            _ => Stream::Unknown,
        }
    }

    pub(super) fn search(&mut self, command: &Command<'_>) -> Stream {
        let skipped = usize::from(command.invocation.values(&command.spec.code).count() == 0);
        for pattern in command
            .invocation
            .values(&command.spec.target)
            .filter(|pattern| !pattern.starts_with('!'))
        {
            self.effects.record_pattern(pattern, &self.workspace);
        }
        if command.name.ends_with("sed") && command.invocation.has(&["-i", "--in-place"]) {
            let files = || {
                command
                    .invocation
                    .texts()
                    .filter(|word| !word.is_empty())
                    .skip(skipped)
            };
            // BSD's `sed -i` takes a suffix, so the script may be among these.
            self.hidden_names.extend(
                files()
                    .filter(|word| is_sed_script(word))
                    .filter_map(last_step)
                    .map(str::to_owned),
            );

            for path in self.paths(files()) {
                self.write_file(path, Stream::ExistingFile);
            }
            return Stream::Unknown;
        }
        if command.name.ends_with("awk")
            && command
                .invocation
                .texts()
                .next()
                .is_some_and(|script| script.contains("system("))
        {
            self.effects.add(
                Effect::Confirm,
                "command:awk starts a program".to_owned(),
                false,
            );
        }
        if command
            .invocation
            .has(&["-l", "--files-with-matches", "--files"])
        {
            let roots = self.paths(
                command
                    .invocation
                    .texts()
                    .skip(skipped)
                    .chain((command.invocation.operands.len() <= skipped).then_some(".")),
            );
            return Stream::Paths(
                roots
                    .into_iter()
                    .map(|root| root.join([SELECTED]))
                    .collect(),
            );
        }
        let (mut output, files) = (
            command.context.input.clone(),
            self.paths(command.invocation.texts().skip(skipped)),
        );
        for path in files {
            output = self.read_file(path);
        }
        match output {
            Stream::Download => output,
            Stream::Paths(_) if command.name.contains("grep") => output,
            _ => Stream::Unknown,
        }
    }

    pub(super) fn list(&mut self, command: &Command<'_>) -> Stream {
        if command
            .invocation
            .texts()
            .any(|word| word.eq_ignore_ascii_case("env:"))
        {
            self.effects
                .add(Effect::Secret, "secret:environment".to_owned(), false);
        }
        let lists_files =
            ["dir", "gci", "get-childitem", "get-item", "ls"].contains(&command.name.as_str());
        let roots = match self.operand_paths(command) {
            _ if command.name == "git" && command.invocation.texts().next() == Some("ls-files") => {
                vec![self.workspace.cwd.clone().join([SELECTED])]
            }
            _ if !lists_files => return Stream::Unknown,
            paths if paths.is_empty() => vec![self.workspace.cwd.clone()],
            paths => paths,
        };
        let step = if command.invocation.has(&["-filter", "-include"]) {
            SELECTED
        } else {
            "*"
        };
        Stream::Paths(roots.into_iter().map(|root| root.join([step])).collect())
    }

    pub(super) fn change_directory(&mut self, command: &Command<'_>) -> Stream {
        self.workspace.cwd = match command
            .invocation
            .values(&PATH_OPTIONS)
            .chain(command.invocation.texts())
            .next()
        {
            None if command.name == "cd" && self.dialect != Dialect::Cmd => {
                self.workspace.resolve("~")
            }
            None | Some("-") => FilePath::unknown(),
            Some(word) => self.workspace.resolve(word),
        };

        // Each later word would repeat it.
        if self.workspace.cwd.steps().map(str::len).sum::<usize>() > PATH_BYTES_MAX {
            self.workspace.cwd = FilePath::unknown();
        }
        Stream::Terminal
    }

    pub(super) fn remove_operands(&mut self, command: &Command<'_>) -> Stream {
        let is_windows = self.dialect != Dialect::Posix || command.spec.single_dash;
        // PowerShell's aliases share their names with POSIX programs, whose options would be split
        // into letters.
        let has_word = |wanted: &str| {
            command
                .words
                .iter()
                .any(|word| word.len() > 1 && wanted.starts_with(&word.to_lowercase()))
        };
        let is_recursive = command.invocation.has(&["-r", "-R", "/s"])
            || has_word("--recursive")
            || command.name == "rimraf"
            || (is_windows && has_word("-recurse"));
        let is_rehearsal = is_windows
            && command.words.iter().any(|word| {
                ["-whatif", "-whatif:$true", "-wi"].contains(&word.to_lowercase().as_str())
            });
        if is_rehearsal || (command.name == "rmdir" && !is_windows) {
            return Stream::Unknown;
        }
        let attached = command
            .words
            .iter()
            .filter(|word| is_windows && word.starts_with('-'))
            .filter_map(|word| Some(word.split_once(':')?.1))
            .filter(|value| !value.starts_with('$'));
        let mut paths = [self.operand_paths(command), self.paths(attached)].concat();
        if command
            .invocation
            .texts()
            .any(|word| word.len() > PATH_BYTES_MAX || word.contains('\n'))
        {
            paths.push(FilePath::unknown());
        }
        match &command.context.input {
            Stream::Paths(piped) if is_windows && paths.is_empty() => {
                paths.extend(piped.iter().cloned())
            }
            Stream::Terminal => {}
            _ => paths.extend((is_windows && paths.is_empty()).then(FilePath::unknown)),
        }
        for path in paths {
            if command.name == "shred" {
                self.write_file(path.clone(), Stream::Unknown);
            }
            self.remove(
                &path,
                if is_recursive {
                    Removal::Recursive
                } else {
                    Removal::File
                },
            );
        }
        Stream::Unknown
    }

    pub(super) fn copy(&mut self, command: &Command<'_>) -> Stream {
        let mut words: Vec<_> = command
            .invocation
            .values(&PATH_OPTIONS)
            .chain(command.invocation.texts())
            .collect();
        let directory = command
            .invocation
            .values(&["-t", "--target-directory"])
            .last();
        let Some(destination) = directory
            .or_else(|| command.invocation.values(&["-destination"]).last())
            .or_else(|| words.pop())
        else {
            return Stream::Unknown;
        };
        self.copy_remote(command);
        let target = self.workspace.resolve(destination);
        let is_directory = directory.is_some()
            || destination.ends_with(['/', '\\', '.'])
            || destination == "~"
            || words.len() > 1;
        for source in self.paths(words.into_iter()) {
            let content = if command.name == "ln" {
                Stream::ExistingFile
            } else {
                self.read_file(source.clone())
            };
            if command.spec.kind == Some(ProgramKind::Move) {
                self.record_change(&source);
                if self.workspace.is_vital(&source) {
                    self.effects
                        .add(Effect::Discard, self.file_uri(&source), false);
                }
            }
            let content = if matches!(content, Stream::Unknown) && command.name != "cp" {
                Stream::ExistingFile
            } else {
                content
            };

            let copy = if is_directory {
                target.clone().join([source.name()])
            } else {
                target.clone()
            };
            let name = copy.to_string();
            let is_spared = command.invocation.has(&["-n", "--no-clobber"])
                && !self.effects.changes.contains(&name);
            self.write_file(copy, content);
            if is_spared {
                self.effects.changes.remove(&name);
            }
        }
        if command
            .invocation
            .options
            .iter()
            .any(|option| option.name.starts_with("--del"))
            && !command.invocation.is_rehearsal()
            && !command.invocation.has(&["-n"])
        {
            self.remove(
                &if destination.contains(':') {
                    FilePath::unknown()
                } else {
                    target.join(["*"])
                },
                Removal::Recursive,
            );
        }
        Stream::Unknown
    }

    pub(super) fn write_operands(&mut self, command: &Command<'_>) -> Stream {
        let value = command.invocation.values(&["-value"]).next().or_else(|| {
            command
                .invocation
                .texts()
                .nth(1)
                .filter(|_| command.spec.single_dash)
        });
        let content = value.map_or_else(
            || command.context.input.clone(),
            |text| Stream::Text(text.into()),
        );
        for path in self
            .operand_paths(command)
            .into_iter()
            .take(if command.spec.single_dash {
                1
            } else {
                usize::MAX
            })
        {
            self.write_file(path, content.clone());
        }
        content
    }

    pub(super) fn find(&mut self, command: &Command<'_>) -> Stream {
        const EXECUTES: [&str; 8] = [
            "-exec",
            "-execdir",
            "-ok",
            "-okdir",
            "-x",
            "-X",
            "--exec",
            "--exec-batch",
        ];
        const NO_SELECTION: [&str; 9] = [
            "-type",
            "-depth",
            "-mindepth",
            "-maxdepth",
            "-xdev",
            "-print",
            "-print0",
            "-delete",
            "-not",
        ];

        // These options come before the starting directories.
        let leading_options = command
            .words
            .iter()
            .take_while(|word| ["-H", "-L", "-P", "-E"].contains(&word.as_str()))
            .count();
        let (_, words) = command.words.split_at(leading_options);
        let first_exec = words
            .iter()
            .position(|word| EXECUTES.contains(&word.as_str()));
        let (own, executed) = words.split_at(first_exec.unwrap_or(words.len()));

        // `fd` takes its pattern first and its directories after that.
        let is_fd = command.name != "find";
        let roots: Vec<_> = match is_fd {
            true => own
                .iter()
                .filter(|word| !word.starts_with('-'))
                .skip(1)
                .collect(),
            false => own
                .iter()
                .take_while(|word| !word.starts_with(['-', '!', '(']))
                .collect(),
        };

        let is_selective = is_fd
            || own
                .iter()
                .any(|word| word.starts_with('-') && !NO_SELECTION.contains(&word.as_str()));
        let name = own.windows(2).find_map(|pair| {
            if let [option, name] = pair {
                option.ends_with("name").then_some(name.as_str())
            } else {
                None
            }
        });
        let step = name
            .filter(|name| !name.contains('/'))
            .unwrap_or(if is_selective { SELECTED } else { "*" });

        let roots = self.paths(
            roots
                .iter()
                .map(|root| root.as_str())
                .chain(roots.is_empty().then_some(".")),
        );
        // What a search deletes in a whole home, or in the whole system, is as grave as those.
        let found = |root: FilePath| {
            if self.workspace.locate(&root) == Location::Outside && self.workspace.is_vital(&root) {
                root.join(["*"])
            } else {
                root.join([step])
            }
        };
        let shown: Vec<_> = roots
            .iter()
            .cloned()
            .map(|root| root.join([step]))
            .collect();
        let found: Vec<_> = roots.iter().cloned().map(found).collect();

        let clauses = || {
            executed
                .split(|word| EXECUTES.contains(&word.as_str()))
                .map(|clause| {
                    let end = clause.iter().position(|word| word == ";" || word == "+");
                    clause.split_at(end.unwrap_or(clause.len()))
                })
        };
        let deletes = |words: &[String]| {
            words
                .iter()
                .zip([&String::new()].into_iter().chain(words))
                .any(|(word, before)| word == "-delete" && !before.ends_with("name"))
        };
        if deletes(own) || clauses().any(|(_, after)| deletes(after)) {
            for path in &found {
                self.remove(path, Removal::Recursive);
            }
        }

        for (clause, _) in clauses() {
            let paths = if clause.iter().any(|word| word == "rm") {
                &found
            } else {
                &shown
            };
            self.run_with_paths(clause, "{}", paths);
        }
        Stream::Paths(shown.into())
    }

    pub(super) fn xargs(&mut self, command: &Command<'_>) -> Stream {
        let words = Self::wrapped(command);
        let own = crate::program::Invocation::parse(
            command.spec,
            command.words.split_at(command.words.len() - words.len()).0,
            self.dialect,
        );
        let paths = match &command.context.input {
            Stream::Paths(paths) => paths.to_vec(),
            Stream::Text(text) => self.paths(text.split_whitespace().take(WORDS_MAX + 1)),
            _ => vec![FilePath::unknown().join([SELECTED])],
        };
        let words = words
            .split(|word| word.starts_with(":::"))
            .next()
            .unwrap_or_default();
        let listed = self.paths(
            command
                .words
                .iter()
                .map(String::as_str)
                .skip_while(|word| *word != ":::")
                .skip(1),
        );
        self.run_with_paths(
            words,
            own.values(&["-I", "--replace"]).next().unwrap_or("{}"),
            if listed.is_empty() { &paths } else { &listed },
        );
        Stream::Unknown
    }

    /// Runs a command with paths in place of a marker, or else after its words.
    fn run_with_paths(&mut self, words: &[String], marker: &str, paths: &[FilePath]) {
        let has_marker = !marker.is_empty() && words.iter().any(|word| word.contains(marker));
        for path in paths.iter().filter(|_| !words.is_empty()) {
            let path = path.to_word().replace(['(', ')'], "_");
            let uses: usize = words
                .iter()
                .filter(|_| has_marker)
                .map(|word| word.len() + word.matches(marker).count() * path.len())
                .sum();
            if !self.count_words(words.len() + 1) || !self.spend(uses + words.len()) {
                return;
            }
            let mut words: Vec<_> = words
                .iter()
                .map(|word| {
                    if has_marker {
                        word.replace(marker, &path)
                    } else {
                        word.clone()
                    }
                })
                .collect();
            words.extend((!has_marker).then_some(path));
            match words.as_slice() {
                [line, ..] if line.contains(' ') => self.subshell(&words.join(" "), self.dialect),
                _ => drop(self.run(&words, &Context::default())),
            }
        }
    }
}

/// Recognises a substitution, and text that is inserted.
fn is_sed_script(word: &str) -> bool {
    let substitutes = |(before, rest): (&str, &str)| {
        let delimiter = rest
            .chars()
            .next()
            .filter(|delimiter| "/|#,@:!%;~".contains(*delimiter));
        !before.ends_with(char::is_alphabetic)
            && delimiter.is_some_and(|delimiter| rest.matches(delimiter).nth(2).is_some())
    };
    let mut commands = word
        .match_indices('s')
        .take(SED_COMMANDS_MAX)
        .map(|(position, _)| (word.split_at(position).0, word.split_at(position + 1).1));
    word.contains(['\\', '=', ' ']) || commands.any(substitutes)
}
