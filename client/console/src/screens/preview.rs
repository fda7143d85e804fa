//! The preview of a command: affected sessions and outlet messages.

use anyhow::Result;
use maud::{Html, html};
use proofline_proto::{
    feature::Feature,
    v1::{self, Dimension, TargetKind, command::Action},
};
use proofline_verifier::{dimension_name, escape};
use proofline_views::{
    self as views, Listing, containment::ContainmentIndex, describe, lineage::target_key,
    outlet::OutletList, session::seal_warning,
};

use crate::{
    containment_state::continuing,
    context::RequestContext,
    forecast,
    html::{self, Tone, note, panel, text, words},
    loadable::Loadable,
    params::QueryParams,
    sign,
    trace::{self, LineageTrace},
    view::{Screen, View},
};

const OPEN_CALLS_SHOWN: usize = 10;

/// The effect that a command would have on the current ledger state.
#[derive(Default)]
pub(super) struct CommandPreview {
    containment: Loadable<ContainmentIndex>,
    outlets: Loadable<OutletList>,
    pub(super) lineage: LineageTrace,
    warning: Option<String>,
    /// What the end of a hold would destroy.
    release_effects: Vec<String>,
    incidents: Loadable<views::incident::IncidentList>,
}

/// A screen with a preview.
pub(super) trait PreviewScreen: Screen {
    fn preview(&mut self) -> &mut CommandPreview;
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

    pub(super) fn parts<S: PreviewScreen>(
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
    pub(super) fn stage_fields(&self, at: &RequestContext, command: &v1::AdvanceIncident) -> Html {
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

        let tree = self.lineage.covered(|id, run| match target.kind() {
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
                ", and of the sessions below it. "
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
