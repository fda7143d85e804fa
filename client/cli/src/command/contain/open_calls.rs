//! Says which calls may still run, and which tokens still work, although a containment covers them.

use proofline_proto::{feature::Feature, v1};
use proofline_views::{self as views, action::OpenCalls};

use super::{Connection, could_not_check, describe, table};

const CALLS_SHOWN: usize = 20;

/// Returns the text, and the calls if they are known.
pub(super) async fn describe(
    containment_id: u64,
    tenant: &str,
    connection: &Connection,
) -> (String, Option<OpenCalls>) {
    let (open, version) = tokio::join!(
        views::action::open_calls(containment_id, tenant, connection),
        connection.apply_version()
    );
    let open = match open {
        Ok(open) => open,
        Err(error) => {
            return (
                format!(
                    "warning: {}\n",
                    could_not_check("which calls are still open", &error)
                ),
                None,
            );
        }
    };

    let mut text = String::new();
    if !open.calls.is_empty() {
        text += "STILL OPEN: these calls had their verdict before, and may run\n";
        text += &table(
            ["ENTRY", "SINCE", "SESSION", "TOOL", "STATE"],
            open.calls
                .iter()
                .rev()
                .take(CALLS_SHOWN)
                .map(|call| row(&call.0)),
        );
    }
    if open.calls.len() > CALLS_SHOWN {
        text += &format!("--output json lists all {}\n", open.calls.len());
    }
    if !open.complete {
        text += "warning: older calls may be open too\n";
    }
    if version.is_ok_and(|version| !Feature::SharedCalls.is_in(version)) {
        text += "note: calls that await a confirmation are listed from apply version 5 on\n";
    }
    text += &tokens(&open, tenant, connection).await;
    (text, Some(open))
}

async fn tokens(open: &OpenCalls, tenant: &str, connection: &Connection) -> String {
    let mut text = String::new();
    if !open.tokens.is_empty() {
        let row = |token: &v1::LiveToken| {
            [
                token.token_id.clone(),
                token.session_id.clone(),
                token.audience.clone(),
                token.scopes.join(" "),
                describe::time(token.expires_unix_ns),
            ]
        };
        text += "STILL VALID: a target that does not ask the ledger accepts these tokens\n";
        text += &table(
            ["TOKEN", "SESSION", "AUDIENCE", "SCOPES", "UNTIL"],
            open.tokens.iter().take(CALLS_SHOWN).map(|it| row(&it.0)),
        );
    }
    if open.tokens.len() > CALLS_SHOWN {
        text += &format!("--output json lists all {}\n", open.tokens.len());
    }

    match open.tokens_complete {
        Some(true) => (),
        Some(false) => text += "warning: older tokens may be valid too\n",
        None if !issues_tokens(tenant, connection).await => (),
        None => {
            text += "warning: its access tokens stay valid for up to 15 minutes. Listing them needs \
                     apply version 7\n";
        }
    }
    text
}

async fn issues_tokens(tenant: &str, connection: &Connection) -> bool {
    let keys = connection.client.token_keys(tenant, "").await;
    !keys.is_ok_and(|it| it.is_empty())
}

fn row(call: &v1::UnresolvedIntent) -> [String; 5] {
    let state = if call.awaits_confirmation {
        "awaits a confirmation"
    } else {
        "allowed"
    };
    [
        call.index.to_string(),
        describe::minute(call.committed_unix_ns),
        call.session_id.clone(),
        call.tool.clone(),
        state.to_owned(),
    ]
}
