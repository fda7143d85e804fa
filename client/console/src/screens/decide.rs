//! The page that signs a command, beside its preview.

use anyhow::{Context as _, Result, bail};
use maud::html;
use proofline_proto::v1::{self, Dimension, TargetKind, command::Action};
use proofline_verifier::LogEntry;
use proofline_views::{self as views, Listing, incident::STAGES};

use super::preview::{CommandPreview, PreviewScreen};
use crate::{
    context::RequestContext,
    html::{self, panel},
    layout::PageContent,
    sign,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct DecideScreen {
    action: Option<Action>,
    notes: Vec<String>,
    preview: CommandPreview,
}

impl PreviewScreen for DecideScreen {
    fn preview(&mut self) -> &mut CommandPreview {
        &mut self.preview
    }
}

fn action(at: &RequestContext) -> Result<Action> {
    use v1::ContainmentAction as Do;

    let id = at.query.needed("id")?;
    let incident_id = at.query.text("incident").to_owned();
    let tenant_id = at.tenant.clone();

    let contain = |kind, action: Do| {
        Action::Contain(v1::Contain {
            target: Some(at.target(kind, id)),
            action: action.into(),
            incident_id: incident_id.clone(),
            ..Default::default()
        })
    };
    let number = || at.query.number("id").map(Option::unwrap_or_default);

    Ok(match at.query.needed("do")? {
        "revoke" => contain(TargetKind::Session, Do::RevokeSession),
        "suspend" => contain(TargetKind::Session, Do::SuspendSession),
        "agent" => contain(TargetKind::Agent, Do::QuarantineAgent),
        "credential" => contain(TargetKind::Credential, Do::RevokeCredential),
        "person" => contain(TargetKind::Person, Do::SuspendPerson),
        "release" => Action::Release(v1::Release {
            containment_id: number()?,
            incident_id,
            ..Default::default()
        }),
        "seal" => Action::SealSession(v1::SealSession {
            tenant_id,
            session_id: id.to_owned(),
            ..Default::default()
        }),
        "incident" => {
            let incident_id = format!("containment-{}", number()?);
            let severity = v1::Severity::High.into();
            Action::OpenIncident(v1::OpenIncident {
                tenant_id,
                incident_id,
                severity,
                containment_ids: vec![number()?],
                ..Default::default()
            })
        }
        "advance" => {
            let stage = at
                .query
                .choice("stage", &STAGES)?
                .context("the address names no stage")?
                .into();
            Action::AdvanceIncident(v1::AdvanceIncident {
                tenant_id,
                incident_id: id.to_owned(),
                stage,
                ..Default::default()
            })
        }
        _ => bail!("the console makes no such command"),
    })
}

impl Screen for DecideScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let mut action = action(view)?;
        if let Action::Contain(command) = &mut action
            && !command.incident_id.is_empty()
        {
            let connection = view.connection().with_short_timeout();
            let all = views::incident::list(&view.tenant, Listing::All, &connection).await;
            if all.is_ok_and(|all| {
                all.get(&command.incident_id)
                    .is_some_and(|it| !it.is_open())
            }) {
                let note = format!(
                    "incident {} is closed, so this is not linked to it",
                    std::mem::take(&mut command.incident_id)
                );
                view.update(|screen| screen.notes.push(note));
            }
        }
        if let Action::Release(release) = &mut action {
            release.ends_hold = view.query.text("hold") != "keep"
                && views::retention::takes_standing_orders(view.connection()).await;
        }
        if let Action::Contain(v1::Contain {
            target: Some(target),
            ..
        }) = &mut action
            && target.kind() == TargetKind::Person
        {
            // The nodes' word, because a containment must not depend on the index.
            let name = views::names::resolve(
                &view.tenant,
                Dimension::Principal,
                &target.id,
                view.matching(),
                view.connection(),
            )
            .await?;
            view.refuse_unknown_name(&name).await?;
            view.update(|screen| screen.notes.extend(name.note.clone()));
            target.id = name.into_key()?;

            // New events carry the first spelling.
            let mut spellings = views::command_names::targets(target, view.connection())
                .await?
                .into_iter();
            *target = spellings
                .next()
                .context("the person has no name in the log")?;
            let older = spellings.map(|it| {
                format!(
                    "this does not cover the sessions of {}: the command below does",
                    it.id
                )
            });
            view.update(|screen| screen.notes.extend(older));
        }

        view.update(|screen| screen.action = Some(action.clone()));
        CommandPreview::load(view, &action).await
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.preview.lineage.add(view, entries));
        view.update_containment(CommandPreview::parts, entries)
            .await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let Some(action) = &self.action else {
            return PageContent {
                title: "Sign a command".to_owned(),
                ..PageContent::default()
            };
        };

        let operation = at.query.text("do");
        let id = at.query.text("id");
        let line = |command| {
            at.signed_line(command)
                .operand(id)
                .options(&["incident"], &at.query)
                .option("reason", "REASON")
        };

        let (title, button, line) = match (operation, action) {
            (_, Action::OpenIncident(command)) => {
                let line = at
                    .signed_line("incident open --title TITLE --severity high")
                    .operand(&command.incident_id)
                    .option("containment", id);
                ("Open an incident for containment", "Sign and open", line)
            }
            (_, Action::AdvanceIncident(command)) => {
                let line = at
                    .signed_line("incident advance")
                    .operand(id)
                    .operand(at.query.text("stage"))
                    .option("note", "NOTE");
                match command.stage() {
                    v1::IncidentStage::Closed => ("Close incident", "Sign and close", line),
                    v1::IncidentStage::Classified => (
                        "Advance incident",
                        "Sign and advance",
                        line.option("cause", "CAUSE"),
                    ),
                    _ => ("Advance incident", "Sign and advance", line),
                }
            }
            ("revoke", _) => ("Revoke session", "Sign and contain", line("contain revoke")),
            ("suspend", _) => (
                "Suspend session",
                "Sign and contain",
                line("contain suspend"),
            ),
            ("agent", _) => ("Contain agent", "Sign and contain", line("contain agent")),
            ("credential", _) => (
                "Contain credential",
                "Sign and contain",
                line("contain credential"),
            ),
            ("person", _) => ("Contain person", "Sign and contain", line("contain person")),
            ("seal", _) => ("Seal session", "Sign and seal", line("session seal")),
            _ => (
                "Release containment",
                "Sign and create file",
                line(match at.query.text("hold") {
                    "keep" => "contain release --keep-hold",
                    _ => "contain release",
                })
                .option("sign-to", "release.command"),
            ),
        };

        let instead = |operation, label| {
            let query = at
                .query
                .without(&["do", "flash", "view"])
                .and("do", operation);
            html! {
                " "
                a href=(at.address("/decide", &query)) { (label) }
            }
        };
        let extra = html! {
            @if let Action::AdvanceIncident(command) = action {
                (self.preview.stage_fields(at, command))
            }
            @if matches!(action, Action::OpenIncident(_)) {
                (at.select("Severity", "severity", &sign::SEVERITIES.map(|(name, _)| (name, name))))
            }
            p.muted {
                @match action {
                    Action::Contain(_) => "It takes effect at once. A release takes two responders.",
                    Action::Release(_) => "A release takes two responders. You get a file for the second one.",
                    _ => "It takes effect at once.",
                }
                @if operation == "revoke" {
                    (instead("suspend", "Suspend it instead"))
                } @else if operation == "suspend" {
                    (instead("revoke", "Revoke it instead"))
                } @else if matches!(action, Action::Release(command) if command.ends_hold) {
                    " "
                    a href=(at.address("/decide", &at.query.without(&["flash", "view"]).and("hold", "keep"))) {
                        "Keep its hold instead"
                    }
                }
            }
        };

        let form = self
            .preview
            .blocks(action)
            .unwrap_or_else(|| sign::form(at, Some(action), extra, button));
        let body = html! {
            (html::notes(&self.notes))
            div.columns.signing {
                div { (self.preview.show(at, action)) }
                (panel("Your signature", html! {}, form))
            }
        };

        PageContent {
            title: format!("{title} {id}"),
            body,
            lines: vec![line],
        }
    }
}
