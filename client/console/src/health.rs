//! Whether the cluster works, as the overview and the Cluster page say it.

use maud::{Html, html};
use proofline_client::ErrorKind;
use proofline_views::cluster::{self, ClusterStatus};

use crate::{
    context::RequestContext,
    html::{self, Tone, note, text},
    loadable::Loadable,
};

#[derive(Default)]
pub(crate) struct Health {
    pub(crate) status: Loadable<ClusterStatus>,
    /// For a reader who may not see the status: the nodes that do not answer, and all nodes.
    silent: Option<(usize, usize)>,
}

impl Health {
    pub(crate) async fn load(at: &RequestContext) -> Self {
        let connection = &at.connection().with_short_timeout();
        let status = at.fetch(cluster::status(connection)).await;

        let mut silent = None;
        if matches!(&status, Loadable::Failed(error) if error.kind == ErrorKind::Denied) {
            let nodes: Vec<_> = connection.client.each_node().collect();
            let answers =
                futures::future::join_all(nodes.iter().map(|node| node.checkpoint())).await;
            silent = Some((
                answers.iter().filter(|it| it.is_err()).count(),
                answers.len(),
            ));
        }
        Self { status, silent }
    }

    pub(crate) fn may_see_status(&self) -> bool {
        self.silent.is_none()
    }

    /// Renders the outage and the warnings, if there are any.
    pub(crate) fn notices(&self) -> Html {
        html! {
            div role="alert" data-key="health" {
                @match (&self.status, self.silent) {
                    (Loadable::Loading, _) | (_, Some((0, _))) => {}
                    (_, Some((silent, all))) => (note(Tone::Bad, format!("{silent} of {all} nodes do not answer."))),
                    (Loadable::Failed(error), None) => (note(Tone::Bad, html! {
                        strong { "The state of the cluster is unknown. " } (text(&error.text))
                    })),
                    (Loadable::Ready(status), None) => {
                        @for problem in status.problems() { (note(Tone::Bad, text(&html::sentence(&problem)))) }
                        @for caution in status.cautions() { (note(Tone::Open, text(&html::sentence(&caution)))) }
                    }
                }
            }
        }
    }
}
