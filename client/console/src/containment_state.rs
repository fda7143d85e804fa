//! Renders whether a subject is contained. That is green only if a complete proof has the
//! containment and no release of it.

use maud::{Html, html};
use proofline_proto::{
    feature::Feature,
    v1::{self, Dimension, TargetKind},
};
use proofline_verifier::LogEntry;
use proofline_views::{
    Listing, WithBasis,
    containment::{ContainmentIndex, ContainmentState, VerifiedContainment, verified_containment},
    lineage::SessionNode,
};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, note, text, words},
    loadable::Loadable,
    params::QueryParams,
    trace::LineageTrace,
    view::{Screen, View},
};

const SESSIONS_SHOWN: usize = 50;

impl RequestContext {
    pub(crate) async fn containment_index(
        &self,
        subjects: &[v1::Target],
        listing: Listing,
    ) -> Loadable<ContainmentIndex> {
        self.fetch(ContainmentIndex::load(
            &self.tenant,
            subjects,
            listing,
            self.connection(),
        ))
        .await
    }
}

impl<S: Screen> View<S> {
    /// Applies entries from the stream and refetches the state of every subject, which any entry
    /// may have changed. `parts` also returns the lineage, if the page lists its sessions.
    pub(crate) async fn update_containment(
        &self,
        parts: fn(&mut S) -> (&mut Loadable<ContainmentIndex>, Option<&LineageTrace>),
        entries: &[LogEntry],
    ) {
        let subjects = self.update(|screen| {
            let (containment, lineage) = parts(screen);
            containment.add(entries);
            containment.get().map_or_else(Vec::new, |known| {
                known.stale_subjects(lineage.map(|trace| &**trace))
            })
        });

        let min_size = entries.last().map_or(0, |entry| entry.index.0 + 1);
        let states = ContainmentState::fetch(
            &subjects,
            &self.tenant,
            min_size,
            &self.connection().with_short_timeout(),
        )
        .await;

        self.update(|screen| {
            parts(screen).0.grow(0, |known| match states {
                Ok(states) => known.set_states(&subjects, states),
                // The page then shows the state as unknown, and retries on the next entry.
                Err(_) => known.invalidate_states(),
            })
        });
    }
}

impl Loadable<ContainmentIndex> {
    pub(crate) fn add(&mut self, entries: &[LogEntry]) {
        for entry in entries {
            self.grow(entry.index.0, |known| known.apply(entry));
        }
    }

    /// Renders a subject's containment state. `otherwise` is the tone if it is not contained.
    pub(crate) fn state(
        &self,
        at: &RequestContext,
        subject: &v1::Target,
        lineage: &LineageTrace,
        otherwise: Tone,
    ) -> Html {
        let is_contained = self
            .get()
            .is_some_and(|known| known.state_of(subject).is_contained() == Some(true));

        // Before the ledger stops sessions that only reported a credential themselves, the
        // containment of that credential can leave some running.
        let may_act = |(id, run): &(&String, &SessionNode)| {
            let state = self.get().and_then(|known| {
                known
                    .state_of(&at.target(TargetKind::Session, id))
                    .is_contained()
            });
            let is_covered = Feature::SelfReportedCredentials.is_in(at.roles.apply_version)
                || run.observed_credentials.contains(&subject.id);
            run.credentials.contains(&subject.id) && !run.has_ended && !state.unwrap_or(is_covered)
        };
        let still_running: Vec<_> = lineage
            .sessions
            .iter()
            .filter(may_act)
            .map(|(id, _)| id.as_str())
            .collect();

        if subject.kind() == TargetKind::Credential
            && !still_running.is_empty()
            && (is_contained || verified_containment(subject, lineage).is_some())
        {
            let stopped = html! {
                strong { "Partly stopped. " }
                "The ledger denies only the events that name " (at.named_target(subject)) "."
            };
            return html! {
                (note(Tone::Open, stopped))
                (continuing(at, "continue", &still_running))
            };
        }

        let containment = |id: u64| {
            let address = at.link("/incident", "containment", id);
            html! { a href=(address) { "Containment " (id) } }
        };
        if let Some(WithBasis {
            value: VerifiedContainment { index, change },
            basis,
        }) = verified_containment(subject, lineage)
        {
            let message = html! {
                strong { "Stopped. " }
                (containment(change.containment_id)) " covers " (at.named_target(subject))
                " since entry " (at.entry(index)) " (" (words(change.action())) ": "
                (text(&change.reason)) "). " (html::basis(&basis))
            };
            if subject.kind() != TargetKind::Tenant
                && lineage.is_complete()
                && lineage.sessions.is_empty()
            {
                return note(
                    Tone::Open,
                    html! { (message) " No event here names it, so this may stop nobody. Check the spelling." },
                );
            }
            let has_gap = at.connection().is_incomplete();
            return note(if has_gap { Tone::Open } else { Tone::Proven }, message);
        }

        self.show(|known| {
            let state = known.state_of(subject);
            let named = at.named_target(subject);

            let (tone, message) = match (state, state.main()) {
                (_, Some(main)) => {
                    let covered = known
                        .get(main.containment_id)
                        .and_then(|covering| Some((covering.subject()?, &covering.reason)));
                    let message = html! {
                        strong { "Stopped (unverified). " }
                        (containment(main.containment_id))
                        @if let Some((target, reason)) = covered {
                            " covers " (at.named_target(target))
                            " (" (words(main.action())) ": " (text(reason)) ")"
                        }
                        ". "
                    };
                    (Tone::Open, message)
                }
                (ContainmentState::NotContained, None) => {
                    let message = html! {
                        strong { "Not stopped. " }
                        "No containment covers " (named) ". "
                    };
                    (otherwise, message)
                }
                (ContainmentState::TooWide, None) => {
                    let message = html! {
                        strong { "Blocked. " }
                        "The ledger denies every event of " (named)
                        ": it has too many ancestors to check. "
                    };
                    (Tone::Open, message)
                }
                (ContainmentState::Unknown | ContainmentState::Contained(_), None) => {
                    let message = html! {
                        strong { "Unknown. " }
                        "No node has reported whether a containment covers " (named)
                        ". The nodes may need an upgrade. "
                    };
                    (Tone::Open, message)
                }
            };
            note(tone, html! { (message) (self.basis()) })
        })
    }

    /// Sessions as a tree, each with whether it may still act.
    pub(crate) fn sessions(
        &self,
        at: &RequestContext,
        lineage: &LineageTrace,
        tree: &[(usize, &str, &SessionNode)],
        none: &str,
    ) -> Html {
        let (shown, links) = at.pages("sessions", tree.len());
        let rows = html! {
            @for (depth, id, run) in tree.get(shown).unwrap_or_default() {
                tr data-key=(id) {
                    td {
                        @if *depth > 0 {
                            span.muted { ("\u{2003}".repeat(depth - 1)) "↳\u{a0}" }
                        }
                        (at.name(Dimension::Session, id))
                    }
                    td {
                        (at.name(Dimension::Agent, &run.agent)) " for "
                        (at.person(run.initiator.as_ref()))
                    }
                    td {
                        @if run.last.0 > 0 {
                            (html::time(run.last.1))
                        } @else {
                            span.muted { "none yet" }
                        }
                    }
                    td {
                        @let state = self.get().map_or(&ContainmentState::Unknown, |known| {
                            known.state_of(&at.target(TargetKind::Session, id))
                        });
                        @match (state, state.main()) {
                            (_, Some(main)) => { "containment " (main.containment_id) }
                            _ if run.has_ended => "ended",
                            (ContainmentState::NotContained, None) => {
                                (badge(Tone::Open, "may still act"))
                            }
                            (ContainmentState::TooWide, None) => "blocked",
                            (ContainmentState::Unknown | ContainmentState::Contained(_), None) => {
                                span.muted { "unknown" }
                            }
                        }
                    }
                }
            }
        };

        html! {
            (html::table(
                &["Session", "Actor", "Last event", "Reported status"],
                lineage.none(none),
                rows,
            ))
            (links)
        }
    }
}

/// Lists the sessions that a credential's containment does not stop, each with a button that does.
pub(crate) fn continuing(at: &RequestContext, verb: &str, sessions: &[&str]) -> Html {
    html! {
        @if !sessions.is_empty() {
            (note(
                Tone::Bad,
                html! {
                    strong { "These sessions " (verb) ". " }
                    "Only the agent itself reported that they use the credential, which stops a \
                     session only once the cluster is upgraded."
                },
            ))
            ul {
                @for id in sessions.iter().take(SESSIONS_SHOWN) {
                    li data-key=(id) {
                        (at.name(Dimension::Session, id)) " "
                        (decide(at, "revoke", id, "Revoke session"))
                    }
                }
            }
            @if sessions.len() > SESSIONS_SHOWN {
                p.muted { "And " (sessions.len() - SESSIONS_SHOWN) " more." }
            }
        }
    }
}

/// A button that leads to the preview of a command.
pub(crate) fn decide(
    at: &RequestContext,
    operation: &str,
    id: impl std::fmt::Display,
    label: impl maud::ToHtml,
) -> Html {
    decide_with(
        at,
        &QueryParams::single("do", operation).and("id", id),
        label,
    )
}

/// The same for a command with further terms.
pub(crate) fn decide_with(
    at: &RequestContext,
    query: &QueryParams,
    label: impl maud::ToHtml,
) -> Html {
    let address = at.address("/decide", query);
    let is_grave = matches!(
        query.text("do"),
        "revoke" | "agent" | "credential" | "person"
    );
    html! { a.button.grave[is_grave] data-key=(address) href=(address) { (label) } }
}
