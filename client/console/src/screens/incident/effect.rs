//! The effect of a containment: each outlet's delivery result, and the actions that ran despite the
//! block.

use proofline_views::action::OpenCalls;
use std::collections::BTreeMap;

use maud::{Html, html};
use proofline_ledger::foretell;
use proofline_proto::v1;
use proofline_views::{
    containment::{Containment, ContainmentEffect, DeliveryAttempt},
    describe,
    outlet::OutletList,
};

use crate::{
    context::RequestContext,
    forecast,
    html::{self, Tone, badge, note, table, text, words},
    loadable::Loadable,
};

pub(super) fn show(
    at: &RequestContext,
    effect: &ContainmentEffect,
    containment: &Containment,
    session: Option<&v1::SessionSummary>,
    outlets: &Loadable<OutletList>,
) -> Html {
    html! {
        p {
            "Begun " (html::time(containment.began_unix_ns)) " by "
            (html::text(&containment.ordered_by())) ": " (html::text(&containment.reason))
        }
        @if containment.covers_only_importer() {
            (note(Tone::Bad, "This stops no agent: it covers only the session of an importer."))
        }
        @if !containment.is_in_force() {
            (note(
                Tone::Open,
                html::text(&format!(
                    "This containment was {}",
                    containment.state_label()
                )),
            ))
        }
        div.columns {
            div {
                h3 { "Outlet deliveries" }
                (outlets.show(|all| {
                    deliveries(
                        effect,
                        containment,
                        &session.cloned().unwrap_or_default(),
                        all,
                    )
                }))
            }
            div {
                h3 { "Ran despite the block" }
                (violations(at, effect))
            }
        }
    }
}

/// Lists what had its permission before the containment.
pub(super) fn still_open(at: &RequestContext, open: &OpenCalls) -> Html {
    html! {
        @if !open.calls.is_empty() || !open.complete {
            (note(Tone::Open, html! {
                strong { "Still open: " @if !open.complete { "at least " } (html::count(open.calls.len(), "call")) ". " }
                "They had their verdict before, and may run:"
                @for call in &open.calls { " " (at.entry(call.index)) " " (text(&call.tool)) }
            }))
        }
        @if let Some(last) = open.tokens.iter().map(|it| it.expires_unix_ns).max() {
            (note(Tone::Open, html! {
                strong { (html::count(open.tokens.len(), "access token")) " had not expired. " }
                "A target that does not ask the ledger accepts the last until " (html::time(last)) "."
            }))
        }
    }
}

fn deliveries(
    effect: &ContainmentEffect,
    containment: &Containment,
    session: &v1::SessionSummary,
    outlets: &OutletList,
) -> Html {
    let release = (!containment.is_in_force()).then_some(v1::ContainmentChange::Released);
    let change = |kind: v1::ContainmentChange| v1::Containment {
        change: kind.into(),
        action: containment.action,
        targets: containment.targets.clone(),
        ..Default::default()
    };
    let changes: Vec<_> = [v1::ContainmentChange::Began]
        .into_iter()
        .chain(release)
        .map(change)
        .collect();

    let due = |outlet| {
        changes
            .iter()
            .flat_map(|change| foretell(outlet, change, session))
            .filter(|route| matches!(route, proofline_ledger::SignalRoute::Here(_)))
            .count()
    };

    // An outlet may have been removed since. Under a kill switch for all tenants, an unlisted one
    // is another tenant's.
    let is_own = containment
        .targets
        .iter()
        .all(|target| target.tenant_id != "*");
    let mut known: BTreeMap<_, _> = effect
        .deliveries
        .keys()
        .filter(|_| is_own)
        .map(|(_, _, id)| (id, None))
        .collect();
    known.extend(outlets.outlets.iter().filter_map(|status| {
        status
            .outlet
            .as_ref()
            .map(|outlet| (&outlet.outlet_id, Some((status, due(outlet)))))
    }));

    let rows = html! {
        @for (id, listed) in known {
            @let attempts: Vec<_> = effect
                .deliveries
                .values()
                .filter(|attempt| attempt.delivery.outlet_id == *id)
                .collect();
            tr data-key=(id) {
                td { (text(id)) }
                td {
                    @for DeliveryAttempt { delivery, delay_ns } in &attempts {
                        div {
                            @if release.is_some()
                                && delivery.entry_index > containment.released_by_index
                            {
                                "Release: "
                            }
                            (answer(delivery, *delay_ns))
                        }
                    }
                    @if let Some((status, _)) = listed.filter(|(_, due)| attempts.len() < *due) {
                        (badge(Tone::Open, "no delivery recorded")) " " (forecast::problems(status))
                        @if status.state_by_index > containment.cause_index {
                            "The outlet was registered or changed after the containment."
                        }
                        @if status.dropped > 0 {
                            " It has dropped " (html::count(status.dropped, "message")) "."
                        }
                    } @else if attempts.is_empty() {
                        span.muted { "Not notified." }
                    }
                }
            }
        }
    };

    table(
        &["Outlet", "Delivery"],
        "No outlets are registered, so no other system was notified.",
        rows,
    )
}

fn violations(at: &RequestContext, effect: &ContainmentEffect) -> Html {
    html! {
        @if !effect.allowed.is_empty() {
            (note(
                Tone::Bad,
                format!(
                    "The ledger allowed {} under this containment.",
                    html::count(effect.allowed.len(), "event")
                ),
            ))
        }
        @if let served @ 1.. = effect.served_accesses().count() {
            (note(Tone::Bad, format!("Accesses that targets served afterwards: {served}.")))
        }
        @if !effect.ran_afterwards.is_empty() {
            p {
                strong { (html::count(effect.ran_afterwards.len(), "earlier call")) " reported as run afterwards:" }
                @for action in effect.ran_afterwards.iter() {
                    " " (at.entry(action.index.0)) " " (text(&action.tool))
                }
            }
        }
        @if !effect.tried.is_empty() {
            (note(Tone::Open, html! {
                strong { (html::count(effect.tried.len(), "denied call")) " failed or timed out, and may have had an effect:" }
                @for action in &effect.tried { " " (at.entry(action.index.0)) " " (text(&action.tool)) }
            }))
        }
        @if effect.carried_out.is_empty() {
            p { "No denied call was reported as run." }
        } @else {
            (note(
                Tone::Bad,
                html! {
                    strong {
                        (html::count(effect.carried_out.len(), "denied call")) " ran anyway. "
                    }
                    "Stop the agent where it runs."
                },
            ))
            ul {
                @for action in effect.carried_out.iter() {
                    li {
                        (at.entry(action.index.0)) " " (text(&action.tool)) " "
                        (text(&action.resource))
                    }
                }
            }
        }
        p.muted {
            (html::count(effect.blocked_attempts(), "attempt")) " denied"
            @if !effect.rejected.is_empty() {
                ", and " (effect.rejected.len()) " rejected after a seal"
            }
            "."
        }
    }
}

fn answer(delivery: &v1::OutletDelivery, after_ns: u64) -> Html {
    html! {
        @match delivery.result() {
            v1::DeliveryResult::Delivered => (badge(Tone::Plain, "acknowledged")),
            v1::DeliveryResult::DeadLetter => (badge(Tone::Bad, "failed permanently")),
            other => (badge(Tone::Bad, format!("failing: {}", words(other)))),
        }
        @if delivery.http_status != 0 {
            " HTTP " (delivery.http_status)
        }
        " " (text(&delivery.error)) " after " (describe::delay(after_ns))
    }
}
