//! The page layout around every screen: navigation, search, ledger status and the equivalent
//! commands.

use maud::{DOCTYPE, Html, html};
use proofline_verifier::{VerifiedCheckpoint, escape};
use proofline_views::clock::SECOND_NS;

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, text},
    icon::Icon,
    loadable::PageError,
    params::QueryParams,
    shell::CommandLine,
};

/// Each entry has its path, its name, its icon, and the paths of the pages that belong to it.
const MENU: [(&str, &str, Icon, &[&str]); 12] = [
    ("/", "Overview", Icon::Overview, &[]),
    ("/calls", "Calls", Icon::Call, &["/entry"]),
    ("/approvals", "Approvals", Icon::Approval, &[]),
    (
        "/incidents",
        "Incidents",
        Icon::Incident,
        &["/incident", "/decide"],
    ),
    ("/sessions", "Sessions", Icon::Sessions, &["/session"]),
    ("/agent", "Agents", Icon::Agent, &[]),
    ("/devices", "Devices", Icon::Device, &[]),
    ("/lineage", "Lineage", Icon::Lineage, &[]),
    ("/rules", "Rules", Icon::Rule, &[]),
    ("/audit", "Audit", Icon::Audit, &[]),
    ("/cluster", "Cluster", Icon::Cluster, &[]),
    ("/command", "Sign a file", Icon::Signature, &[]),
];

/// The rendered content of a screen.
#[derive(Default)]
pub(crate) struct PageContent {
    pub(crate) title: String,
    pub(crate) body: Html,
    /// The CLI commands that give the same result.
    pub(crate) lines: Vec<CommandLine>,
}

/// The loading, checkpoint and streaming status of a view.
#[derive(Clone, Default)]
pub(crate) struct ViewStatus {
    pub(crate) is_loaded: bool,
    pub(crate) problem: Option<PageError>,
    pub(crate) checkpoint: Option<Result<VerifiedCheckpoint, PageError>>,
    pub(crate) live: StreamStatus,
    /// The entries that its queries have loaded. They are most of its memory.
    pub(crate) entries: usize,
}

#[derive(Clone, Default)]
pub(crate) enum StreamStatus {
    #[default]
    Off,
    From(String),
    Broken(PageError),
    /// The page does not know at which index its data ends, so it cannot stream from there.
    Never,
    /// The page reads its data again every few seconds.
    Polled,
    /// The page shows its data as it was loaded.
    Static,
}

fn document(title: &str, body: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (escape(title)) " · Proofline" }
                link rel="icon" href="/static/icon.svg";
                link rel="stylesheet" href="/static/style.css";
                script type="module" src="/static/live.js" {}
            }
            (body)
        }
    }
}

/// The page of a personal console for a browser without a session.
pub(crate) fn closed(port: u16) -> Html {
    let port = if port == proofline_util::console::PORT {
        String::new()
    } else {
        port.to_string()
    };
    let line = CommandLine::new("console").option("port", port);

    let body = html! {
        body {
            main.closed {
                img src="/static/icon.svg" alt="" width="48" height="48";
                h1 { "Open a session" }
                p.lead {
                    "Choose "
                    strong { "Proofline Console" }
                    " in the menu of your desktop. It opens the page that you requested."
                }
                p.muted {
                    "Without a menu, run "
                    code { (line) }
                    "."
                }
            }
        }
    };
    document("Open a session", body)
}

/// The page of a shared console for a browser without a session.
pub(crate) fn sign_in(title: &str, lead: &str, address: &str) -> Html {
    bare(title, lead, Some(("Sign in", address)), &html! {})
}

/// A page without the menu, for somebody who has signed in. `button` is a label and an address.
pub(crate) fn notice(title: &str, lead: &str, button: Option<(&str, &str)>) -> Html {
    let sign_out = html! { form method="post" action="/sign-out" { button { "Sign out" } } };
    bare(title, lead, button, &sign_out)
}

fn bare(title: &str, lead: &str, button: Option<(&str, &str)>, extra: &Html) -> Html {
    let body = html! {
        body {
            main.closed {
                img src="/static/icon.svg" alt="" width="48" height="48";
                h1 { (title) }
                p.lead { (text(lead)) }
                @if let Some((label, address)) = button {
                    p { a.button.primary href=(address) { (label) } }
                }
                (extra)
            }
        }
    };
    document(title, body)
}

pub(crate) fn failure(at: &RequestContext, title: &str, problem: PageError) -> Html {
    let shown = PageContent {
        title: title.to_owned(),
        body: html::note(Tone::Open, text(&problem.text)),
        lines: Vec::new(),
    };
    let status = ViewStatus {
        is_loaded: true,
        ..ViewStatus::default()
    };
    page(at, &shown, &status)
}

pub(crate) fn page(at: &RequestContext, page: &PageContent, status: &ViewStatus) -> Html {
    let this_view = at.query.without(&["view"]).and("view", &at.view);
    let updates = (!at.view.is_empty()).then(|| at.address("/live", &this_view));

    let body = html! {
        body.console data-updates=[updates] {
            (top(at, status))
            main id="main" aria-busy=(!status.is_loaded) {
                h1 { (text(&page.title)) }
                @if let Some(message) = &at.flash.message {
                    div role="alert" data-key="message" {
                        @match message {
                            Ok(success) => (html::note(Tone::Proven, text(success))),
                            Err(failure) => (html::note(Tone::Bad, text(failure))),
                        }
                    }
                }
                @if !status.is_loaded {
                    noscript {
                        (html::note(
                            Tone::Open,
                            html! {
                                "This page is still loading. "
                                a href=(at.address(&at.path, &this_view)) { "Show the rest" }
                            },
                        ))
                    }
                }
                @if let Some(Err(problem)) = &status.checkpoint {
                    div role="alert" data-key="checkpoint" { (problem) }
                }
                @if let Some(Err(error)) = (!at.tenant.is_empty()).then(|| at.display_names()) {
                    (html::note(
                        Tone::Open,
                        html! {
                            strong { "Display names are not shown. " }
                            (text(&at.error(&error).text))
                        },
                    ))
                }
                @if let Some(gap) = at.connection().gap() {
                    div role="alert" data-key="gap" {
                        (html::note(Tone::Open, html! { strong { "Incomplete: " } (text(gap)) }))
                    }
                }
                @if let Some(problem) = &status.problem {
                    (problem)
                } @else {
                    (page.body)
                }
            }
            (foot(at, &page.lines))
        }
    };

    document(&page.title, body)
}

fn top(at: &RequestContext, status: &ViewStatus) -> Html {
    // A command file needs a signing key.
    let menu = MENU
        .into_iter()
        .filter(|(path, ..)| *path != "/command" || at.reader.person.is_none());

    html! {
        header.top {
            a.skip href="#main" { "Skip to content" }
            div.side {
                span.brand {
                    img src="/static/icon.svg" alt="" width="24" height="24";
                    "Proofline"
                }
                (account(at))
                nav aria-label="Screens" {
                    @for (path, name, icon, below) in menu {
                        @let current = (at.path == path)
                            .then_some("page")
                            .or_else(|| below.contains(&at.path.as_str()).then_some("true"));
                        a href=(at.address(path, &QueryParams::default())) aria-current=[current] {
                            (icon)
                            (name)
                        }
                    }
                }
            }
            div.bar {
                form role="search" action="/search" {
                    (html::hidden(&QueryParams::single("tenant", &at.tenant)))
                    input
                        type="search"
                        name="q"
                        value=(at.query.text("q"))
                        required
                        aria-label="Search"
                        placeholder="Id or name" title="Part of an id, a name or a command";
                    button { "Search" }
                }
                (corner(at, status))
            }
        }
    }
}

/// The ledger and the tenant that the pages are about, and who has signed in.
fn account(at: &RequestContext) -> Html {
    html! {
        div.account {
            @if !at.tenant.is_empty() {
                div {
                    span.muted { "Tenant " }
                    strong { (text(&at.tenant)) }
                }
            }
            small.muted.origin { (text(&at.connection().profile.origin)) }
            @if let Some(person) = &at.reader.person {
                form.person method="post" action="/sign-out" {
                    span { (text(&person.name)) }
                    button { "Sign out" }
                }
            }
            @if at.roles.tenants.iter().any(|tenant| *tenant != at.tenant) {
                details {
                    summary { "Other tenants" }
                    ul {
                        @for tenant in &at.roles.tenants {
                            li {
                                a href={ "/?" (QueryParams::single("tenant", tenant)) } {
                                    (text(tenant))
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn corner(at: &RequestContext, status: &ViewStatus) -> Html {
    // The link names the ledger, so that the console of another ledger refuses it.
    let shared = at
        .query
        .without(&["view", "flash", "ledger"])
        .and("ledger", &at.connection().profile.origin);
    // A time such as `24h` would mean another period to the next reader.
    let shared =
        ["from", "to"]
            .into_iter()
            .fold(shared, |all, name| match at.query.fixed_time(name) {
                fixed if fixed.is_empty() => all,
                fixed => all.without(&[name]).and(name, fixed),
            });
    // Another console may not know the name.
    let shared = match at.named_person.get() {
        Some(key) => shared.without(&["person"]).and("person", key),
        None => shared,
    };

    html! {
        span.live {
            span.connected {
                @match &status.live {
                    StreamStatus::From(node) => span.streaming
                        title={ "From " (html::node(node)) }
                    {
                        "Live"
                    },
                    StreamStatus::Broken(problem) => span title=(escape(&problem.text)) {
                        (badge(Tone::Open, "Not live: reconnecting"))
                    },
                    StreamStatus::Never => (badge(Tone::Open, "Not live")),
                    StreamStatus::Polled => "Updates every few seconds",
                    StreamStatus::Static => "Does not update",
                    StreamStatus::Off => {
                        @if !status.is_loaded { "Loading…" }
                    }
                }
            }
            span.disconnected { (badge(Tone::Open, "Not live")) }
            label.pause {
                input id="pause" type="checkbox";
                "Pause"
            }
            a href=(at.refresh_address()) { "Refresh and verify" }
            a.share href=(at.address(&at.path, &shared)) { "Link to this view" }
        }
        span.checkpoint {
            @match &status.checkpoint {
                Some(Ok(checkpoint)) => {
                    @let signed = checkpoint
                        .cosigners
                        .iter()
                        .map(|cosigner| cosigner.unix_s.saturating_mul(SECOND_NS))
                        .min();
                    @let title = signed.map(|unix_ns| {
                        let last = checkpoint.size.0.saturating_sub(1);
                        let time = proofline_views::describe::time(unix_ns);
                        format!("Through entry {last}, cosigned at {time}")
                    });
                    span title=[title] {
                        (badge(Tone::Proven, "Log verified"))
                    }
                    @if let Some(signed) = signed {
                        " " (html::ago(signed))
                    }
                    span { " · Parts without a green badge are unverified." }
                }
                Some(Err(_)) => (badge(Tone::Bad, "No verified checkpoint")),
                None => {}
            }
        }
    }
}

fn foot(at: &RequestContext, lines: &[CommandLine]) -> Html {
    let path = &at.connection().profile.path;
    let is_named = at.reader.person.is_none() && at.console.default_profile.as_ref() != Some(path);
    let profile = if is_named {
        std::path::absolute(path).unwrap_or_default()
    } else {
        std::path::PathBuf::new()
    };

    html! {
        footer {
            @if !lines.is_empty() {
                h2 { "Equivalent commands" }
                @for line in lines {
                    pre.command { (line.clone().option("profile", profile.display())) }
                }
            }
            p.muted {
                "Green means that this console verified a proof against its trust policy. What \
                 comes from one node, or from this console's index, has no proof. "
                "Times say when something happened, in UTC. Your queries are recorded in the log."
            }
        }
    }
}
