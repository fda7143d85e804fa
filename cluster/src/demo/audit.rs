//! What people do about the demo's month, and the audit pack that shows it. The ledger dates these
//! commands itself, so they are all of today.

use anyhow::{Context as _, Result};
use proofline_cluster::TENANT;
use proofline_proto::v1::{self, IncidentStage, command::Action};
use proofline_util::clock;
use proofline_verifier::format_rfc3339;

use super::{
    INCIDENT,
    incident::{AGENT, CHILD_AGENT},
};
use crate::{admin::Admin, sample};

/// Opens the incident with the stages that the story has reached. The others are left to the user.
pub(super) async fn open_incident(admin: &Admin, containment_ids: Vec<u64>) -> Result<()> {
    let incident = v1::OpenIncident {
        tenant_id: TENANT.to_owned(),
        incident_id: INCIDENT.to_owned(),
        title: "A sub-agent tried to send customer records out".to_owned(),
        severity: v1::Severity::Critical.into(),
        containment_ids,
    };
    admin
        .submit(&["rita"], Action::OpenIncident(incident))
        .await?;

    for (stage, note) in [
        (IncidentStage::Contained, "Both sessions are revoked"),
        (IncidentStage::Preserved, "Both are sealed and exported"),
    ] {
        let step = v1::AdvanceIncident {
            tenant_id: TENANT.to_owned(),
            incident_id: INCIDENT.to_owned(),
            stage: stage.into(),
            note: note.to_owned(),
            ..Default::default()
        };
        admin
            .submit(&["rita"], Action::AdvanceIncident(step))
            .await?;
    }
    Ok(())
}

/// Signs off this month's access review of every agent, and writes the month's pack.
pub(super) async fn review_and_export(admin: &Admin, pack: &str) -> Result<()> {
    let now = format_rfc3339(clock::now_unix_ns());
    let month = now.get(.."2026-01".len()).context("no date")?;
    let period = ["--tenant", TENANT, "--period", month];

    let signer = format!("--signer=bob={}", admin.plan.operator_key("bob").display());
    let kept = sample::AGENTS.map(|agent| (agent.id, "keep", "It used only what it is granted"));
    let others = [
        (AGENT, "reduce", "It reached production on a person's token"),
        (CHILD_AGENT, "revoke", "Nobody registered it"),
    ];
    for (agent, decision, reason) in kept.into_iter().chain(others) {
        let review = ["review", "access", agent, &signer];
        let sign_off = ["--sign-off", decision, "--reason", reason];
        admin.run(&[review, period, sign_off].concat()).await?;
    }

    let export = ["audit", "--force", "--out", pack];
    let sample = ["--sample", "10", "--seed", "demo"];
    admin.run(&[export, period, sample].concat()).await?;
    Ok(())
}
