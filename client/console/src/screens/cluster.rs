//! Cluster: nodes, checkpoints, witnesses, outlets and quotas. A role for one tenant sees
//! everything except node status.

use crate::health::Health;
use proofline_client::ErrorKind;
use proofline_verifier::escape;
use std::collections::BTreeMap;

use anyhow::Result;
use maud::{Html, html};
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
    html::{self, Tone, badge, panel, table, text, text_or, time},
    layout::PageContent,
    loadable::{Loadable, PageError},
    shell::CommandLine,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct ClusterScreen {
    loaded_unix_s: u64,
    health: Health,
    checkpoints: BTreeMap<String, Result<VerifiedCheckpoint, PageError>>,
    cosigners: Vec<String>,
    outlets: Loadable<OutletList>,
    collectors: Loadable<Vec<CollectorActivity>>,
}

impl Screen for ClusterScreen {
    const IS_LIVE: bool = false;
    const IS_POLLED: bool = true;

    async fn tick(view: &View<Self>) {
        // It fails only without a policy, as it did at first.
        drop(Self::load(view).await);
    }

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
            view.fill(|screen| &mut screen.health, Health::load(view)),
            view.fill(
                |screen| &mut screen.outlets,
                view.fetch(views::outlet::list(&view.tenant, connection))
            ),
            view.fill(
                |screen| &mut screen.collectors,
                view.fetch(CollectorActivity::load(&view.tenant, connection))
            ),
        );
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let verified = html! {
            span.basis {
                @if self.checkpoints.values().any(Result::is_ok) { "Verified against your trust policy" } @else { "No node has answered" }
                " at " (time(self.loaded_unix_s * SECOND_NS))
            }
        };
        let body = html! {
            (self.health.notices())
            div.columns {
                (panel("Checkpoints by node", verified.clone(), self.checkpoints()))
                (panel("Cosigners and witnesses", verified, self.witnesses()))
            }
            @if self.health.may_see_status() {
                (self.health.status.panel("Nodes", nodes))
            } @else {
                (panel("Nodes", html! {}, html::empty("Their details need a role for all tenants.")))
            }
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
    fn name_of<'a>(&'a self, endpoint: &'a str) -> &'a str {
        let address = html::node(endpoint);
        let mut nodes = self
            .health
            .status
            .get()
            .into_iter()
            .flat_map(|it| &it.status.nodes);
        let named = nodes.find(|node| {
            views::cluster::row(node)
                .iter()
                .any(|cell| html::node(cell) == address)
        });
        named.map_or(address, |node| &node.name)
    }

    fn age(&self, unix_s: u64) -> String {
        html::duration(self.loaded_unix_s.saturating_sub(unix_s) * SECOND_NS)
    }

    fn checkpoints(&self) -> Html {
        let rows = html! {
            @for (node, checked) in &self.checkpoints {
                tr data-key=(node) {
                    td.tight { (text(self.name_of(node))) }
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
                        Err(problem) if problem.kind == ErrorKind::Unreachable => {
                            td colspan="2" title=(escape(&problem.text)) { (badge(Tone::Bad, "does not answer")) }
                        }
                        Err(problem) => td colspan="2" { (problem) },
                    }
                }
            }
        };

        table(&["Node", "Checkpoint", "Age"], "Loading…", rows)
    }

    fn witnesses(&self) -> Html {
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

fn nodes(report: &ClusterStatus) -> Html {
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

fn outlets(all: &OutletList) -> Html {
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

fn quotas(at: &RequestContext, collectors: &[CollectorActivity]) -> Html {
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

fn last_entry(collector: &CollectorActivity) -> Html {
    if collector.count.last_unix_ns == 0 {
        text_or("", "none")
    } else {
        time(collector.count.last_unix_ns)
    }
}
