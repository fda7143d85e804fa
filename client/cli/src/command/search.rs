//! `proofline search`

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_proto::content::ContentKind;
use proofline_verifier::escape;
use proofline_views::describe;
use proofline_views::{
    self as views, Connection,
    clock::{HOUR_NS, now_ns},
    search::{SearchQuery, SearchResult, SearchedKind},
};

use crate::{
    arguments::unix_ns,
    exit::UsageError,
    output::{CommandOutput, table},
    progress,
};

const DEFAULT_PERIOD_NS: u64 = 7 * 24 * HOUR_NS;
const TEXT_BYTES_MAX: usize = 1_024;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline search 'rm -rf' --tenant acme --reason case-7
  proofline search customers.csv --results --tenant acme --from yesterday

One node searches, newest entries first, for at most 30 seconds, and the list is not proven. It needs the role AUDITOR.
The log records the search, but not the text.")]
pub(crate) struct SearchArguments {
    /// Text to find, not a pattern; `-` reads it from standard input. In JSON, type quotes and
    /// backslashes without their escapes
    text: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Start at this time of commit (RFC 3339, a date, yesterday, 24h) [default: a week before the
    /// end]
    #[arg(long, value_name = "TIME", value_parser = unix_ns)]
    from: Option<u64>,
    /// Stop before this time of commit [default: now]
    #[arg(long, value_name = "TIME", value_parser = unix_ns)]
    to: Option<u64>,
    /// Search only entries before this one, to continue a search that stopped early
    #[arg(long, value_name = "INDEX", value_parser = clap::value_parser!(u64).range(1..))]
    before: Option<u64>,
    /// Stop after this many matches, at most 1000
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Also search the results of calls
    #[arg(long)]
    results: bool,
    /// Distinguish upper and lower case
    #[arg(long)]
    case_sensitive: bool,
    /// Reason for the search: recorded in the log with your identity
    #[arg(long = "reason", value_name = "TEXT", default_value = "")]
    purpose: String,
}

pub(super) async fn run(
    arguments: SearchArguments,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    let SearchArguments {
        text,
        tenant,
        from,
        to,
        before,
        limit,
        results,
        case_sensitive,
        purpose,
    } = arguments;

    let text = if text == "-" { read_text()? } else { text };
    if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
        return Err(UsageError("the text must have 1 to 1024 bytes").into());
    }

    let from_unix_ns =
        from.unwrap_or_else(|| to.unwrap_or_else(now_ns).saturating_sub(DEFAULT_PERIOD_NS));
    if to.is_some_and(|to| to <= from_unix_ns) {
        return Err(UsageError("--to must be after --from").into());
    }
    let kinds = [ContentKind::Prompt, ContentKind::Arguments]
        .into_iter()
        .chain(results.then_some(ContentKind::Result))
        .collect();

    let connection = &connect()?;
    let purpose = views::names::free_text(&tenant, &purpose, connection);
    let query = SearchQuery {
        text,
        case_sensitive,
        tenant,
        kinds,
        from_unix_ns,
        to_unix_ns: to,
        before_index: before,
        limit,
        purpose,
    };

    let bar = progress::bar(0, "entries");
    let show = |done, total| {
        bar.set_length(total);
        bar.set_position(done);
    };
    let found = views::search::search(query, connection, show).await;
    bar.finish_and_clear();
    let found = found?.value;
    Ok(CommandOutput::new(render(&found), found))
}

/// Reads the text without a final line break.
fn read_text() -> Result<String> {
    let text = proofline_client::read_text_from(std::io::stdin())
        .context("cannot read the text from standard input")?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

fn render(found: &SearchResult) -> String {
    let rows = found.matches.iter().cloned().map(|hit| {
        let tool = hit.tool.unwrap_or_else(|| "-".to_owned());
        let (what, verdict) = match hit.kind {
            SearchedKind::Prompt => ("(prompt)".to_owned(), "-".to_owned()),
            SearchedKind::Arguments => (tool, hit.verdict),
            SearchedKind::Result => (format!("{tool} (result)"), "-".to_owned()),
        };
        [
            hit.index.to_string(),
            hit.time,
            hit.session,
            hit.agent,
            what,
            verdict,
            hit.excerpt,
        ]
    });
    let mut text = table(
        [
            "ENTRY", "TIME", "SESSION", "AGENT", "TOOL", "VERDICT", "EXCERPT",
        ],
        rows,
    );

    let count = match found.matches.len() {
        0 => "No matches".to_owned(),
        count => format!("\n{}", describe::count(count, "match")),
    };
    let payloads = if found.searched.0 == 1 {
        "payload"
    } else {
        "payloads"
    };
    text += &format!(
        "{count} in {} {payloads}, from {} to {}\n",
        found.searched,
        found.from,
        found.to.as_deref().unwrap_or("now")
    );
    text += &format!(
        "Not proven: this list is the report of {}\n",
        escape(&found.node)
    );

    let gaps = found.gaps();
    if !gaps.is_empty() {
        text += &format!("Not searched: {}\n", gaps.join(", "));
    }
    if let Some(index) = found.continue_before {
        text += &format!("To continue, add --before {index}\n");
    }
    text
}
