//! `proofline review access --sign-off`

use anyhow::Result;
use clap::{Args, ValueEnum};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{Connection, clock::now_ns, lineage::Window};

use crate::{
    arguments::SigningArguments, command::signing::submit, exit::UsageError, output::CommandOutput,
};

#[derive(Debug, Args)]
pub(crate) struct SignOffArguments {
    /// Sign the review of the period with this decision, instead of showing it
    #[arg(long, value_enum, value_name = "DECISION", requires = "reason")]
    sign_off: Option<DecisionName>,
    /// Reason for the decision, recorded in the log
    #[arg(long, value_name = "TEXT", requires = "sign_off")]
    reason: Option<String>,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DecisionName {
    /// The access is appropriate
    Keep,
    /// Some of it is to be removed
    Reduce,
    /// All of it is to be removed
    Revoke,
}

impl SignOffArguments {
    /// Returns `None` if no sign-off was asked for.
    pub(super) async fn submit(
        &self,
        tenant: &str,
        agent: &str,
        window: &Window,
        connection: &Connection,
    ) -> Result<Option<CommandOutput>> {
        let Some((decision, reason)) = self.sign_off.zip(self.reason.as_ref()) else {
            return Ok(None);
        };
        let period = window.tenant_query(tenant);
        if period.from_unix_ns == 0 || period.to_index != 0 {
            return Err(UsageError(
                "a sign-off is for a period: give --period, or times in --from and --to",
            )
            .into());
        }
        let decision = match decision {
            DecisionName::Keep => v1::ReviewDecision::Keep,
            DecisionName::Reduce => v1::ReviewDecision::Reduce,
            DecisionName::Revoke => v1::ReviewDecision::Revoke,
        };
        let review = v1::SignOffReview {
            tenant_id: period.tenant_id,
            agent_id: agent.to_owned(),
            from_unix_ns: period.from_unix_ns,
            to_unix_ns: if period.to_unix_ns == 0 {
                now_ns()
            } else {
                period.to_unix_ns
            },
            decision: decision.into(),
            reason: reason.to_owned(),
        };
        Ok(Some(
            submit(Action::SignOffReview(review), &self.signing, connection).await?,
        ))
    }
}
