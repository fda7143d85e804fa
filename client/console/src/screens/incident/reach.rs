//! The blast radius of an incident, as expandable counts by kind, most sensitive first.

use std::{cmp::Reverse, collections::BTreeMap};

use maud::{Markup, html};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::dimension_name;
use proofline_views::lineage::KeyUsage;

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, table, words},
    params::QueryParams,
    trace::{self, LineageTrace},
};

const NAMES_SHOWN: usize = 25;
const KINDS: [Dimension; 6] =
    [Dimension::Resource, Dimension::Credential, Dimension::Agent, Dimension::System, Dimension::Server, Dimension::Tool];

pub(super) fn reach(at: &RequestContext, lineage: &LineageTrace) -> Markup {
    if lineage.reached.is_empty() {
        return html::empty(lineage.none("No events."));
    }
    html! {
        @for quantity in lineage.quantities.total().phrases() { p.lead { strong { (quantity) } @if !lineage.is_complete() { " so far" } } }
        @for kind in KINDS { @if let Some(reached) = lineage.reached.get(&kind) { (of_kind(at, lineage, kind, reached)) } }
    }
}

fn of_kind(at: &RequestContext, lineage: &LineageTrace, kind: Dimension, reached: &BTreeMap<String, KeyUsage>) -> Markup {
    let mut worst_first: Vec<_> = reached.iter().collect();
    // Not by count: rows would reorder as events arrive.
    worst_first.sort_by_key(|(_, it)| Reverse((it.classification, it.allowed > 0)));
    let rows = html! {
        @for (name, it) in worst_first.iter().take(NAMES_SHOWN) {
            tr data-key=(name) {
                td { (at.name(kind, name)) @if it.classification != v1::Classification::Unspecified { " " small { (words(it.classification)) } } }
                td { (html::number(it.allowed)) } td { (html::number(it.refused)) }
            }
        }
    };
    html! {
        details data-key=(dimension_name(kind)) {
            summary {
                strong { (lineage.total(reached.len(), dimension_name(kind))) }
                @for (class, tone) in [(v1::Classification::Restricted, Tone::Bad), (v1::Classification::Confidential, Tone::Open)] {
                    @let count = reached.values().filter(|it| it.classification == class).count();
                    @if count > 0 { " " (badge(tone, format!("{} {}", html::number(count), words(class)))) }
                }
            }
            (table(&["Name", "Allowed events", "Blocked events"], "", rows))
            @if reached.len() > NAMES_SHOWN {
                @let starts = lineage.starts.iter().fold(QueryParams::default(), |params, key| params.and(dimension_name(key.dimension), &key.value));
                p { a href=(at.address("/lineage", &trace::below(starts))) { "View all in Lineage" } }
            }
        }
    }
}
