//! The parts of a page that come from the index. None has a proof, and each says how far the index
//! has come.

use anyhow::Result;
use maud::{Html, ToHtml as _, html};
use proofline_client::ErrorKind;
use proofline_index::{Coverage, IndexError, Indexed, TenantReader};

use crate::{
    context::RequestContext,
    html::{self, Tone, note, number, text},
    loadable::PageError,
};

/// The result of one read of the index.
#[derive(Default)]
pub(crate) enum IndexPart<T> {
    #[default]
    Loading,
    Ready(Indexed<T>),
    Failed(PageError),
}

impl RequestContext {
    pub(crate) async fn read_index<T: Send + 'static>(
        &self,
        queries: impl FnOnce(&TenantReader) -> Result<T, IndexError> + Send + 'static,
    ) -> IndexPart<T> {
        self.index_part(async { self.index().await?.read(queries).await }.await)
    }

    pub(crate) fn index_part<T>(&self, read: Result<Indexed<T>>) -> IndexPart<T> {
        read.map_or_else(
            |error| IndexPart::Failed(self.error(&error)),
            IndexPart::Ready,
        )
    }
}

impl<T> IndexPart<T> {
    pub(crate) fn get(&self) -> Option<&T> {
        if let Self::Ready(result) = self {
            Some(&result.value)
        } else {
            None
        }
    }

    pub(crate) fn coverage(&self) -> Option<&Coverage> {
        if let Self::Ready(result) = self {
            Some(&result.coverage)
        } else {
            None
        }
    }

    /// Returns whether reading again may give more.
    pub(crate) fn is_behind(&self) -> bool {
        self.coverage()
            .is_none_or(|coverage| coverage.behind > 0 || coverage.problem.is_some())
    }

    /// The text of an empty list. An index that lacks entries does not show that there is nothing.
    pub(crate) fn none<'a>(&self, complete: &'a str) -> &'a str {
        if self.coverage().is_some_and(Coverage::is_complete) {
            complete
        } else {
            "None in the entries that are indexed so far"
        }
    }

    pub(crate) fn basis(&self) -> Html {
        html! {
            @if let Self::Ready(result) = self {
                @let last = result.coverage.size.saturating_sub(1);
                span.basis title={ "Through entry " (last) } { "From the index" }
            }
        }
    }

    /// Says what the index lacks. A page shows this once, above its results.
    pub(crate) fn notice(&self) -> Html {
        let Self::Ready(Indexed { coverage, .. }) = self else {
            return html! {};
        };

        let read = coverage.read;
        let all = coverage.read + coverage.behind;

        html! {
            @if coverage.behind > 0 {
                p.note.open.behind data-key="behind" {
                    strong { "The index is catching up. " }
                    "It has read " (number(read)) " of " (html::count(all, "entry"))
                    ", so the newest are missing here. "
                    progress value=(read) max=(all) aria-label="Entries read" {}
                }
            }
            @if let Some((kind, problem)) = &coverage.problem {
                @let tone = if *kind == ErrorKind::ProvenWrong { Tone::Bad } else { Tone::Open };
                (note(
                    tone,
                    html! {
                        strong { "The index is not advancing. " }
                        (text(&html::sentence(problem)))
                    },
                ))
            }
            @for log in &coverage.missing_logs {
                (note(
                    Tone::Open,
                    html! {
                        strong { "Log " (log) " is not indexed in full. " }
                        "No node serves it, so its entries are missing here."
                    },
                ))
            }
        }
    }

    pub(crate) fn show(&self, body: impl FnOnce(&T) -> Html) -> Html {
        match self {
            Self::Loading => html::empty("Loading…"),
            Self::Ready(result) => body(&result.value),
            Self::Failed(error) => html! { div.behind { (error.to_html()) } },
        }
    }

    pub(crate) fn panel(&self, title: &str, body: impl FnOnce(&T) -> Html) -> Html {
        html::panel(title, self.basis(), self.show(body))
    }
}
