//! Unverified responses. Each records the node that sent it and that node's log size.

use anyhow::{Context as _, Result};
use maud::{Markup, Render, html};
use proofline_client::Link;
use proofline_proto::{logs, v1};

use super::{
    html::{self, Tone, sentence, text},
    visit::RequestContext,
};
use crate::{
    exit::{self, Exit},
    output::in_one_line,
};

/// An error, as a page shows it.
#[derive(Clone)]
pub(super) struct PageError {
    pub(super) exit: Exit,
    pub(super) text: String,
}

impl From<anyhow::Error> for PageError {
    fn from(error: anyhow::Error) -> Self {
        let hint = exit::hint(&error).map(|hint| format!(" {}", sentence(hint))).unwrap_or_default();
        Self { exit: Exit::of(&error), text: sentence(&in_one_line(&error)) + &hint }
    }
}

impl Render for PageError {
    fn render(&self) -> Markup {
        let (tone, lead) = match self.exit {
            Exit::ProvenWrong => (Tone::Bad, "Proven wrong. "),
            Exit::Denied => (Tone::Plain, "Your role does not show this. "),
            _ => (Tone::Open, "No answer. "),
        };
        html::note(tone, html! { strong { (lead) } (text(&self.text)) })
    }
}

/// The node that reported an unverified response, and its log size at the time.
#[derive(Clone)]
pub(super) struct ReportedBy {
    pub(super) node: String,
    pub(super) size: u64,
}

impl Render for ReportedBy {
    fn render(&self) -> Markup {
        html! { span.basis { "Word of " (html::node(&self.node)) ", until entry " (self.size.saturating_sub(1)) } }
    }
}

#[derive(Default)]
pub(super) enum Unverified<T> {
    #[default]
    Waiting,
    By(ReportedBy, T),
    Failed(PageError),
}

impl<T> Unverified<T> {
    pub(super) fn get(&self) -> Option<&T> {
        if let Self::By(_, answer) = self { Some(answer) } else { None }
    }

    /// Applies a change from the entry stream, and advances the reported size past `index`.
    pub(super) fn grow(&mut self, index: u64, change: impl FnOnce(&mut T)) {
        if let Self::By(word, answer) = self {
            word.size = word.size.max(index + 1);
            change(answer);
        }
    }

    pub(super) fn basis(&self) -> Markup {
        html! { @if let Self::By(word, _) = self { (word) } }
    }

    pub(super) fn show(&self, body: impl FnOnce(&T) -> Markup) -> Markup {
        match self {
            Self::Waiting => html::empty("Asking…"),
            Self::By(_, answer) => body(answer),
            Self::Failed(problem) => problem.render(),
        }
    }

    pub(super) fn panel(&self, title: &str, body: impl FnOnce(&T) -> Markup) -> Markup {
        html::panel(title, self.basis(), self.show(body))
    }
}

impl RequestContext {
    pub(super) fn word(&self, size: u64) -> ReportedBy {
        ReportedBy { node: self.connection().client.link().endpoint().to_owned(), size }
    }

    /// Most list responses carry no log size. They cover at least the checkpoint that the node had before the request.
    pub(super) async fn ask<T, E: Into<anyhow::Error>>(&self, question: impl Future<Output = Result<T, E>>) -> Unverified<T> {
        let asked = async {
            let before = self.published().await?;
            let answer = question.await.map_err(Into::<anyhow::Error>::into)?;
            let is_same_node = self.word(0).node == before.node;
            anyhow::Ok(Unverified::By(if is_same_node { before } else { self.word(self.published().await?.size.min(before.size)) }, answer))
        };
        asked.await.unwrap_or_else(|error| Unverified::Failed(error.into()))
    }

    pub(super) async fn published(&self) -> Result<ReportedBy> {
        let note = self.connection().with_short_timeout().client.checkpoint().await?;
        Ok(self.word(logs::note_size(&note).context("the node's checkpoint cannot be read")?))
    }

    pub(super) fn key(&self, dimension: v1::Dimension, value: &str) -> v1::Key {
        let tenant_id = if dimension == v1::Dimension::Collector { String::new() } else { self.tenant.clone() };
        v1::Key { dimension: dimension.into(), tenant_id, value: value.to_owned() }
    }

    /// Counts the entries of each key in all logs.
    pub(super) async fn count(&self, keys: &[v1::Key], since_unix_ns: u64) -> Result<Vec<v1::KeyCount>> {
        let (client, mut all) = (&self.connection().client, vec![v1::KeyCount::default(); keys.len()]);
        for log in 0..=client.newest_log() {
            for (keys, sums) in keys.chunks(1_000).zip(all.chunks_mut(1_000)) {
                let call = |link: Link| {
                    let request = v1::CountKeysRequest { keys: keys.to_vec(), since_unix_ns };
                    async move { link.browse_api().count_keys(request).await }
                };
                let counts = client.of_log(log).call(call).await?.counts;
                for (sum, count) in sums.iter_mut().zip(counts).filter(|(_, count)| count.entries > 0) {
                    *sum = v1::KeyCount { entries: sum.entries + count.entries, recent: sum.recent + count.recent, ..count };
                }
            }
        }
        Ok(all)
    }
}
