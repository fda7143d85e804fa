//! Line icons on a grid of 16 by 16. Each stands beside a text that says the same.

use maud::{ToHtml, html};

#[derive(Clone, Copy)]
pub(crate) enum Icon {
    Overview,
    Sessions,
    Lineage,
    Agent,
    Device,
    Approval,
    Incident,
    Rule,
    Audit,
    Cluster,
    Signature,
    Prompt,
    Call,
    Blocked,
    Waiting,
    Data,
    Dot,
}

impl ToHtml for Icon {
    fn append_html_to(&self, output: &mut maud::Output) {
        let path = match self {
            Self::Overview => "M2 2v12h12M5.5 11V8M8.5 11V4.5M11.5 11V6.5",
            Self::Sessions => "M2.5 4h.01M2.5 8h.01M2.5 12h.01M5.5 4H14M5.5 8H14M5.5 12H11",
            Self::Lineage => {
                "M1.5 6.5h3v3h-3zM11.5 2h3v3h-3zM11.5 11h3v3h-3zM4.5 8H8M11.5 3.5H8v9h3.5"
            }
            Self::Agent => "M3 5.5h10V13H3zM8 5.5v-3M6 8.5v1.2M10 8.5v1.2M1 8.5V10M15 8.5V10",
            Self::Device => "M3 3.5h10V11H3zM1 13h14",
            Self::Approval => "M8 2a6 6 0 100 12A6 6 0 008 2zM5.5 8.2l1.8 1.8 3.2-3.7",
            Self::Incident => "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5h.01",
            Self::Rule => "M8 1.5l5.5 2v4c0 3.3-2.3 5.7-5.5 7-3.2-1.3-5.5-3.7-5.5-7v-4z",
            Self::Audit => "M3.5 1.5H9L12.5 5v9.5h-9zM9 1.5V5h3.5M6 8.5h4M6 11.5h4",
            Self::Cluster => "M2 2.5h12v4.2H2zM2 9.3h12v4.2H2zM4.5 4.6h.01M4.5 11.4h.01",
            Self::Signature => "M2.5 13.5l.7-3.2L11 2.5 13.5 5l-7.8 7.8zM9.3 4.2l2.5 2.5",
            Self::Prompt => "M2 3h12v8H7.5l-3 3v-3H2z",
            Self::Call => "M3 4.5L6.5 8 3 11.5M8.5 11.5H13",
            Self::Blocked => "M8 2a6 6 0 100 12A6 6 0 008 2zM3.8 3.8l8.4 8.4",
            Self::Waiting => "M8 2a6 6 0 100 12A6 6 0 008 2zM8 5v3.2l2 1.3",
            Self::Data => {
                "M3 4c0-2.6 10-2.6 10 0S3 6.6 3 4v8c0 2.6 10 2.6 10 0V4M3 8c0 2.6 10 2.6 10 0"
            }
            Self::Dot => "M8 6.5a1.5 1.5 0 100 3 1.5 1.5 0 000-3z",
        };
        output.push(html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(path) {} } });
    }
}
