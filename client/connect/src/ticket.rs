//! The tickets of running shell calls, and how a process finds its own.
//!
//! The rule: a process gets a call's ticket only if it runs below that call's agent, and shows which
//! call it is of. Codex names the call in a variable. The other agents leave its command in the
//! arguments of their shell. Only the relay knows whether a call is still open, so a ticket stays here
//! until it is old.
//!
//! For example, `(sleep 9; kubectl get pods) &` outlives its shell, loses its ancestors, and finds no
//! ticket.

use std::{
    env, fs,
    path::{self, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use proofline_util::clock;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{agent::home, file_change::FileChange, processes, remote::RemoteArguments};

/// Longer than a usual `outcome_within_s`.
const KEPT_FOR: Duration = Duration::from_hours(24);
/// What Claude Code and Gemini CLI put before and after a command, without blanks and quotes.
const WRAPPERS: [(&str, &str); 2] = [("&&eval", "&&pwd"), ("EXIT", ")__code")];

#[derive(Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub(crate) secret: String,
    pub(crate) relay: String,
    pub(crate) use_proxy: bool,
    session: String,
    call_id: Option<String>,
    command_digest: String,
    agent_process: u32,
    namespace: Option<String>,
    #[serde(skip)]
    path: PathBuf,
}

#[derive(Deserialize)]
struct ShellCall {
    session_id: String,
    tool_use_id: Option<String>,
    tool_input: ShellInput,
}

#[derive(Deserialize)]
struct ShellInput {
    command: String,
}

impl Ticket {
    /// Stores the ticket that the relay has sent for the call in a hook's `input`.
    pub(crate) fn store(secret: &[u8], input: &[u8], relay: &RemoteArguments) -> Result<()> {
        let input = input.strip_prefix("\u{feff}".as_bytes()).unwrap_or(input);
        let call: ShellCall = serde_json::from_slice(input).context("it has no command")?;

        // The shells that run the hook are between it and its agent.
        let agent = processes::ancestors().find(|it| !is_hook(&it.line));
        let ticket = Self {
            secret: String::from_utf8(secret.to_vec())?,
            relay: relay.relay.clone(),
            use_proxy: relay.use_proxy,
            session: call.session_id,
            call_id: call.tool_use_id,
            command_digest: digest(&bare(&call.tool_input.command)),
            agent_process: agent.context("its agent's process is unknown")?.id,
            namespace: processes::namespace(),
            path: PathBuf::new(),
        };

        remove_old()?;
        let name = format!("{:020}-{}.ticket", clock::now_unix_ns(), std::process::id());
        FileChange::new(
            directory()?.join(name),
            Some(serde_json::to_string(&ticket)?),
        )?
        .apply()
    }

    /// Returns the tickets that may be of this process's call, the likeliest first. Calls with equal
    /// commands cannot be told apart.
    pub(crate) fn own() -> Result<Vec<Self>> {
        let ancestors: Vec<_> = processes::ancestors().collect();
        let namespace = processes::namespace();
        let session = env::var("CLAUDE_CODE_SESSION_ID").ok();
        let call_id = env::var("CODEX_TOOL_CALL_ID").ok();
        let is_named = |it: &Self| call_id.is_some() && it.call_id == call_id;

        // A sandbox hides the agent's process, so there its variables must do.
        let is_below_agent = |it: &Self| {
            if it.namespace == namespace {
                ancestors.iter().any(|above| above.id == it.agent_process)
            } else {
                is_named(it) || session.as_ref() == Some(&it.session)
            }
        };
        let mut tickets: Vec<_> = files()?.into_iter().rev().filter_map(Self::read).collect();
        tickets.retain(is_below_agent);

        let has_ticket = |digest: &String| tickets.iter().any(|it| it.command_digest == *digest);
        let mut commands = ancestors.iter().flat_map(|it| wrapped_commands(&it.line));
        match commands
            .find(has_ticket)
            .filter(|_| !tickets.iter().any(is_named))
        {
            Some(command) => tickets.retain(|it| it.command_digest == command),
            None => tickets.retain(is_named),
        }
        Ok(tickets)
    }

    /// Removes the ticket of a call that has ended. In a sandbox that may fail, which does no harm.
    pub(crate) fn remove(&self) {
        drop(fs::remove_file(&self.path));
    }

    /// Another process may just have removed the file.
    fn read(path: PathBuf) -> Option<Self> {
        let ticket = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
        Some(Self { path, ..ticket })
    }
}

/// It is apart from the sign-in, so that a sandbox can hide that.
fn directory() -> Result<PathBuf> {
    Ok(path::absolute(
        home()?.join(".local/state/proofline/tickets"),
    )?)
}

/// Returns the files of all tickets, the oldest first.
fn files() -> Result<Vec<PathBuf>> {
    let directory = directory()?;
    if !directory.try_exists()? {
        return Ok(Vec::new());
    }

    let listed = fs::read_dir(&directory).with_context(|| directory.display().to_string())?;
    let mut paths = listed
        .map(|it| Ok(it?.path()))
        .collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn remove_old() -> Result<()> {
    let age = |path: &PathBuf| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    let is_old = |path: &PathBuf| age(path).is_some_and(|age| age > KEPT_FOR);

    // Another hook may remove them first.
    let old = files()?.into_iter().take_while(is_old);
    old.for_each(|path| drop(fs::remove_file(path)));
    Ok(())
}

fn is_hook(line: &str) -> bool {
    line.contains(" hook ")
        && (line.contains("proofline-guard") || line.contains("proofline-relay"))
}

/// Returns the digests of what may be a call's command in the arguments of a process.
fn wrapped_commands(line: &str) -> Vec<String> {
    let line = bare(line);
    let inside = |(before, after): (&str, &str)| {
        let (_, rest) = line.split_once(before)?;
        Some(digest(rest.rsplit_once(after)?.0))
    };
    WRAPPERS.into_iter().filter_map(inside).collect()
}

/// Removes what agents change when they pass a command to a shell.
fn bare(command: &str) -> String {
    let is_syntax = |it: char| it.is_whitespace() || matches!(it, '\'' | '"' | '\\');
    command.replace(is_syntax, "").replace("</dev/null", "")
}

fn digest(command: &str) -> String {
    hex::encode(Sha256::digest(command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_found_whole_in_its_agents_wrapper() {
        let command = "kubectl get pods | sed \"s/^/it's /\" && pwd";
        let wrapped = [
            r#"bash -c source a.sh && eval 'kubectl get pods | sed "s/^/it'"'"'s /" && pwd' < /dev/null && pwd -P >| /tmp/a"#.to_owned(),
            format!("bash -c (\ntrap 'jobs -p' EXIT\n{command}\n)\n__code=$?; exit $__code"),
        ];

        for line in wrapped {
            let found = wrapped_commands(&line);
            assert_eq!(found, [digest(&bare(command))], "{line}");
        }
        assert_eq!(wrapped_commands(&format!("bash -c {command}")), [""; 0]);
    }
}
