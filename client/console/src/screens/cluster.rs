//! Cluster: nodes, checkpoints, witnesses, outlets and quotas. A role for one tenant sees
//! everything except node status.

use std::collections::BTreeMap;

use anyhow::Result;
use maud::{Markup, html};
use proofline_ledger::limits::EVENTS_PER_HOUR_DEFAULT;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::VerifiedCheckpoint;
use proofline_views::{
    self as views, Basis,
    clock::{SECOND_NS, now_ns},
    cluster::ClusterStatus,
    collector::CollectorActivity,
    outlet::OutletList,
};

use crate::{
    context::RequestContext,
    forecast,
    html::{self, Tone, badge, note, panel, table, text, text_or, time},
    layout::PageContent,
    loadable::{Loadable, PageError},
    shell::CommandLine,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct ClusterScreen {
    loaded_unix_s: u64,
    status: Loadable<ClusterStatus>,
    checkpoints: BTreeMap<String, Result<VerifiedCheckpoint, PageError>>,
    cosigners: Vec<String>,
    outlets: Loadable<OutletList>,
    collectors: Loadable<Vec<CollectorActivity>>,
}

impl Screen for ClusterScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        let connection = &view.connection().with_short_timeout();
        let policy = &view.connection().policy()?;
        view.update(|screen| {
            screen.loaded_unix_s = now_ns() / SECOND_NS;
            screen.cosigners = policy
                .witnesses()
                .map(|(name, _)| name.to_owned())
                .collect();
        });

        let nodes: Vec<_> = connection.client.each_node().collect();
        let checkpoints = nodes.into_iter().map(|node| async move {
            let checked = async {
                let note = node.checkpoint().await?;
                connection.compare(&note).await?;
                anyhow::Ok(node.trusted(policy, &note).await?)
            };
            let checked = checked.await.map_err(|error| view.error(&error));
            view.update(|screen| {
                screen
                    .checkpoints
                    .insert(node.link().endpoint().to_owned(), checked)
            });
        });

        tokio::join!(
            futures::future::join_all(checkpoints),
            view.fill(
                |screen| &mut screen.status,
                view.fetch(views::cluster::status(connection))
            ),
            view.fill(
                |screen| &mut screen.outlets,
                view.fetch(views::outlet::list(&view.tenant, connection))
            ),
            view.fill(
                |screen| &mut screen.collectors,
                view.fetch(CollectorActivity::load(&view.tenant, view.connection()))
            ),
        );
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let verified = html! {
            span.basis {
                "Verified against your trust policy at " (time(self.loaded_unix_s * SECOND_NS))
            }
        };
        let body = html! {
            div.columns {
                (panel("Checkpoints by node", verified.clone(), self.checkpoints()))
                (panel("Cosigners and witnesses", verified, self.witnesses()))
            }
            (self.status.panel("Nodes", nodes))
            (self.outlets.panel("Outlets", outlets))
            (self.collectors.panel("Collectors and quotas", |collectors| quotas(at, collectors)))
        };

        let lines = vec![
            CommandLine::new("evidence checkpoint"),
            CommandLine::new("cluster status"),
            at.line("cluster outlet list"),
            at.line("access collector list"),
        ];
        PageContent {
            title: "Cluster".to_owned(),
            body,
            lines,
        }
    }
}

impl ClusterScreen {
    fn age(&self, unix_s: u64) -> String {
        html::duration(self.loaded_unix_s.saturating_sub(unix_s) * SECOND_NS)
    }

    fn checkpoints(&self) -> Markup {
        let rows = html! {
            @for (node, checked) in &self.checkpoints {
                tr data-key=(node) {
                    td.tight { (html::node(node)) }
                    @match checked {
                        Ok(checkpoint) => {
                            td { (html::basis(&Basis::Verified { size: checkpoint.size.0 })) }
                            td {
                                @if let Some(unix_s) = checkpoint
                                    .cosigners
                                    .iter()
                                    .map(|cosigner| cosigner.unix_s)
                                    .min()
                                {
                                    (self.age(unix_s))
                                }
                            }
                        }
                        Err(problem) => td colspan="2" { (problem) },
                    }
                }
            }
        };

        table(&["Node", "Checkpoint", "Age"], "Loading…", rows)
    }

    fn witnesses(&self) -> Markup {
        let newest = self
            .checkpoints
            .values()
            .flatten()
            .max_by_key(|checkpoint| (checkpoint.size, checkpoint.cosigners.len()));
        let rows = html! {
            @for name in &self.cosigners {
                tr {
                    td { (text(name)) }
                    td {
                        @match newest.map(|checkpoint| {
                            checkpoint
                                .cosigners
                                .iter()
                                .find(|cosigner| cosigner.name == *name)
                        }) {
                            Some(Some(cosigner)) => {
                                "cosigned " (self.age(cosigner.unix_s)) " ago"
                            }
                            Some(None) => (badge(Tone::Open, "not cosigned")),
                            None => span.muted { "unknown" },
                        }
                    }
                }
            }
        };

        table(
            &["Cosigner", "Newest checkpoint"],
            "Your trust policy names no cosigners.",
            rows,
        )
    }
}

fn nodes(report: &ClusterStatus) -> Markup {
    let cluster = &report.status;
    let rows = html! {
        @for node in &cluster.nodes {
            tr {
                @for cell in views::cluster::row(node) {
                    td { (text(&cell)) }
                }
            }
        }
    };

    html! {
        @for problem in report.problems() {
            (note(Tone::Bad, text(&problem)))
        }
        p {
            (cluster.failure_tolerance) " of " (html::count(cluster.nodes.len(), "node"))
            " may still fail. Term " (cluster.term) ", apply version "
            (text(&views::cluster::version(cluster))) "."
        }
        (table(
            &[
                "Node",
                "Role",
                "Address",
                "Entries",
                "Checkpoint",
                "Raft log",
                "Clock",
                "Version",
                "Error",
            ],
            "",
            rows,
        ))
    }
}

fn outlets(all: &OutletList) -> Markup {
    let rows = html! {
        @for outlet in &all.outlets {
            @let [id, _, kind, endpoint, _, pending, last] = views::outlet::row(outlet);
            tr {
                @for cell in [id, kind, endpoint, pending, last.to_lowercase()] {
                    td { (text(&cell)) }
                }
                td {
                    @if outlet.state() == v1::OutletState::Active { "active " }
                    (forecast::problems(outlet))
                    @if outlet.dropped > 0 {
                        (badge(Tone::Bad, format!("{} dropped", outlet.dropped)))
                    }
                }
            }
        }
    };

    table(
        &[
            "Outlet",
            "Kind",
            "Endpoint",
            "Queued",
            "Last delivery",
            "State",
        ],
        "No outlets.",
        rows,
    )
}

fn quotas(at: &RequestContext, collectors: &[CollectorActivity]) -> Markup {
    let rows = html! {
        @for collector in collectors {
            @let own_quota = collector.registration.events_per_hour;
            @let quota = if own_quota > 0 { own_quota } else { EVENTS_PER_HOUR_DEFAULT };
            tr {
                td { (at.name(Dimension::Collector, &collector.registration.collector_id)) }
                td { (last_entry(collector)) }
                td {
                    (html::number(collector.count.recent))
                    @if collector.count.recent >= quota - quota / 5 {
                        " " (badge(Tone::Open, "near quota"))
                    }
                }
                td { (html::number(quota)) }
            }
        }
    };

    table(
        &[
            "Collector",
            "Last entry",
            "Entries this hour",
            "Quota (events per hour)",
        ],
        "No collectors.",
        rows,
    )
}

fn last_entry(collector: &CollectorActivity) -> Markup {
    if collector.count.last_unix_ns == 0 {
        text_or("", "none")
    } else {
        time(collector.count.last_unix_ns)
    }
}
