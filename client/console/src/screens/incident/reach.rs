//! The blast radius of an incident, as expandable counts by kind, most sensitive first.

use std::cmp::Reverse;

use maud::{Html, html};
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
const KINDS: [Dimension; 6] = [
    Dimension::Resource,
    Dimension::Credential,
    Dimension::Agent,
    Dimension::System,
    Dimension::Server,
    Dimension::Tool,
];

pub(super) fn reach(at: &RequestContext, lineage: &LineageTrace) -> Html {
    let usage = lineage.usage();
    if usage.is_empty() {
        return html::empty(lineage.none("No events."));
    }

    let is_only_tried = |used: &KeyUsage| used.reached == 0 && used.blocked > 0;
    let has_blocked = KINDS
        .iter()
        .filter_map(|it| usage.get(it))
        .flatten()
        .any(|(_, it)| is_only_tried(it));
    let kinds = |is_blocked: bool| {
        html! {
            @for kind in KINDS {
                @let names = usage.get(&kind).into_iter().flatten();
                @let names: Vec<_> = names
                    .filter(|(_, used)| is_only_tried(used) == is_blocked)
                    .collect();
                @if !names.is_empty() {
                    (kind_table(at, lineage, kind, &names, is_blocked))
                }
            }
        }
    };

    html! {
        p { (lineage.call_counts(|_| true)) }
        @for quantity in lineage.quantities.phrases() {
            p.lead {
                strong { (quantity) }
                @if !lineage.is_complete() { " so far" }
            }
        }
        @let despite_block = lineage.quantities.despite_block().phrases();
        @if !despite_block.is_empty() {
            p { "Of that, " strong { (despite_block.join(" and ")) } " despite a block." }
        }
        (kinds(false))
        @if has_blocked {
            h3 { "Blocked, and never reached" }
            (kinds(true))
        }
    }
}

fn kind_table(
    at: &RequestContext,
    lineage: &LineageTrace,
    kind: Dimension,
    reached: &[(&String, &KeyUsage)],
    is_blocked: bool,
) -> Html {
    let mut worst_first = reached.to_vec();
    // Not by count: rows would reorder as events arrive.
    worst_first.sort_by_key(|(_, usage)| Reverse((usage.classification, usage.reached > 0)));

    let rows = html! {
        @for (name, usage) in worst_first.iter().take(NAMES_SHOWN) {
            tr data-key=(name) {
                td {
                    (at.name(kind, name))
                    @if usage.classification != v1::Classification::Unspecified {
                        " "
                        small { (words(usage.classification)) }
                    }
                }
                td { (html::number(usage.reached)) }
                td { (html::number(usage.blocked)) }
            }
        }
    };

    html! {
        details data-key={ (dimension_name(kind)) @if is_blocked { " blocked" } } {
            summary {
                strong { (lineage.total(reached.len(), dimension_name(kind))) }
                @for (class, tone) in [
                    (v1::Classification::Restricted, Tone::Bad),
                    (v1::Classification::Confidential, Tone::Open),
                ] {
                    @let count = reached
                        .iter()
                        .filter(|(_, usage)| usage.classification == class)
                        .count();
                    @if count > 0 {
                        " "
                        (badge(
                            if is_blocked { Tone::Plain } else { tone },
                            format!("{} {}", html::number(count), words(class)),
                        ))
                    }
                }
            }
            (table(&["Name", "Reached", "Blocked"], "", rows))
            @if reached.len() > NAMES_SHOWN {
                @let starts = lineage
                    .starts
                    .iter()
                    .fold(QueryParams::default(), |params, key| {
                        params.and(dimension_name(key.dimension), &key.value)
                    });
                p {
                    a href=(at.address("/lineage", &trace::below(starts))) { "View all in Lineage" }
                }
            }
        }
    }
}
