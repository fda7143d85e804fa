//! Cluster: nodes, checkpoints, witnesses, outlets and quotas. A role for one tenant sees everything except node status.

use std::collections::BTreeMap;

use anyhow::Result;
use maud::{Markup, html};
use proofline_client::Link;
use proofline_ledger::limits::EVENTS_PER_HOUR_DEFAULT;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{LogEntry, VerifiedCheckpoint};

use crate::command::console::{
    forecast,
    frame::PageContent,
    html::{self, HOUR_NS, SECOND_NS, Tone, badge, note, panel, table, text, text_or, time},
    said::{PageError, Unverified},
    shell::CommandLine,
    trail::action_of,
    view::{Screen, View},
    visit::RequestContext,
};
use crate::command::{
    access::collector::collectors,
    approval::now_ns,
    cluster::{outlet, status},
};

/// A collector, with its entry count in the current quota hour.
pub(super) struct CollectorActivity {
    pub(super) registration: v1::RegisterCollector,
    pub(super) count: v1::KeyCount,
}

pub(super) async fn collector_activity(at: &RequestContext) -> Result<Vec<CollectorActivity>> {
    let listed = collectors(&at.tenant, at.connection()).await?;
    let active: Vec<_> = listed.into_iter().filter(|it| it.revoked_at_index == 0).filter_map(|it| it.registration).collect();
    let keys: Vec<_> = active.iter().map(|it| at.key(Dimension::Collector, &it.collector_id)).collect();
    let counts = at.count(&keys, now_ns() / HOUR_NS * HOUR_NS).await?;
    Ok(active.into_iter().zip(counts).map(|(registration, count)| CollectorActivity { registration, count }).collect())
}

impl CollectorActivity {
    pub(super) fn add(all: &mut Vec<Self>, entry: &LogEntry) {
        if let Some(v1::command::Action::RegisterCollector(registration)) = action_of(entry)
            && all.iter().all(|it| it.registration.collector_id != registration.collector_id)
        {
            all.push(Self { registration, count: v1::KeyCount { last_unix_ns: entry.committed_unix_ns, ..Default::default() } });
        }
        let v1::entry_core::Body::Event(v1::RecordedEvent { at: Some(at), .. }) = &entry.body else { return };
        for it in all.iter_mut().filter(|it| it.registration.collector_id == at.collector_id) {
            it.count.last_unix_ns = it.count.last_unix_ns.max(entry.committed_unix_ns);
        }
    }

    pub(super) fn last(&self) -> Markup {
        if self.count.last_unix_ns == 0 { text_or("", "none") } else { time(self.count.last_unix_ns) }
    }
}

#[derive(Default)]
pub(super) struct ClusterScreen {
    asked_unix_s: u64,
    status: Unverified<v1::ClusterStatusResponse>,
    checkpoints: BTreeMap<String, Result<VerifiedCheckpoint, PageError>>,
    cosigners: Vec<String>,
    outlets: Unverified<Vec<v1::OutletStatus>>,
    collectors: Unverified<Vec<CollectorActivity>>,
}

impl Screen for ClusterScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        let (connection, policy) = (&view.connection().with_short_timeout(), &view.connection().policy()?);
        view.update(|it| {
            (it.asked_unix_s, it.cosigners) = (now_ns() / SECOND_NS, policy.witnesses().map(|(name, _)| name.to_owned()).collect())
        });
        let nodes: Vec<_> = (0..connection.client.links().len()).filter_map(|place| connection.client.pinned(place)).collect();
        let checkpoints = nodes.into_iter().map(|node| async move {
            let checked = async {
                let note = node.checkpoint().await?;
                connection.compare(&note).await?;
                anyhow::Ok(node.trusted(policy, &note).await?)
            };
            let checked = checked.await.map_err(PageError::from);
            view.update(|it| it.checkpoints.insert(node.link().endpoint().to_owned(), checked));
        });
        let status = |link: Link| async move { link.control_api().cluster_status(v1::ClusterStatusRequest {}).await };
        tokio::join!(
            futures::future::join_all(checkpoints),
            view.fill(|it| &mut it.status, view.ask(connection.client.call(status))),
            view.fill(|it| &mut it.outlets, view.ask(outlet::outlets(&view.tenant, connection))),
            view.fill(|it| &mut it.collectors, view.ask(collector_activity(view))),
        );
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let verified = html! { span.basis { "Verified against your policy at " (time(self.asked_unix_s * SECOND_NS)) } };
        let body = html! {
            div.columns { (panel("Checkpoint at each node", verified.clone(), self.checkpoints())) (panel("Cosigners and witnesses", verified, self.witnesses())) }
            (self.status.panel("Nodes", |it| nodes(it, self.asked_unix_s)))
            (self.outlets.panel("Outlets", |it| outlets(it)))
            (self.collectors.panel("Collectors and quotas", |it| quotas(at, it)))
        };
        let lines = vec![
            CommandLine::new("evidence checkpoint"),
            CommandLine::new("cluster status"),
            at.line("cluster outlet list"),
            at.line("access collector list"),
        ];
        PageContent { title: "Cluster".to_owned(), body, lines }
    }
}

impl ClusterScreen {
    fn age(&self, unix_s: u64) -> String {
        html::duration(self.asked_unix_s.saturating_sub(unix_s) * SECOND_NS)
    }

    fn checkpoints(&self) -> Markup {
        let rows = html! {
            @for (node, checked) in &self.checkpoints {
                tr data-key=(node) {
                    td.tight { (html::node(node)) }
                    @match checked {
                        Ok(it) => {
                            td { (badge(Tone::Proven, format!("Proven until entry {}", it.size.0.saturating_sub(1)))) }
                            td { @if let Some(unix_s) = it.cosigners.iter().map(|by| by.unix_s).min() { (self.age(unix_s)) } }
                        }
                        Err(problem) => td colspan="2" { (problem) },
                    }
                }
            }
        };
        table(&["Node", "Checkpoint", "Age"], "Asking…", rows)
    }

    fn witnesses(&self) -> Markup {
        let newest = self.checkpoints.values().flatten().max_by_key(|it| (it.size, it.cosigners.len()));
        let rows = html! {
            @for name in &self.cosigners {
                tr {
                    td { (text(name)) }
                    td {
                        @match newest.map(|it| it.cosigners.iter().find(|by| by.name == *name)) {
                            Some(Some(by)) => { "cosigned it " (self.age(by.unix_s)) " ago" }
                            Some(None) => (badge(Tone::Open, "has not cosigned it")),
                            None => span.muted { "not known" },
                        }
                    }
                }
            }
        };
        table(&["Named in your policy", "The newest checkpoint"], "Your policy names no cosigner.", rows)
    }
}

fn nodes(cluster: &v1::ClusterStatusResponse, now_s: u64) -> Markup {
    let rows = html! { @for node in &cluster.nodes { tr { @for cell in status::row(node) { td { (text(&cell)) } } } } };
    html! {
        @for trouble in status::problems(cluster, now_s) { (note(Tone::Bad, text(&trouble))) }
        p { (cluster.failure_tolerance) " of " (html::count(cluster.nodes.len(), "node")) " may still fail. Term " (cluster.term) ", apply version " (text(&status::version(cluster))) "." }
        (table(&["Node", "Role", "Address", "Entries", "Checkpoint", "Raft log", "Clock", "Version", "Error"], "", rows))
    }
}

fn outlets(all: &[v1::OutletStatus]) -> Markup {
    let rows = html! {
        @for it in all {
            @let [id, _, kind, endpoint, _, waiting, last] = outlet::row(it);
            tr {
                @for cell in [id, kind, endpoint, waiting, last.to_lowercase()] { td { (text(&cell)) } }
                td {
                    @if it.state() == v1::OutletState::Active { "active " } (forecast::trouble(it))
                    @if it.dropped > 0 { (badge(Tone::Bad, format!("{} dropped", it.dropped))) }
                }
            }
        }
    };
    table(&["Outlet", "Kind", "Endpoint", "Waiting", "Last delivery", "State"], "The node lists no outlet for this tenant.", rows)
}

fn quotas(at: &RequestContext, collectors: &[CollectorActivity]) -> Markup {
    let rows = html! {
        @for it in collectors {
            @let quota = Some(it.registration.events_per_hour).filter(|own| *own > 0).unwrap_or(EVENTS_PER_HOUR_DEFAULT);
            tr {
                td { (at.name(Dimension::Collector, &it.registration.collector_id)) } td { (it.last()) }
                td { (html::number(it.count.recent)) @if it.count.recent >= quota - quota / 5 { " " (badge(Tone::Open, "near its quota")) } }
                td { (html::number(quota)) }
            }
        }
    };
    table(
        &["Collector", "Last entry", "Entries in this hour", "Events allowed per hour"],
        "The node lists no collector for this tenant.",
        rows,
    )
}
