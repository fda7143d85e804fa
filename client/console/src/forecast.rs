//! Predicts the messages that each outlet will get for a containment, using the ledger's own
//! routing code.

use maud::{Html, html};
use proofline_ledger::{SignalRoute, foretell};
use proofline_proto::v1::{self, SignalKind, TargetKind, outlet::Kind};
use proofline_views::outlet::OutletList;

use crate::html::{self, Tone, badge, text, words};

pub(crate) fn forecast(
    outlets: &OutletList,
    change: &v1::Containment,
    session: Option<&v1::SessionSummary>,
) -> Html {
    let session = session.cloned().unwrap_or_default();
    let rows = html! {
        @for status in &outlets.outlets {
            @if let Some(outlet) = &status.outlet {
                tr {
                    td { (text(&outlet.outlet_id)) }
                    td { (outlet_effect(outlet, change, &session)) " " (problems(status)) }
                }
            }
        }
    };

    html::table(
        &["Outlet", "Effect"],
        "No outlets are registered, so no other system will be notified.",
        rows,
    )
}

fn outlet_effect(
    outlet: &v1::Outlet,
    change: &v1::Containment,
    session: &v1::SessionSummary,
) -> Html {
    let messages = foretell(outlet, change, session);
    let is_release = change.change() == v1::ContainmentChange::Released;

    match &outlet.kind {
        _ if outlet.escalations_only => html! { "Receives only escalations." },
        Some(Kind::SharedSignals(_)) if is_release => {
            html! {
                "The identity provider is not notified of a release. What it ended stays ended."
            }
        }
        _ if messages.is_empty() => html! { "Not notified." },
        Some(Kind::SharedSignals(stream)) => html! {
            @for message in &messages {
                @match message {
                    SignalRoute::Here(signal) => (effect(signal, stream.subject_form())),
                    SignalRoute::Elsewhere(signal) => {
                        strong {
                            "The identity provider is not notified about "
                            (text(signal.target.as_ref().map_or("", |target| &target.id))) ": "
                        }
                        "this stream names only people and credentials. "
                    }
                }
            }
            @if messages.iter().any(|route| matches!(route, SignalRoute::Here(_))) {
                "It is not notified of a release."
            }
        },
        _ if is_release => html! { "The webhook receives the release and your reason." },
        _ => html! { "The webhook receives the containment, your reason, and any later release." },
    }
}

fn effect(signal: &v1::Signal, form: v1::SubjectForm) -> Html {
    let target = signal.target.clone().unwrap_or_default();
    let person = &signal.principal_subject;
    let is_pseudonym = proofline_proto::is_pseudonym(person);

    html! {
        "The identity provider will "
        @match (signal.kind(), target.kind()) {
            (SignalKind::CredentialChange, _) => { "revoke the credential " (text(&target.id)) }
            (SignalKind::TokenClaimsChange, _) => {
                "empty the scope of the token " (text(&target.id))
                ", or revoke it if the ledger does not know its issuer"
            }
            _ if form == v1::SubjectForm::Simple => strong {
                "end all sessions of " (text(person))
            },
            (_, TargetKind::Session) => { "end the session " (text(&target.id)) }
            (_, TargetKind::Tenant) => strong {
                "end all sessions of the tenant " (text(&target.tenant_id))
            },
            (_, kind) => { "end all sessions of the " (words(kind)) " " (text(&target.id)) }
        }
        ". "
        @if is_pseudonym {
            strong {
                "That name is the pseudonym of an import, which the provider probably does not know. "
            }
        }
    }
}

/// Renders the problems that keep an outlet from sending.
pub(crate) fn problems(status: &v1::OutletStatus) -> Html {
    html! {
        @if status.state() != v1::OutletState::Active {
            (badge(Tone::Bad, format!("{}: messages queued", words(status.state())))) " "
        }
        @for node in status.nodes.iter().filter(|node| !node.problem.is_empty()) {
            div { (badge(Tone::Open, format!("node {}", node.node_id))) " " (text(&node.problem)) }
        }
    }
}
