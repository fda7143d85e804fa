//! The parts of a page that load separately, and the errors that they end with.

use anyhow::Result;
use maud::{Html, ToHtml, html};
use proofline_client::ErrorKind;
use proofline_views::{WithBasis, error};

use crate::{
    context::RequestContext,
    html::{self, Tone, sentence, text},
};

/// An error, as a page shows it.
#[derive(Clone)]
pub(crate) struct PageError {
    pub(crate) kind: ErrorKind,
    pub(crate) text: String,
}

impl ToHtml for PageError {
    fn append_html_to(&self, output: &mut maud::Output) {
        let (tone, lead) = match self.kind {
            ErrorKind::ProvenWrong => (Tone::Bad, "Proven wrong. "),
            ErrorKind::Denied => (Tone::Plain, "Access denied. "),
            ErrorKind::Undecided | ErrorKind::Unreachable | ErrorKind::Failed => {
                (Tone::Open, "Could not load. ")
            }
        };
        output.push(html::note(
            tone,
            html! {
                strong { (lead) }
                (text(&self.text))
            },
        ));
    }
}

/// The result of one read.
#[derive(Default)]
pub(crate) enum Loadable<T> {
    #[default]
    Loading,
    Ready(WithBasis<T>),
    Failed(PageError),
}

impl<T> Loadable<T> {
    pub(crate) fn get(&self) -> Option<&T> {
        if let Self::Ready(result) = self {
            Some(result)
        } else {
            None
        }
    }

    /// Applies a change from the entry stream, and advances the basis past `index`.
    pub(crate) fn grow(&mut self, index: u64, change: impl FnOnce(&mut T)) {
        if let Self::Ready(result) = self {
            result.basis.advance(index);
            change(result);
        }
    }

    pub(crate) fn basis(&self) -> Html {
        html! {
            @if let Self::Ready(result) = self {
                span.basis { (html::basis(&result.basis)) }
            }
        }
    }

    pub(crate) fn show(&self, body: impl FnOnce(&T) -> Html) -> Html {
        match self {
            Self::Loading => html::empty("Loading…"),
            Self::Ready(result) => body(result),
            Self::Failed(error) => error.to_html(),
        }
    }

    pub(crate) fn panel(&self, title: &str, body: impl FnOnce(&T) -> Html) -> Html {
        html::panel(title, self.basis(), self.show(body))
    }
}

impl RequestContext {
    /// Runs a read for one part of a page.
    pub(crate) async fn fetch<T>(
        &self,
        read: impl Future<Output = Result<WithBasis<T>>>,
    ) -> Loadable<T> {
        self.connection().with_known_size(read).await.map_or_else(
            |error| Loadable::Failed(self.error(&error)),
            Loadable::Ready,
        )
    }

    pub(crate) fn error(&self, error: &anyhow::Error) -> PageError {
        // Somebody who has signed in can change neither the console's profile nor its certificate.
        let refusal = error::call_error(error).and_then(|it| it.refusal());
        if self.reader.person.is_some()
            && refusal.is_some_and(|it| it.reason == proofline_client::Reason::LacksRole)
        {
            return PageError {
                kind: ErrorKind::Denied,
                text: "None of your groups has the role for this.".to_owned(),
            };
        }

        let hint = self
            .console
            .operations
            .hint(error)
            .map(|hint| format!(" {}", sentence(hint)))
            .unwrap_or_default();
        PageError {
            kind: error::kind(error),
            text: sentence(&error::in_one_line(error)) + &hint,
        }
    }
}
