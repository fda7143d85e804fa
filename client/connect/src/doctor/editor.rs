//! Checks the hook in Cursor's own files.

use anyhow::Result;

use super::{Check, HOOKS, faults};
use crate::{
    agent::Agent,
    cursor,
    document::{Document, Format},
    file_change::read,
    hook::Hook,
    install::groups,
};

/// Returns the hook before a call and its check, or `None` if there is no such hook.
pub(super) fn check_cursor() -> Result<Option<(Hook, Check)>> {
    for file in cursor::files()? {
        let text = read(&file)?;
        let settings = Document::from_file(Format::Json, &file, text.as_deref())?.value()?;
        let found = groups(&settings, cursor::BEFORE_CALL)
            .iter()
            .find_map(|handler| Some((Hook::from_handler(Agent::ClaudeCode, handler)?, handler)));
        let Some((hook, handler)) = found else {
            continue;
        };

        let file = file.display();
        let check = match faults::cursor_fault(handler) {
            Some(fault) => Check::failed(
                HOOKS,
                format!(
                    "The hook in {file} {fault}. {}",
                    faults::reprint(cursor::NAME)
                ),
            ),
            None => Check::passed(HOOKS, format!("Installed in {file}")),
        };
        return Ok(Some((hook, check)));
    }
    Ok(None)
}
