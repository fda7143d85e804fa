//! The preview of a command: affected sessions, outlet messages, and the form that signs it.

use anyhow::{Context as _, Result, bail};
use maud::{Html, html};
use proofline_proto::{
    feature::Feature,
    v1::{self, Dimension, TargetKind, command::Action},
};
use proofline_verifier::{LogEntry, dimension_name, escape};
use proofline_views::{
    self as views, Listing, containment::ContainmentIndex, describe, incident::STAGES,
    lineage::target_key, outlet::OutletList, session::seal_warning,
};

use crate::{
    containment_state::continuing,
    context::RequestContext,
    forecast,
    html::{self, Tone, note, panel, text, words},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    sign,
    trace::{self, LineageTrace},
    view::{Screen, View},
};

const OPEN_CALLS_SHOWN: usize = 10;

#[derive(Default)]
pub(super) struct DecideScreen {
    action: Option<Action>,
    notes: Vec<String>,
    preview: CommandPreview,
}

/// The effect that a command would have on the current ledger state.
#[derive(Default)]
pub(super) struct CommandPreview {
    containment: Loadable<ContainmentIndex>,
    outlets: Loadable<OutletList>,
    lineage: LineageTrace,
    warning: Option<String>,
    /// What the end of a hold would destroy.
    release_effects: Vec<String>,
    incidents: Loadable<views::incident::IncidentList>,
}

/// A screen with a preview.
pub(super) trait PreviewScreen: Screen {
    fn preview(&mut self) -> &mut CommandPreview;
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
            if proofline_client::has_address(&target.id) {
                let lacking = views::names::lacking_keys(&view.tenant, view.connection()).await?;
                view.update(|screen| screen.notes.extend(lacking));
            }
            target.id = name.into_key()?;

            // New events carry the first spelling.
            let mut spellings = views::names::targets(target, view.connection())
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

impl CommandPreview {
    pub(super) async fn load<S: PreviewScreen>(view: &View<S>, action: &Action) -> Result<()> {
        let effects = views::retention::release_effects(action, view.connection()).await;
        view.update(|screen| screen.preview().release_effects = effects);

        let subjects = match action {
            Action::Contain(command) => Vec::from_iter(command.target.clone()),
            Action::Release(_) => Vec::new(),
            Action::AdvanceIncident(_) => {
                view.fill(
                    |screen| &mut screen.preview().containment,
                    view.containment_index(&[], Listing::All),
                )
                .await;
                view.fill(
                    |screen| &mut screen.preview().incidents,
                    view.fetch(views::incident::list(
                        &view.tenant,
                        Listing::All,
                        view.connection(),
                    )),
                )
                .await;
                return Ok(());
            }
            Action::SealSession(command) => {
                view.fill(
                    |screen| &mut screen.preview().warning,
                    seal_warning(
                        &view.session(&command.session_id),
                        &view.connection().with_short_timeout(),
                    ),
                )
                .await;
                return Ok(());
            }
            _ => return Ok(()),
        };

        view.fill(
            |screen| &mut screen.preview().containment,
            view.containment_index(&subjects, Listing::All),
        )
        .await;

        let target = view.update(|screen| {
            screen
                .preview()
                .change(view, action)?
                .targets
                .into_iter()
                .next()
        });
        let traced = async {
            let Some((dimension, value)) = target.as_ref().and_then(traced_key) else {
                return Ok(());
            };
            let query = trace::below(QueryParams::single(dimension_name(dimension), value))
                .and("kind", "session");
            view.trace(|screen| &mut screen.preview().lineage, &query)
                .await
        };
        tokio::join!(
            traced,
            view.fill(
                |screen| &mut screen.preview().outlets,
                view.fetch(views::outlet::list(&view.tenant, view.connection()))
            )
        )
        .0?;

        view.update_containment(Self::parts, &[]).await;
        Ok(())
    }

    fn parts<S: PreviewScreen>(
        screen: &mut S,
    ) -> (&mut Loadable<ContainmentIndex>, Option<&LineageTrace>) {
        let preview = screen.preview();
        (&mut preview.containment, Some(&preview.lineage))
    }

    /// The change that the ledger would record.
    fn change(&self, at: &RequestContext, action: &Action) -> Option<v1::Containment> {
        let (change, action, targets) = match action {
            Action::Contain(command) => {
                let main = command.target.clone()?;
                let credentials = self
                    .lineage
                    .sessions
                    .get(&main.id)
                    .filter(|_| takes_identities(at, command))
                    .into_iter()
                    .flat_map(|run| &run.credentials);
                let targets = [main]
                    .into_iter()
                    .chain(credentials.map(|id| at.target(TargetKind::Credential, id)))
                    .collect();
                (v1::ContainmentChange::Began, command.action, targets)
            }
            Action::Release(command) => {
                let containment = self.containment.get()?.get(command.containment_id)?;
                (
                    v1::ContainmentChange::Released,
                    containment.action,
                    containment.targets.clone(),
                )
            }
            _ => return None,
        };

        Some(v1::Containment {
            change: change.into(),
            action,
            targets,
            ..Default::default()
        })
    }

    /// Returns the reason why the form cannot be shown, yet or at all. Loading a long list of
    /// sessions never delays a containment.
    pub(super) fn blocks(&self, action: &Action) -> Option<Html> {
        match action {
            Action::Contain(_) | Action::Release(_)
                if matches!(self.outlets, Loadable::Loading) =>
            {
                Some(html::empty("Loading preview…"))
            }
            Action::Release(command) => match self
                .containment
                .get()
                .and_then(|known| known.get(command.containment_id))
            {
                Some(containment) => (!containment.is_in_force())
                    .then(|| note(Tone::Open, "This containment is already released.")),
                None => Some(self.containment.show(|_| {
                    note(
                        Tone::Open,
                        "Containment not found in this tenant, so its release cannot be previewed.",
                    )
                })),
            },
            Action::AdvanceIncident(command) => {
                let Some(incidents) = self.incidents.get() else {
                    return Some(self.incidents.show(|_| html! {}));
                };
                let incident = incidents
                    .opened()
                    .find(|known| known.incident_id == command.incident_id);

                let why = match incident {
                    None => "This tenant has no such incident.".to_owned(),
                    Some(known) if known.has_reached(command.stage()) => {
                        format!(
                            "This incident has already reached the stage {}.",
                            words(command.stage())
                        )
                    }
                    Some(known) if known.next() != command.stage() => {
                        format!(
                            "Stages are reached in order. The next is {}.",
                            words(known.next())
                        )
                    }
                    Some(_)
                        if self.lacks_containment(command)
                            && self
                                .containment
                                .get()
                                .is_some_and(|all| all.containments.is_empty()) =>
                    {
                        "Nothing is contained yet. Contain a session, an agent or a credential \
                         first."
                            .to_owned()
                    }
                    Some(_) => return None,
                };
                Some(note(Tone::Open, why))
            }
            _ => None,
        }
    }

    /// An incident cannot be marked as contained without a containment.
    fn lacks_containment(&self, command: &v1::AdvanceIncident) -> bool {
        let incident = self
            .incidents
            .get()
            .and_then(|all| all.get(&command.incident_id));
        command.stage() == v1::IncidentStage::Contained
            && incident.is_some_and(|incident| incident.containments.is_empty())
    }

    /// The fields that some stages need besides the note.
    fn stage_fields(&self, at: &RequestContext, command: &v1::AdvanceIncident) -> Html {
        html! {
            @if command.stage() == v1::IncidentStage::Classified {
                fieldset {
                    legend { "Cause" }
                    @for (value, cause) in sign::CAUSES {
                        label {
                            input type="radio" name="cause" value=(value) required checked[at.typed("cause") == value];
                            (html::label(cause))
                        }
                    }
                }
            }
            @if self.lacks_containment(command) {
                (self.containment.show(|all| {
                    html! {
                        label {
                            "Containment to link"
                            select name="containment" required {
                                option value="" { "Choose one" }
                                @for containment in all.containments.iter().rev() {
                                    option
                                        value=(containment.containment_id)
                                        selected[at.typed("containment") == containment.containment_id.to_string()]
                                    {
                                        (containment.containment_id) ": "
                                        (escape(
                                            &containment
                                                .subject()
                                                .map(describe::target)
                                                .unwrap_or_default(),
                                        ))
                                    }
                                }
                            }
                        }
                    }
                }))
            }
        }
    }

    pub(super) fn show(&self, at: &RequestContext, action: &Action) -> Html {
        html! {
            @if !self.release_effects.is_empty() {
                (panel("Payloads", html! {}, html::notes(&self.release_effects)))
            }
            (self.show_change(at, action))
        }
    }

    fn show_change(&self, at: &RequestContext, action: &Action) -> Html {
        let change = self.change(at, action).unwrap_or_default();
        let Some(target) = change.targets.first() else {
            return self.in_words(action);
        };

        let tree = self.lineage.tree(|id, run| match target.kind() {
            TargetKind::Session => id == target.id,
            TargetKind::Agent => run.agent == target.id,
            TargetKind::Person => run
                .initiator
                .as_ref()
                .is_some_and(|it| it.key() == target.id),
            _ => run.credentials.contains(&target.id),
        });
        let is_traced = traced_key(target).is_some();

        let affected = html! {
            @if let Action::Contain(command) = action {
                (self.containing(at, command, target))
            } @else {
                p {
                    "The containment ends for "
                    @for (position, released) in change.targets.iter().enumerate() {
                        @if position > 0 { ", " }
                        (at.named_target(released))
                    }
                    ". "
                    "Its sub-agent sessions may act again, including future ones. Other containments stay in force. "
                    (self.containment.basis())
                }
            }
            @if is_traced {
                (self.lineage.problems())
                h3 { (self.lineage.total(tree.len(), "session")) }
                (self.containment.sessions(
                    at,
                    &self.lineage,
                    &tree,
                    "No sessions. Check the spelling.",
                ))
            }
        };

        let notifications = self.outlets.panel("Notifications", |outlets| {
            self.containment
                .show(|known| forecast::forecast(outlets, &change, known.session(&target.id)))
        });
        let basis = if is_traced {
            self.lineage.basis()
        } else {
            html! {}
        };
        html! {
            (notifications)
            (panel("Affected sessions", basis, affected))
        }
    }

    fn containing(&self, at: &RequestContext, command: &v1::Contain, target: &v1::Target) -> Html {
        html! {
            p {
                "The ledger will deny every event of " (at.named_target(target))
                ", and of all its sub-agent sessions. "
                strong { "This includes future sub-agent sessions." }
            }
            @let open = Vec::from_iter(self.lineage.actions().filter(|it| it.lacks_outcome()));
            @if !open.is_empty() {
                (note(Tone::Open, html! {
                    strong { "Still open: " (self.lineage.total(open.len(), "call")) ". " }
                    "They had their verdict before, and may run. The newest:"
                    @for action in open.iter().rev().take(OPEN_CALLS_SHOWN) {
                        br; (at.entry(action.entry.index.0)) " " (html::what(action.entry))
                    }
                }))
            }

            @if target.kind() == TargetKind::Credential
                && !Feature::SelfReportedCredentials.is_in(at.roles.apply_version)
            {
                @let only_reported = self.lineage.sessions.iter().filter(|(_, run)| {
                    run.credentials.contains(&target.id)
                        && !run.observed_credentials.contains(&target.id)
                        && !run.has_ended
                });
                (continuing(
                    at,
                    "will continue",
                    &only_reported.map(|(id, _)| id.as_str()).collect::<Vec<_>>(),
                ))
            } @else if takes_identities(at, command) {
                (note(
                    Tone::Open,
                    "Its credentials and agent instances are contained with it, in every other session too.",
                ))
            } @else if let Some(run) = self.lineage.sessions.get(&target.id).filter(|run| {
                target.kind() == TargetKind::Session && !run.credentials.is_empty()
            }) {
                p {
                    "Other sessions can still use its credentials:"
                    @for id in &run.credentials {
                        " " (at.name(Dimension::Credential, id))
                    }
                }
            }
        }
    }

    fn in_words(&self, action: &Action) -> Html {
        let incident = if let Action::AdvanceIncident(command) = action {
            self.incidents
                .get()
                .and_then(|all| all.get(&command.incident_id))
        } else {
            None
        };

        let effect = match action {
            Action::SealSession(_) => {
                "The ledger rejects every later event of the session, so its evidence is final. A \
                 seal cannot be undone, and stops no agent."
            }
            Action::OpenIncident(_) => {
                "The incident's clock starts: 24 hours to contain and \
                 preserve, 72 to scope, classify and revoke."
            }
            Action::AdvanceIncident(command) if command.stage() == v1::IncidentStage::Closed => {
                "The incident is closed, and cannot be reopened. Its containments and holds stay \
                 in force until they are released."
            }
            Action::AdvanceIncident(command)
                if command.stage() == v1::IncidentStage::CredentialsRevoked =>
            {
                "The log records that the incident has reached the stage \"credentials revoked\", \
                 with your note. That cannot be undone. Signing revokes nothing: first contain the \
                 credentials that the incident's page lists, and revoke them at their issuer."
            }
            Action::AdvanceIncident(command) => &format!(
                "The log records that the incident has reached the stage \"{}\", with your note. \
                 That cannot be undone.",
                words(command.stage())
            ),
            _ => return html! {},
        };

        let body = html! {
            @if let Some(incident) = incident {
                p.lead { (html::severity(incident.severity())) " " (text(&incident.title)) }
            }
            p { (effect) }
            @if let Some(warning) = &self.warning {
                (note(Tone::Open, text(&html::sentence(warning))))
            }
        };
        panel("Effect", html! {}, body)
    }
}

/// The lineage key that leads to exactly the sessions of a target.
fn traced_key(target: &v1::Target) -> Option<(Dimension, &str)> {
    let is_traceable = matches!(
        target.kind(),
        TargetKind::Session | TargetKind::Agent | TargetKind::Credential | TargetKind::Person
    );
    if is_traceable {
        target_key(target)
    } else {
        None
    }
}

fn takes_identities(at: &RequestContext, command: &v1::Contain) -> bool {
    command
        .target
        .as_ref()
        .is_some_and(|target| target.kind() == TargetKind::Session)
        && (command.with_identities
            || !Feature::ContainmentWithIdentities.is_in(at.roles.apply_version))
}
