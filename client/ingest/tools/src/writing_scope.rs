//! Which shell calls get an audience's writing scopes.
//!
//! Every process of a call can use its token. So a call gets them only if a second person approves it,
//! or if one of the audience's programs needs them and the line can run no code that nobody has read.

use std::sync::Arc;

use proofline_proto::{
    feature::Feature,
    outline::{WRITES_IF_APPROVED_TAG, WRITES_TAG},
    v1::{ActionIntent, CallEffect},
};

use crate::program::{CommandPattern, Invocation, program_name};

/// These start no program, apart from one in their own words, which is read like any other.
const INERT_PROGRAMS: [&str; 31] = [
    "[", "base64", "cat", "cd", "cp", "cut", "date", "diff", "echo", "env", "false", "grep",
    "head", "jq", "ls", "mkdir", "mv", "printf", "pwd", "rm", "set", "sleep", "tail", "tee",
    "test", "time", "timeout", "tr", "true", "wc", "xargs",
];
const SHELLS: [&str; 3] = ["bash", "sh", "zsh"];
/// Their values name a program, or a file that may.
const CODE_OPTIONS: [&str; 4] = [
    "--enable-alpha-plugins",
    "--enable-exec",
    "--kubeconfig",
    "--post-renderer",
];
const SYSTEM_DIRECTORIES: [&str; 3] = ["/bin/", "/usr/bin/", "/usr/local/bin/"];

/// The programs of an audience, and those of their commands that need the writing scopes although they
/// change nothing.
#[derive(Debug)]
pub(crate) struct Writers {
    programs: Vec<String>,
    commands: Vec<(String, CommandPattern)>,
}

/// What the commands of a line so far mean for one audience.
#[derive(Clone, Debug)]
pub(crate) struct WritingNeed {
    audience: String,
    writers: Arc<Writers>,
    is_needed: bool,
    pub(crate) runs_unread_code: bool,
}

impl Writers {
    pub(crate) fn new(programs: &[String], commands: &[String]) -> Result<Self, String> {
        if let Some(name) = programs.iter().find(|it| program_name(it) != **it) {
            return Err(format!("write {name:?} without directory or suffix"));
        }

        let command = |text: &String| match text.split_once(' ') {
            Some((program, rest)) if programs.iter().any(|it| it == program) => {
                let pattern = CommandPattern::try_from(rest.to_owned());
                Ok((program.to_owned(), pattern.map_err(|it| it.to_string())?))
            }
            _ => Err(format!(
                "write the command {text:?} as one of the `programs` with its subcommand"
            )),
        };
        Ok(Self {
            programs: programs.to_vec(),
            commands: commands.iter().map(command).collect::<Result<_, _>>()?,
        })
    }
}

impl WritingNeed {
    pub(crate) fn new(audience: &str, writers: Arc<Writers>) -> Self {
        Self {
            audience: audience.to_owned(),
            writers,
            is_needed: false,
            runs_unread_code: false,
        }
    }

    /// Takes a command of the line: its program as written, and the effect of its step.
    pub(crate) fn add(&mut self, program: &str, invocation: &Invocation<'_>, effect: CallEffect) {
        use CallEffect::{
            Change, Destroy, Discard, Open, Publish, Read, Rewrite, Routine, Sensitive,
        };

        let name = program_name(program);
        let is_installed = !program.contains(['/', '\\'])
            || SYSTEM_DIRECTORIES
                .iter()
                .any(|it| program.strip_prefix(it) == Some(&name));

        let is_read = if self.writers.programs.contains(&name) {
            let mut named = self.writers.commands.iter();
            let is_needed = named.any(|(own, pattern)| *own == name && pattern.matches(invocation))
                || matches!(
                    effect,
                    Routine | Change | Publish | Sensitive | Discard | Rewrite | Open | Destroy
                );
            self.is_needed |= is_needed;

            // Any other subcommand may be a plugin.
            (is_needed || effect == Read) && !invocation.has(&CODE_OPTIONS)
        } else {
            INERT_PROGRAMS.contains(&name.as_str())
                || (SHELLS.contains(&name.as_str()) && invocation.has(&["-c"]))
        };
        self.runs_unread_code |= !(is_installed && is_read);
    }
}

/// Tags a shell call with those of its agent's `audiences` that it can write to. Below apply version 7 an
/// approver's program may not show the tags, so an approval counts only for an audience whose program is
/// in the call.
pub(crate) fn tag(
    intent: &mut ActionIntent,
    needs: &[WritingNeed],
    audiences: &[String],
    apply_version: u32,
) {
    let is_read = intent.outline.as_ref().is_some_and(|outline| {
        let mut steps = outline.steps.iter();
        !outline.cut
            && !outline.unparsed
            && steps.all(|it| it.effect() != CallEffect::NotUnderstood)
    });

    let tags = needs
        .iter()
        .filter(|it| audiences.contains(&it.audience))
        .filter_map(|need| {
            if need.is_needed && is_read && !need.runs_unread_code {
                Some(format!("{WRITES_TAG}{}", need.audience))
            } else {
                (need.is_needed || Feature::RunningCalls.is_in(apply_version))
                    .then(|| format!("{WRITES_IF_APPROVED_TAG}{}", need.audience))
            }
        });
    if let Some(shell) = intent.resources.first_mut() {
        shell.tags.extend(tags);
    }
}
