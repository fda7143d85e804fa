//! Says which sessions a containment does not stop although its target has led to them, and how to
//! stop them.

use std::time::Duration;

use anyhow::Context as _;
use proofline_proto::v1::TargetKind;
use proofline_text::shell::quote_printable as quote;
use proofline_views::{
    Connection,
    containment::{Containment, continuing_sessions},
    error::could_not_check,
};

use crate::exit::Exit;

const SESSIONS_SHOWN: usize = 20;

/// The sessions that continue.
pub(super) struct Continuing {
    pub(super) text: String,
    /// `None` if they are not known, or the question does not apply.
    pub(super) sessions: Option<Vec<String>>,
    pub(super) exit: Exit,
}

pub(super) async fn find(
    containment: &Containment,
    timeout: Duration,
    connection: &Connection,
) -> Continuing {
    let target = containment.subject().filter(|it| {
        containment.is_in_force() && !matches!(it.kind(), TargetKind::Tenant | TargetKind::Server)
    });
    let Some(target) = target else {
        return Continuing {
            text: String::new(),
            sessions: None,
            exit: Exit::Done,
        };
    };
    let tenant = quote(&target.tenant_id);

    let lookup = continuing_sessions(target, containment.cause_index, connection);
    let found = tokio::time::timeout(timeout, lookup).await;
    let sessions = match found.context("the search took too long").flatten() {
        Ok(sessions) => sessions,
        Err(error) => {
            let text = format!(
                "warning: {}. `proofline contain effect {} --tenant {tenant}` tries again\n",
                could_not_check("whether work that it handed on continues", &error),
                containment.containment_id
            );
            return Continuing {
                text,
                sessions: None,
                exit: Exit::Undecided,
            };
        }
    };

    let (text, exit) = match (sessions.is_empty(), target.kind()) {
        (true, TargetKind::Credential) => (
            "no session that is known to have used it continues\n".to_owned(),
            Exit::Done,
        ),
        (true, _) => (String::new(), Exit::Done),
        (false, _) => (not_stopped(&sessions, &tenant), Exit::Undecided),
    };
    Continuing {
        text,
        sessions: Some(sessions),
        exit,
    }
}

fn not_stopped(sessions: &[String], tenant: &str) -> String {
    let mut text = format!(
        "NOT STOPPED: {} of the sessions that used it, or got work from it, continue. They may serve \
         others too. To stop them:\n",
        sessions.len()
    );
    text.extend(sessions.iter().take(SESSIONS_SHOWN).map(|session| {
        format!(
            "  proofline contain revoke --tenant {tenant} --reason REASON -- {}\n",
            quote(session)
        )
    }));
    if sessions.len() > SESSIONS_SHOWN {
        text.push_str("  --output json lists the others\n");
    }
    text
}
