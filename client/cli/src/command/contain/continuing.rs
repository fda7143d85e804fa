//! Says which sessions a credential's containment does not stop, and how to stop them.

use std::time::Duration;

use proofline_proto::{shell::quote_printable as quote, v1};
use proofline_views::{
    Connection,
    containment::{Containment, continuing_sessions},
};

/// The containment is in force, and its report must not wait long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const SESSIONS_SHOWN: usize = 20;

/// Returns the text, and the sessions if they are known. There are none for other containments.
pub(super) async fn of(
    containment: &Containment,
    connection: &Connection,
) -> (String, Option<Vec<String>>) {
    let credential = containment
        .subject()
        .filter(|target| target.kind() == v1::TargetKind::Credential && containment.is_in_force());
    let Some(credential) = credential else {
        return (String::new(), None);
    };
    let id = quote(&credential.id);
    let tenant = quote(&credential.tenant_id);

    let found = tokio::time::timeout(
        LOOKUP_TIMEOUT,
        continuing_sessions(credential, containment.cause_index + 1, connection),
    )
    .await;
    let Ok(Ok(sessions)) = found else {
        let text = format!(
            "its sessions could not be checked: those that reported using it before apply version \
             3 CONTINUE. `proofline lineage --credential {id} --tenant {tenant}` finds them, and \
             `proofline contain revoke` stops them\n"
        );
        return (text, None);
    };
    if sessions.is_empty() {
        return (
            "no session that is known to have used it continues\n".to_owned(),
            Some(sessions),
        );
    }

    let mut text = format!(
        "NOT STOPPED: {} of the sessions that reported using it continue. To stop them:\n",
        sessions.len()
    );
    let command = |session: &String| {
        format!(
            "  proofline contain revoke --tenant {tenant} --reason REASON -- {}\n",
            quote(session)
        )
    };
    text.extend(sessions.iter().take(SESSIONS_SHOWN).map(command));
    if sessions.len() > SESSIONS_SHOWN {
        text.push_str("  --output json lists the others\n");
    }
    (text, Some(sessions))
}
