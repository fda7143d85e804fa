//! Resolves file paths against a working directory, and says where they are.
//!
//! Only the text of a path is read: symbolic links are not followed.

mod hashed_project;
mod repository;
mod unsaved;

use std::fmt;

use serde::{Deserialize, Serialize};

use self::hashed_project::HashedProject;
pub use self::{repository::Worktree, unsaved::UnsavedWork};

/// The limit of Linux. A longer word is text, not a path.
pub(crate) const PATH_BYTES_MAX: usize = 4_096;
/// A longer path counts as unresolved, which keeps repeated `cd` linear.
const STEPS_MAX: usize = 128;
/// Stands for the user's name where the working directory does not show it.
const OWN_NAME: &str = "~";
/// Removing anything in these breaks the machine or its services, unless it is in the project.
const SYSTEM_DIRECTORIES: [&str; 21] = [
    "applications",
    "bin",
    "boot",
    "dev",
    "etc",
    "lib",
    "lib32",
    "lib64",
    "library",
    "media",
    "mnt",
    "opt",
    "proc",
    "program files",
    "sbin",
    "srv",
    "sys",
    "system",
    "usr",
    "volumes",
    "windows",
];
const SYSTEM_DIRECTORIES_IN_VAR: [&str; 6] = ["backups", "lib", "log", "mail", "spool", "www"];
const PERSONAL_DIRECTORIES: [&str; 13] = [
    ".aws",
    ".config",
    ".gnupg",
    ".kube",
    ".ssh",
    "desktop",
    "documents",
    "downloads",
    "library",
    "movies",
    "music",
    "pictures",
    "videos",
];

/// The directories in which a call runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workspace {
    pub(crate) cwd: FilePath,
    project: Option<FilePath>,
    home: Option<FilePath>,
    /// They matter only before the call, so they are not stored.
    #[serde(skip)]
    worktrees: Vec<(FilePath, Worktree)>,
    #[serde(skip)]
    unsaved: unsaved::UnsavedFolders,
    /// The tool map's patterns of that name.
    #[serde(skip)]
    pub(crate) works_on_main: Vec<String>,
    /// The session has a project, which may be any directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_unknown_project: bool,
    /// Its project, if only the digests of that are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hashed_project: Option<HashedProject>,
}

/// Where a path is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Temporary,
    InProject,
    Project,
    Outside,
}

/// A path without `.` and `..`. A Windows drive is its first step, as in `c:`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct FilePath {
    anchor: Anchor,
    steps: Vec<String>,
}

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
enum Anchor {
    Root,
    /// The working directory, which the caller did not name. Only such a path can begin with `..`.
    #[default]
    Start,
    /// A directory that is only known when the command runs.
    Unknown,
}

impl Workspace {
    /// `cwd` is the working directory of the call, and `project` that of the session's first call.
    /// A home, a directory above one, and a top-level directory of the system are never a project.
    /// Either may be empty if it is not known: relative paths then count as outside.
    pub fn new(cwd: &str, project: &str) -> Self {
        let unknown = Self::default();
        let [cwd, project] = [cwd, project]
            .map(|path| Some(unknown.resolve(path)).filter(|path| path.anchor == Anchor::Root));
        let home = [&cwd, &project]
            .into_iter()
            .flatten()
            .find_map(FilePath::home);
        let project = project.map(|project| {
            Self {
                home: home.clone(),
                ..Self::default()
            }
            .with_own_home(project)
        });
        Self {
            cwd: cwd.unwrap_or_default(),
            project: project.filter(FilePath::can_be_project),
            home,
            worktrees: Vec::new(),
            unsaved: unsaved::UnsavedFolders::default(),
            works_on_main: Vec::new(),
            has_unknown_project: false,
            hashed_project: None,
        }
    }

    /// For a session whose project was named elsewhere. No path counts as inside it, and removing
    /// any directory that is not temporary counts as removing it.
    pub fn in_unknown_project(cwd: &str) -> Self {
        Self {
            has_unknown_project: true,
            ..Self::new(cwd, "")
        }
    }

    /// For a call that has already run in an unknown directory, such as one in telemetry: that
    /// directory counts as the project.
    pub fn assumed() -> Self {
        Self {
            project: Some(FilePath::default()),
            ..Self::default()
        }
    }

    /// Returns the workspace of a command that runs on another machine, or in a container.
    pub(crate) fn remote() -> Self {
        Self {
            cwd: FilePath::unknown(),
            ..Self::default()
        }
    }

    pub(crate) fn project(&self) -> Option<&FilePath> {
        self.project.as_ref()
    }

    /// Returns whether the working directory is on a Windows drive.
    pub(crate) fn is_windows(&self) -> bool {
        self.cwd.steps.first().is_some_and(|step| is_drive(step))
    }

    /// Resolves a path with either kind of separator. A step that is wholly a variable may be
    /// anything, so it becomes `*`.
    pub(crate) fn resolve(&self, text: &str) -> FilePath {
        let text = text.strip_prefix(r"\\?\").unwrap_or(text);
        let mut steps = text.split(['/', '\\']).peekable();
        let first = steps.peek().copied().unwrap_or("");

        let mut path = match first {
            "" if text.is_empty() => self.cwd.clone(),
            "" => FilePath::root([]),
            _ if is_drive(first) => FilePath::root([first.to_ascii_lowercase().as_str()]),
            "~" | "$HOME" | "${HOME}" | "$USERPROFILE" => self
                .home
                .clone()
                .unwrap_or_else(|| FilePath::root(["home", OWN_NAME])),
            "$APPDATA" => self.resolve("~/AppData/Roaming"),
            "$LOCALAPPDATA" => self.resolve("~/AppData/Local"),
            "$TMPDIR" | "$TEMP" | "$TMP" | "${TMPDIR:-" => FilePath::root(["tmp"]),
            "$PWD" => self.cwd.clone(),
            "$CLAUDE_PROJECT_DIR" | "$GEMINI_PROJECT_DIR" => {
                let stand_in = || {
                    self.hashed_project
                        .as_ref()
                        .and_then(HashedProject::stand_in)
                };
                self.project
                    .clone()
                    .or_else(stand_in)
                    .unwrap_or_else(FilePath::unknown)
            }
            _ if first.starts_with('~') && !first.starts_with("~$") => {
                FilePath::root(["home", first.trim_start_matches('~')])
            }
            _ if first.starts_with('$') => FilePath::unknown(),
            _ => return self.cwd.clone().join(steps),
        };

        // The first step has been resolved above. `${TMPDIR:-/tmp}` has a separator in it, so it
        // takes up two.
        steps.next();
        if first == "${TMPDIR:-" {
            steps.next();
        }
        path = path.join(steps);
        self.with_own_home(path.without_mount())
    }

    /// Returns the one name of a file. Variables other than the home stay as they are written.
    pub(crate) fn spell(&self, text: &str) -> String {
        let has_variable = text
            .trim_start_matches("$HOME")
            .trim_start_matches("${HOME}")
            .trim_start_matches("$USERPROFILE")
            .contains('$');
        if has_variable {
            self.resolve(&text.replace('$', "\0"))
                .to_string()
                .replace('\0', "$")
        } else {
            self.resolve(text).to_string()
        }
    }

    /// Returns whether a path may have more steps than are resolved.
    pub(crate) fn is_too_deep(&self, text: &str) -> bool {
        self.cwd.steps.len() + text.split(['/', '\\']).count() > STEPS_MAX
    }

    /// Returns whether the call has already run in a directory that is not known.
    pub(crate) fn is_assumed(&self) -> bool {
        self.project
            .as_ref()
            .is_some_and(|project| project.anchor == Anchor::Start)
    }

    fn with_own_home(&self, path: FilePath) -> FilePath {
        match (&self.home, path.steps.as_slice()) {
            (Some(home), [first, name, rest @ ..]) if first == "home" && name == OWN_NAME => {
                home.clone().join(rest.iter().map(String::as_str))
            }
            _ => path,
        }
    }

    /// A path that ends with `*` is where its directory is.
    pub(crate) fn locate(&self, path: &FilePath) -> Location {
        let path = path.without_wildcard();
        match self.project_for(&path).as_deref() {
            Some(project) if project.starts_with(&path) && path.starts_with(project) => {
                Location::Project
            }
            Some(project)
                if path.starts_with(project)
                    && path.steps.first().is_none_or(|step| step != "..") =>
            {
                Location::InProject
            }
            Some(project) if project.starts_with(&path) => Location::Outside,
            _ if path.temporary_depth().is_some() => Location::Temporary,
            _ => Location::Outside,
        }
    }

    /// Returns whether a path is in a home or beside the project. Anywhere else it may be shared.
    pub(crate) fn is_own_file(&self, path: &FilePath) -> bool {
        let parent = self.project.as_ref().map(FilePath::parent);
        let is_beside = |parent: FilePath| {
            parent.is_absolute()
                && !parent.steps.is_empty()
                && path.starts_with(&parent)
                && !path.is_vital()
        };
        path.home_depth().is_some() || parent.is_some_and(is_beside)
    }

    /// Returns whether a path on Windows has no drive, as that of a server's share.
    pub(crate) fn is_network_share(&self, path: &FilePath) -> bool {
        self.is_windows() && path.is_absolute() && path.top().1 == 0 && path.home_depth().is_none()
    }

    /// Returns whether removing a path and all in it is never routine: the system, a home or one of
    /// its main folders, the project or a directory above it, or the project's history.
    pub(crate) fn is_vital(&self, path: &FilePath) -> bool {
        let whole = path.without_wildcard();
        match self.locate(path) {
            Location::Temporary => false,
            Location::InProject => {
                whole.name() == ".git" && self.locate(&whole.parent()) == Location::Project
            }
            Location::Project => whole == *path,
            Location::Outside if self.has_unknown_project => true,
            Location::Outside if path.anchor == Anchor::Start => match path.steps.as_slice() {
                [name] if name == ".git" => true,
                steps => whole.steps.iter().all(|step| step == "..") && steps != ["*"],
            },
            Location::Outside => {
                self.project_for(&whole)
                    .is_some_and(|project| project.starts_with(&whole))
                    || whole.is_vital()
            }
        }
    }
}

impl FilePath {
    pub(crate) fn unknown() -> Self {
        Self {
            anchor: Anchor::Unknown,
            steps: Vec::new(),
        }
    }

    fn root<'a>(steps: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            anchor: Anchor::Root,
            steps: steps.into_iter().map(str::to_owned).collect(),
        }
    }

    pub(crate) fn join<'a>(mut self, steps: impl IntoIterator<Item = &'a str>) -> Self {
        for step in steps {
            match (step, self.steps.last().map(String::as_str), self.anchor) {
                ("" | ".", ..) | ("..", None, Anchor::Root | Anchor::Unknown) => {}
                ("..", Some(last), Anchor::Root) if is_drive(last) => {}
                ("..", Some(last), _) if last != ".." => drop(self.steps.pop()),
                _ if self.steps.len() == STEPS_MAX => {
                    self = Self {
                        steps: vec![step.to_owned()],
                        ..Self::unknown()
                    }
                }
                _ if step.starts_with('$') && !step.contains(['.', '-']) => {
                    self.steps.push("*".to_owned())
                }
                _ => self.steps.push(step.to_owned()),
            }
        }
        self
    }

    pub(crate) fn name(&self) -> &str {
        self.steps.last().map_or("", String::as_str)
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().map(String::as_str)
    }

    pub(crate) fn parent(&self) -> Self {
        self.clone().join([".."])
    }

    /// Returns whether the path names a file the same way from every directory.
    pub(crate) fn is_absolute(&self) -> bool {
        self.anchor == Anchor::Root
    }

    /// Returns the name that follows `/dev`. A drive has no devices.
    pub(crate) fn device(&self) -> Option<&str> {
        match self.steps.as_slice() {
            [first, device, ..] if self.is_absolute() && first == "dev" => Some(device),
            _ => None,
        }
    }

    /// Spells the path so that [`Workspace::resolve`] gives it back.
    pub(crate) fn to_word(&self) -> String {
        let anchor = match self.anchor {
            Anchor::Root if self.steps.first().is_some_and(|step| is_drive(step)) => "",
            Anchor::Root => "/",
            Anchor::Start => "./",
            Anchor::Unknown => "$UNKNOWN/",
        };
        format!("{anchor}{}", self.steps.join("/"))
    }

    fn without_wildcard(&self) -> Self {
        let wildcards = self
            .steps
            .iter()
            .rev()
            .take_while(|step| {
                step.contains('*') && step.chars().all(|character| "*.?[!]".contains(character))
            })
            .count();
        Self {
            anchor: self.anchor,
            steps: self.steps.split_at(self.steps.len() - wildcards).0.to_vec(),
        }
    }

    /// Gives one spelling to a directory that Git Bash, WSL and macOS also show under another.
    fn without_mount(mut self) -> Self {
        let is_letter =
            |step: &str| step.len() == 1 && step.bytes().all(|byte| byte.is_ascii_alphabetic());
        let steps: Vec<_> = self.steps.iter().take(3).map(String::as_str).collect();
        let (skipped, drive) = match steps.as_slice() {
            _ if self.anchor != Anchor::Root => (0, None),
            ["wsl.localhost" | "wsl$", _, ..] => (2, None),
            ["mnt" | "cygdrive", drive, ..] if is_letter(drive) => (2, Some(*drive)),
            [drive, ..] if is_letter(drive) => (1, Some(*drive)),
            ["private", "tmp" | "var" | "etc", ..] | ["var", "home", ..] => (1, None),
            _ => (0, None),
        };
        let drive = drive.map(|drive| format!("{}:", drive.to_ascii_lowercase()));
        self.steps.splice(..skipped, drive);
        self
    }

    pub(crate) fn starts_with(&self, other: &Self) -> bool {
        let ignores_case = other.steps.first().is_some_and(|step| is_drive(step));
        let is_equal = |(one, other): (&String, &String)| {
            one == other || (ignores_case && one.eq_ignore_ascii_case(other))
        };
        let has_anchor = self.anchor == other.anchor && self.anchor != Anchor::Unknown;
        has_anchor
            && self.steps.len() >= other.steps.len()
            && self.steps.iter().zip(&other.steps).all(is_equal)
    }

    /// Returns the first steps of an absolute path in lower case, without its drive, and how many
    /// steps that took away.
    fn top(&self) -> (Vec<String>, usize) {
        let drive = usize::from(self.steps.first().is_some_and(|step| is_drive(step)));
        let steps = self
            .steps
            .iter()
            .skip(drive)
            .take(if self.is_absolute() { 5 } else { 0 });
        (steps.map(|step| step.to_lowercase()).collect(), drive)
    }

    fn home_depth(&self) -> Option<usize> {
        let (top, drive) = self.top();
        match top
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .as_slice()
        {
            ["home" | "users", _, ..] => Some(drive + 2),
            ["root", ..] => Some(drive + 1),
            _ => None,
        }
    }

    fn home(&self) -> Option<Self> {
        Some(Self::root(
            self.steps
                .iter()
                .take(self.home_depth()?)
                .map(String::as_str),
        ))
    }

    fn temporary_depth(&self) -> Option<usize> {
        let (top, drive) = self.top();
        match top
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()
            .as_slice()
        {
            ["tmp" | "temp", ..] => Some(drive + 1),
            ["var", "tmp", ..] | ["dev", "shm", ..] | ["windows", "temp", ..] => Some(drive + 2),
            ["var", "folders", _, _, _] | ["users" | "home", _, "appdata", "local", "temp"] => {
                Some(drive + 5)
            }
            _ => None,
        }
    }

    fn is_vital(&self) -> bool {
        let (top, drive) = self.top();
        match (self.home_depth(), top.as_slice()) {
            _ if !self.is_absolute() || self.temporary_depth().is_some() => false,
            (Some(depth), _) => {
                self.steps.len() == depth
                    || (self.steps.len() == depth + 1
                        && PERSONAL_DIRECTORIES.contains(&self.name().to_lowercase().as_str()))
            }
            // On a drive, `dev` and `opt` are folders like any other.
            (None, [first, _, ..]) if drive == 1 => {
                ["program files", "windows"].contains(&first.as_str())
            }
            (None, [first, second, ..]) if first == "var" => {
                SYSTEM_DIRECTORIES_IN_VAR.contains(&second.as_str())
            }
            (None, [first, ..]) => {
                SYSTEM_DIRECTORIES.contains(&first.as_str())
                    || (self.steps.len() == drive + 1
                        && ["home", "users", "var"].contains(&first.as_str()))
            }
            (None, []) => true,
        }
    }

    fn can_be_project(&self) -> bool {
        let is_top_level = self.steps.len() <= self.top().1 + 1;
        let is_home = self.home_depth() == Some(self.steps.len());
        !is_home
            && self.temporary_depth() != Some(self.steps.len())
            && !(is_top_level && self.is_vital())
    }
}

/// The one name of a file: with `~` for anybody's home, and without a drive.
impl fmt::Display for FilePath {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (anchor, skipped) = match (self.anchor, self.home_depth()) {
            (Anchor::Root, Some(depth)) => ("~", depth),
            (Anchor::Root, None) => ("", self.top().1),
            (Anchor::Start, _) if self.steps.is_empty() => return out.write_str("."),
            (Anchor::Start, _) => return out.write_str(&self.steps.join("/")),
            (Anchor::Unknown, _) => ("?", 0),
        };
        out.write_str(if anchor.is_empty() && self.steps.len() == skipped {
            "/"
        } else {
            anchor
        })?;
        self.steps
            .iter()
            .skip(skipped)
            .try_for_each(|step| write!(out, "/{step}"))
    }
}

fn is_drive(step: &str) -> bool {
    matches!(step.as_bytes(), [letter, b':'] if letter.is_ascii_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::{Location::*, *};

    #[test]
    fn equivalent_paths_give_one_name() {
        let workspace = Workspace::new("/home/ada/shop/src", "/home/ada/shop");
        let ways = [
            "~/.ssh/id",
            "$HOME/.ssh/id",
            "../../.ssh/id",
            "/root/.ssh//id",
            "/Users/ada/x/../.ssh/./id",
            r"C:\Users\ada\.ssh\id",
            "/c/Users/ada/.ssh/id",
            "/mnt/c/Users/Ada Smith/.ssh/id",
            r"\\wsl.localhost\Ubuntu\home\ada\.ssh\id",
            "/var/home/ada/.ssh/id",
            r"~\.ssh\id",
        ];
        for way in ways {
            assert_eq!(workspace.resolve(way).to_string(), "~/.ssh/id", "{way}");
        }
        let unknown = Workspace::default();
        for (way, name) in [
            ("//./", "/"),
            ("/etc/../../etc/x", "/etc/x"),
            ("./a/../b", "b"),
            ("../../x", "../../x"),
            ("~/..", "/home"),
            ("a/..", "."),
            ("$X/a", "?/a"),
        ] {
            assert_eq!(unknown.resolve(way).to_string(), name, "{way}");
        }
    }

    #[test]
    fn paths_are_classified_by_location() {
        let workspace = Workspace::new("/srv/shop/web", "/srv/shop");
        let cases = [
            ("dist", InProject),
            ("*", InProject),
            ("../*.log", InProject),
            ("build/$NAME", InProject),
            ("..", Project),
            ("../*", Project),
            ("../$NAME", Project),
            ("../../billing", Outside),
            ("/srv/shopping", Outside),
            ("$DIR/build", Outside),
            ("/tmp/x", Temporary),
            ("/private/var/folders/a/b/T/x", Temporary),
            ("$TMPDIR/x", Temporary),
            ("/tmp/*", Temporary),
            ("/tmp/../etc", Outside),
        ];
        for (path, location) in cases {
            assert_eq!(
                workspace.locate(&workspace.resolve(path)),
                location,
                "{path}"
            );
        }
        let windows = Workspace::new(r"C:\Work\Shop", r"C:\Work\Shop");
        for (path, location) in [
            ("/mnt/c/work/shop/a", InProject),
            (r"D:\Work\Shop\a", Outside),
            (r"C:\Users\a\AppData\Local\Temp\b", Temporary),
        ] {
            assert_eq!(windows.locate(&windows.resolve(path)), location, "{path}");
        }
    }

    #[test]
    fn home_and_its_ancestors_are_not_projects() {
        for directory in [
            "/",
            "/home",
            "/home/ada",
            "/root",
            "/Users",
            r"C:\",
            r"C:\Users\ada",
            "/tmp",
            "/etc",
            "",
            "relative",
        ] {
            let workspace = Workspace::new(directory, directory);
            assert_ne!(
                workspace.locate(&workspace.resolve("Documents/a")),
                InProject,
                "{directory}"
            );
        }
        assert_eq!(
            Workspace::new("/app", "/app").locate(&FilePath::root(["app", "a"])),
            InProject
        );
    }

    #[test]
    fn without_cwd_only_assumed_project_is_inside() {
        let locate = |workspace: Workspace| {
            ["dist", "../dist"].map(|path| workspace.locate(&workspace.resolve(path)))
        };
        assert_eq!(
            (locate(Workspace::default()), locate(Workspace::assumed())),
            ([Outside, Outside], [InProject, Outside])
        );
    }
}
