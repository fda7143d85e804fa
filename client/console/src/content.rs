//! Prompts, arguments and results on a page. They are read on a click, because the log records each
//! read.

use anyhow::{Context as _, Result};
use maud::{Html, html};
use proofline_verifier::{LogEntry, describe::ContentText, escape_json};
use proofline_views::content::{self, Content, ContentList, Prompts, has_content};

use crate::{
    context::{PURPOSE, RequestContext},
    html::{self, Tone, badge, text},
    loadable::PageError,
    params::QueryParams,
};

/// A row of a timeline shows this much. The entry's own page shows all.
const EXCERPT_LINES: usize = 12;
const EXCERPT_CHARACTERS: usize = 1_500;

/// What a click on the button reads.
pub(crate) struct ContentRequest {
    /// The entries of the session, for finding prompts.
    pub(crate) session: Vec<LogEntry>,
    pub(crate) wanted: Vec<LogEntry>,
}

/// The content that a page has read.
#[derive(Default)]
pub(crate) enum ContentState {
    #[default]
    NotRead,
    Read(ContentList),
    Failed(PageError),
}

impl ContentRequest {
    pub(crate) async fn read(self, at: &RequestContext) -> ContentState {
        self.fetch(at).await.map_or_else(
            |error| ContentState::Failed(at.error(&error)),
            ContentState::Read,
        )
    }

    async fn fetch(self, at: &RequestContext) -> Result<ContentList> {
        let prompts = Prompts::load(&self.session, &self.wanted, at.connection()).await?;
        let read = content::read(&self.wanted, &prompts, PURPOSE, at.connection()).await?;
        read.context("reading prompts, arguments and results needs the role AUDITOR")
    }
}

impl ContentState {
    pub(crate) fn all(&self) -> &[Content] {
        if let Self::Read(list) = self {
            &list.0
        } else {
            &[]
        }
    }

    pub(crate) fn get(&self, index: u64) -> Option<&Content> {
        if let Self::Read(list) = self {
            list.get(index)
        } else {
            None
        }
    }

    /// Offers to read the content of the entries, if some of it is unread and the role allows it.
    pub(crate) fn button<'e>(
        &self,
        at: &RequestContext,
        label: &str,
        entries: impl IntoIterator<Item = &'e LogEntry>,
    ) -> Html {
        let is_unread = entries
            .into_iter()
            .any(|entry| has_content(entry) && self.get(entry.index.0).is_none());
        let back = at.part("page", at.query.text("page").parse().unwrap_or(0));

        html! {
            @if let Self::Failed(error) = self {
                (error)
            }
            @if is_unread && at.roles.reads_payloads(&at.tenant) {
                form.actions method="post" action="/content" data-key=(back) {
                    (html::hidden(
                        &QueryParams::single("view", &at.view)
                            .and("tenant", &at.tenant)
                            .and("back", &back),
                    ))
                    button { (label) }
                    span.muted { "The log records that you read it." }
                }
            }
        }
    }

    /// Renders the content of some entries as a row under theirs.
    pub(crate) fn row(&self, at: &RequestContext, indexes: impl IntoIterator<Item = u64>) -> Html {
        let found: Vec<&Content> = indexes
            .into_iter()
            .filter_map(|index| self.get(index))
            .collect();
        html! {
            @if let Some(first) = found.first() {
                tr.content data-key={ "content" (first.index) } {
                    td {}
                    td colspan="4" {
                        @for content in &found {
                            (excerpt(at, content))
                        }
                    }
                }
            }
        }
    }
}

/// Renders content in full.
pub(crate) fn whole(at: &RequestContext, content: &Content) -> Html {
    render(at, content, usize::MAX, usize::MAX)
}

pub(crate) fn excerpt(at: &RequestContext, content: &Content) -> Html {
    render(at, content, EXCERPT_LINES, EXCERPT_CHARACTERS)
}

/// Renders how a text differs from the original.
pub(crate) fn caveats(content: &ContentText) -> Html {
    html! {
        @for caveat in content.caveats() {
            @let tone = if caveat.starts_with("incomplete") { Tone::Bad } else { Tone::Open };
            " " (badge(tone, caveat))
        }
    }
}

/// Renders untrusted text with its line breaks.
pub(crate) fn preformatted(text: &str) -> Html {
    html! { pre { (escape_json(&text.replace('\t', "    "))) } }
}

fn render(at: &RequestContext, content: &Content, lines: usize, characters: usize) -> Html {
    let label = html::sentence(content.label());
    html! {
        div data-key=(content.index) {
            small.muted {
                (label.trim_end_matches('.'))
                @if content.is_prompt() {
                    " in entry " (at.entry(content.index.0))
                }
            }
            @match &content.shown {
                Err(why) => {
                    " "
                    span.muted { (text(why)) }
                }
                Ok(shown) => {
                    @let (beginning, left_out) = shown.excerpt(lines, characters);
                    (caveats(shown))
                    @if beginning.is_empty() {
                        " "
                        span.muted { "empty" }
                    } @else {
                        (preformatted(beginning))
                    }
                    @if let Some(json) = &shown.other_arguments {
                        div {
                            small.muted { "Other arguments " }
                            code { (escape_json(json)) }
                        }
                    }
                    @if left_out > 0 {
                        small {
                            a href=(at.link("/entry", "index", content.index)) {
                                (html::count(left_out, "more character"))
                            }
                        }
                    }
                }
            }
        }
    }
}
