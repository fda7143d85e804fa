//! The self-test of `proofline doctor`. The ledger counts it for nothing, so it must not be a way
//! to run a call, or to try out which calls the rules would stop.

use proofline_connect::{SELF_TEST_FORBIDDEN, SELF_TEST_HARMLESS};
use proofline_proto::built_in::SELF_TEST;
use serde_json::json;

use super::dialect::HookInput;
use crate::protocol::response::{ApiError, AuthorizationResponse};

/// Which of its two commands a self-test sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SelfTest {
    Harmless,
    Forbidden,
}

impl SelfTest {
    /// Returns `None` for a real call, and refuses a self-test with any other call.
    pub(super) fn detect(call: &HookInput, shell_tool: &str) -> Result<Option<Self>, ApiError> {
        if !call.proofline_self_test {
            return Ok(None);
        }

        let is = |command: &str| {
            call.tool_name.as_deref() == Some(shell_tool)
                && call.tool_input == json!({ "command": command })
        };
        if is(SELF_TEST_HARMLESS) {
            Ok(Some(Self::Harmless))
        } else if is(SELF_TEST_FORBIDDEN) {
            Ok(Some(Self::Forbidden))
        } else {
            Err(ApiError::invalid(
                "proofline_self_test",
                "a self-test sends only its own two commands",
            ))
        }
    }

    /// Turns the ledger's denial of every self-test into the answer that `doctor` expects.
    pub(super) fn answer(self, mut answer: AuthorizationResponse) -> AuthorizationResponse {
        let rules_allow = answer.why.iter().any(|finding| finding.rule == SELF_TEST);
        match self {
            Self::Harmless => answer.go |= rules_allow,
            // Every release of `doctor` takes these first words for a failure.
            Self::Forbidden if rules_allow => {
                answer.explanation =
                    Some("no verdict stops this call, but a self-test permits nothing".to_owned());
            }
            Self::Forbidden => (),
        }
        answer
    }
}
