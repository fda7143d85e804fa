//! The effect of a containment: each outlet's delivery result, and the actions that ran despite the block.

use std::collections::BTreeMap;

use anyhow::Result;
use maud::{Markup, html};
use proofline_client::Link;
use proofline_ledger::foretell;
use proofline_proto::v1;
use proofline_verifier::LogEntry;

use crate::command::console::{
    forecast,
    html::{self, Tone, badge, note, table, text, words},
    said::Unverified,
    trail::is_refused,
    visit::RequestContext,
};
use crate::describe::delay;

const CARRIED_OUT_SHOWN: usize = 20;

#[derive(Clone, Default)]
pub(super) struct Effect {
    /// The last entry that was read.
    after_index: u64,
    denied: u64,
    allowed: u64,
    rejected: u64,
    /// Denied actions that ran anyway, by intent index, with the index of the outcome that reports it.
    carried_out: BTreeMap<u64, (u64, v1::DeniedAction)>,
    /// The newest result of each message, with the time since the containment.
    deliveries: BTreeMap<(u64, u32, String), (v1::OutletDelivery, u64)>,
}

impl Effect {
    pub(super) async fn continued(mut self, at: &RequestContext, containment_id: u64) -> Result<Self> {
        loop {
            let after_index = self.after_index;
            let call = |link: Link| {
                let request = v1::AfterContainmentRequest { tenant_id: at.tenant.clone(), containment_id, after_index, page_size: 0 };
                async move { link.control_api().after_containment(request).await }
            };
            let page = at.connection().client.call(call).await?;
            page.entries.into_iter().try_for_each(|entry| self.add(entry))?;
            if page.next_after <= after_index {
                return Ok(self);
            }
            self.after_index = page.next_after;
        }
    }

    fn add(&mut self, after: v1::AfterEntry) -> Result<()> {
        let entry = LogEntry::parse(&after.entry)?;
        self.after_index = after.index;
        match &entry.body {
            v1::entry_core::Body::OutletDelivery(it) => {
                drop(self.deliveries.insert((it.entry_index, it.ordinal, it.outlet_id.clone()), (it.clone(), after.delay_ns)))
            }
            v1::entry_core::Body::Rejection(_) => self.rejected += 1,
            _ if is_refused(&entry) => self.denied += 1,
            _ => self.allowed += 1,
        }
        if let Some(action) = after.carried_out {
            self.carried_out.entry(action.intent_index).or_insert((after.index, action));
        }
        Ok(())
    }

    pub(super) fn show(
        &self,
        at: &RequestContext,
        case: &v1::ContainmentSummary,
        session: Option<&v1::SessionSummary>,
        outlets: &Unverified<Vec<v1::OutletStatus>>,
    ) -> Markup {
        html! {
            @if case.released_by_index != 0 { (note(Tone::Open, format!("Entry {} released this containment.", case.released_by_index))) }
            div.columns {
                div { h3 { "What each receiver answered" } (outlets.show(|all| self.answers(case, &session.cloned().unwrap_or_default(), all))) }
                div { h3 { "What was carried out all the same" } (self.went_on(at)) }
            }
        }
    }

    fn answers(&self, case: &v1::ContainmentSummary, session: &v1::SessionSummary, outlets: &[v1::OutletStatus]) -> Markup {
        let release = (case.released_by_index != 0).then_some(v1::ContainmentChange::Released);
        let change = |of: v1::ContainmentChange| v1::Containment {
            change: of.into(),
            action: case.action,
            targets: case.targets.clone(),
            ..Default::default()
        };
        let changes: Vec<_> = [v1::ContainmentChange::Began].into_iter().chain(release).map(change).collect();
        let due = |outlet| {
            changes
                .iter()
                .flat_map(|it| foretell(outlet, it, session))
                .filter(|it| matches!(it, proofline_ledger::SignalRoute::Here(_)))
                .count()
        };
        // An outlet may have been removed since. Under a kill switch for all tenants, an unlisted one is another tenant's.
        let is_own = case.targets.iter().all(|it| it.tenant_id != "*");
        let mut known: BTreeMap<_, _> = self.deliveries.keys().filter(|_| is_own).map(|(_, _, id)| (id, None)).collect();
        known.extend(outlets.iter().filter_map(|status| status.outlet.as_ref().map(|it| (&it.outlet_id, Some((status, due(it)))))));
        let rows = html! {
            @for (id, listed) in known {
                @let answers: Vec<_> = self.deliveries.values().filter(|(it, _)| it.outlet_id == *id).collect();
                tr data-key=(id) {
                    td { (text(id)) }
                    td {
                        @for (it, after_ns) in &answers {
                            div { @if release.is_some() && it.entry_index > case.released_by_index { "The release: " } (answer(it, *after_ns)) }
                        }
                        @if let Some((status, _)) = listed.filter(|(_, due)| answers.len() < *due) {
                            (badge(Tone::Open, "no answer recorded")) " " (forecast::trouble(status))
                            @if status.state_by_index > case.cause_index { "The outlet was registered or changed after the containment." }
                            @if status.dropped > 0 { " It has dropped " (html::count(status.dropped, "message")) "." }
                        } @else if answers.is_empty() { span.muted { "It gets no message." } }
                    }
                }
            }
        };
        table(&["Outlet", "Answer"], "No outlet is registered, so no other system has heard of it.", rows)
    }

    fn went_on(&self, at: &RequestContext) -> Markup {
        html! {
            @if self.allowed > 0 { (note(Tone::Bad, format!("The ledger allowed {} under this containment.", html::count(self.allowed, "event")))) }
            @if self.carried_out.is_empty() { p { "No collector has reported a denied action as carried out." } } @else {
                (note(Tone::Bad, html! { strong { (html::count(self.carried_out.len(), "denied action")) " carried out. " } "Stop the agent where it runs." }))
                ul {
                    @for (outcome, it) in self.carried_out.values().take(CARRIED_OUT_SHOWN) { li { (at.entry(*outcome)) " " (text(&it.tool)) " " (text(&it.resource)) } }
                }
            }
            p.muted { (html::count(self.denied, "event")) " denied" @if self.rejected > 0 { ", and " (self.rejected) " rejected after a seal" } "." }
        }
    }
}

fn answer(delivery: &v1::OutletDelivery, after_ns: u64) -> Markup {
    html! {
        @match delivery.result() {
            v1::DeliveryResult::Delivered => (badge(Tone::Plain, "acknowledged")),
            v1::DeliveryResult::DeadLetter => (badge(Tone::Bad, "failed, given up")),
            other => (badge(Tone::Bad, format!("failing: {}", words(other)))),
        }
        @if delivery.http_status != 0 { " HTTP " (delivery.http_status) } " " (text(&delivery.error)) " after " (delay(after_ns))
    }
}
