//! Settings can look right while the agent ignores them. Its telemetry or its transcripts then show
//! calls for which no hook ran.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader},
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use super::Check;
use crate::{
    agent::{Agent, Locations},
    status::HookStatus,
};

const NAME: &str = "Activity";
/// The relay remembers the last hook for this long.
const HOOK_KEPT: Duration = Duration::from_hours(24);
/// The end of the year 9999.
const TIME_MAX_S: u64 = 253_402_300_799;

pub(super) fn check(locations: &Locations, status: &HookStatus) -> Option<Check> {
    // The relay's times are input, and a larger one would overflow.
    let time = |unix_s: u64| UNIX_EPOCH + Duration::from_secs(unix_s.min(TIME_MAX_S));

    // Calls without a hook fail the check only if they are newer than both the settings and the
    // last hook.
    let changed = fs::metadata(&locations.settings)
        .and_then(|file| file.modified())
        .ok();
    // The relay's times are rounded down.
    let hooked = status
        .last_hook
        .as_ref()
        .map(|hook| time(hook.at_unix_s.saturating_add(1)));
    let since = [changed, hooked, SystemTime::now().checked_sub(HOOK_KEPT)]
        .into_iter()
        .flatten()
        .max()?;

    let unguarded = |session: &str, advice: &str| {
        Check::failed(
            NAME,
            format!("Session {session} made tool calls and ran no hook. {advice}"),
        )
    };
    if let Some(call) = status
        .last_unguarded_call
        .as_ref()
        .filter(|call| time(call.at_unix_s) > since)
    {
        return Some(unguarded(
            &call.session,
            "Restart the agent, without options that switch hooks off",
        ));
    }

    if locations.agent == Agent::ClaudeCode {
        let transcripts = locations.settings.with_file_name("projects");
        match transcript_with_calls(&transcripts, since) {
            Ok(None) => {}
            Ok(Some(file)) => {
                let advice = "Claude Code ignores a whole settings file that has one invalid \
                              value: run `claude doctor`";
                return Some(unguarded(
                    &file.file_stem().unwrap_or_default().to_string_lossy(),
                    advice,
                ));
            }
            Err(error) => {
                return Some(Check::warning(
                    NAME,
                    format!(
                        "Cannot read the transcripts in {}: {error}",
                        transcripts.display()
                    ),
                ));
            }
        }
    }

    match (&status.last_unguarded_call, &status.last_hook) {
        (Some(call), _) => Some(Check::warning(
            NAME,
            format!(
                "The earlier session {} made tool calls and ran no hook",
                call.session
            ),
        )),
        (None, Some(hook)) => Some(Check::passed(
            NAME,
            format!("The agent last ran a hook in session {}", hook.session),
        )),
        (None, None) => None,
    }
}

/// Finds a transcript of Claude Code that began after a time, and has a tool call.
fn transcript_with_calls(directory: &Path, since: SystemTime) -> io::Result<Option<PathBuf>> {
    if !directory.exists() {
        return Ok(None);
    }

    for project in fs::read_dir(directory)? {
        let project = project?.path();
        if !project.is_dir() {
            continue;
        }

        for entry in fs::read_dir(&project)? {
            let file = entry?.path();
            let is_new = file
                .extension()
                .is_some_and(|extension| extension == "jsonl")
                && fs::metadata(&file)?
                    .created()
                    .is_ok_and(|time| time > since);
            if !is_new {
                continue;
            }

            for line in BufReader::new(File::open(&file)?).lines() {
                if line?.contains(r#""type":"tool_use""#) {
                    return Ok(Some(file));
                }
            }
        }
    }
    Ok(None)
}
