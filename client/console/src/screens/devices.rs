//! Devices: the machines whose coding agents may be unguarded, and those that have fallen silent.

use anyhow::Result;
use maud::{Html, html};
use proofline_views::review::{Device, SILENT_AFTER_DAYS, devices};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, number, text, time},
    icon::Icon,
    layout::PageContent,
    loadable::Loadable,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct DevicesScreen {
    devices: Loadable<Vec<Device>>,
}

impl Screen for DevicesScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        let query = devices(
            [view.tenant.as_str()],
            "console: devices",
            view.connection(),
        );
        view.fill(|screen| &mut screen.devices, view.fetch(query))
            .await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        PageContent {
            title: "Devices".to_owned(),
            body: self
                .devices
                .panel("Coding agents on people's machines", |all| list(at, all)),
            lines: vec![at.line("review coverage")],
        }
    }
}

fn list(at: &RequestContext, all: &[Device]) -> Html {
    if all.is_empty() {
        return html::blank(
            Icon::Device,
            "No device has reported",
            "A machine reports its coding agents once somebody has connected one of them, or has \
             signed in there.",
        );
    }

    let mut sorted: Vec<_> = all.iter().collect();
    sorted.sort_by_key(|device| !device.needs_attention());
    let attention = sorted.partition_point(|device| device.needs_attention());

    let (shown, links) = at.pages("keys", sorted.len());
    let rows = html! {
        @for device in sorted.get(shown).unwrap_or_default() { (row(at, device)) }
    };
    html! {
        p {
            strong { (number(attention)) " of " (number(all.len())) }
            " have an agent that may be unguarded, or have not reported for "
            (SILENT_AFTER_DAYS) " days. Each report is the machine's own claim."
        }
        (html::brief_table(&["Person", "Device", "Agents", "Last report", "Entry"], &["Last report", "Entry"], "", rows))
        (links)
    }
}

fn row(at: &RequestContext, device: &Device) -> Html {
    let (issuer, subject) = proofline_views::names::split_person(&device.person);
    let person = proofline_proto::v1::Principal {
        issuer: issuer.to_owned(),
        subject: subject.to_owned(),
        ..Default::default()
    };

    html! {
        tr {
            td { (at.person(Some(&person))) }
            td { (text(&device.id)) div.muted { (text(&device.system)) } }
            td {
                @for name in &device.unguarded { div { (text(name)) " " (badge(Tone::Bad, "unguarded")) } }
                @for name in &device.unknown { div { (text(name)) " " (badge(Tone::Open, "unknown")) } }
                @for name in &device.guarded { div { (text(name)) " " span.muted { "guarded" } } }
            }
            td {
                (time(device.reported_unix_ns.0))
                @if device.is_silent { " " (badge(Tone::Open, "silent")) }
            }
            td.tight { (at.entry(device.index.0)) }
        }
    }
}
