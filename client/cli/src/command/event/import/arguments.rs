//! Arguments of `proofline event import`.

use std::{path::PathBuf, str::FromStr, time::Duration};

use clap::{Args, Subcommand, ValueEnum, builder::Resettable};

use crate::arguments::{LaneArguments, ToolMapArguments, VantageName};

const OTLP_HELP: &str = "\
Reads spans that follow OpenTelemetry's GenAI and MCP conventions, OpenInference or OpenLLMetry, and those of the Vercel AI SDK, \
LiteLLM, Claude Code, Codex, Gemini CLI and Copilot. Agent runs become RunStarted and RunEnded, model calls ModelCall, tool calls \
ActionIntent and ActionOutcome. docs/reference/telemetry.md has the whole table. Messages, arguments and results never enter the log: with --payloads their \
salted digests do, and the content stays in that directory. Nothing is imported twice: the ledger recognizes the spans, and so does the \
journal of the collector and lane. Keep that journal, because the ledger forgets them when its log ends. The command \
reports each unreadable line, imports the rest, and ends with exit code 1.

--tools says what each tool does; without it the log has only the name of a called tool. docs/guides/map-tools.md lists the shipped maps and the \
file format.

Examples:
  proofline event import otlp traces.jsonl --dry-run            # prints the events, appends nothing
  proofline event import otlp traces.jsonl.gz --collector gateway --key gateway.key.pem --tenant acme \\
      --issuer https://idp.acme.example --payloads ./payloads";

const AUDIT_HELP: &str = "\
The format of each record is recognized. The collector needs the vantage target-observed. Noise is skipped and counted, and nothing is \
imported twice, as with `import otlp`. The command reports each unreadable record, imports the rest, and ends with exit code 1. \
docs/reference/target-logs.md says which fields enter the log.

Examples:
  proofline event import audit audit.log --system prod --dry-run
  proofline event import audit AWSLogs/ --system shop --rename arn:aws:s3:::=s3:// \\
    --collector targets --key targets.key.pem --tenant acme
  proofline review unasked --tenant acme";

#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Import OpenTelemetry traces and logs: OTLP as JSON or protobuf, plain or compressed
    #[command(after_help = OTLP_HELP)]
    Otlp(OtlpArguments),
    /// Import the audit log of a system that agents act on: Kubernetes, Vault, AWS CloudTrail, or
    /// OCSF API Activity
    #[command(after_help = AUDIT_HELP)]
    #[command(mut_arg("issuer", |issuer| issuer.required_unless_present(Resettable::Reset)))]
    Audit(AuditArguments),
}

#[derive(Debug, Args)]
pub(crate) struct OtlpArguments {
    /// Files of traces and logs, or - for standard input. Give all files of a trace together
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) common: ImportArguments,
    /// Where the spans were observed
    #[arg(long, value_enum, default_value = "self-reported")]
    pub(crate) vantage: VantageName,
    #[command(flatten)]
    pub(crate) map: ToolMapArguments,
    /// Directory for messages, arguments and results, with their salts [default: they are dropped]
    #[arg(long, value_name = "DIR")]
    pub(crate) payloads: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct AuditArguments {
    /// Files of JSON, plain or compressed; directories of them; or - for standard input
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Name of the cluster, Vault or account, as in k8s://NAME/shop/secrets/db. OCSF has its own
    #[arg(long, value_name = "NAME", default_value = "default", value_parser = system_name)]
    pub(crate) system: String,

    /// Skip the requests of this user, role or service account, which may end in *; repeatable.
    /// Not for OCSF
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) skip: Vec<String>,

    /// Take all requests of this identity, even those that count as noise; repeatable
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) keep: Vec<String>,

    /// How credential ids of Kubernetes and AWS enter the log: as a keyed digest, or unchanged, to
    /// match the ids that calls name
    #[arg(long, value_enum, default_value = "digest")]
    pub(crate) credentials: CredentialMode,

    /// OCSF attribute that names the agent; repeat it to try several in order [default:
    /// ai_agent.uid, ai_agent.name, actor.app_uid, actor.app_name]
    #[arg(long, value_name = "ATTRIBUTE")]
    pub(crate) agent_from: Vec<String>,
    /// Replace the beginning of resource names, so that they match the names that agents ask with;
    /// repeatable
    #[arg(long, value_name = "OLD=NEW", value_parser = replacement)]
    pub(crate) rename: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) common: ImportArguments,
}

/// Options that all imports share.
#[derive(Debug, Args)]
pub(crate) struct ImportArguments {
    /// Print the events as `proofline event append` takes them, and append nothing; works offline
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) lane: LaneArguments,
    /// Tenant of the events
    #[arg(long, env = "PROOFLINE_TENANT", required_unless_present = "dry_run")]
    pub(crate) tenant: Option<String>,
    /// Identity provider of the users in the files
    #[arg(long, value_name = "URI", required_unless_present = "dry_run")]
    pub(crate) issuer: Option<String>,
    /// How user ids enter the log: as a keyed hash, or unchanged if they are already opaque. E-mail
    /// addresses always become pseudonyms
    #[arg(long, value_enum, default_value = "pseudonym")]
    pub(crate) subjects: SubjectMode,
    /// Key for user ids that are not e-mail addresses, created if missing [default: `pseudonym.key`
    /// beside the journals if it exists, else the tenant's]
    #[arg(long, value_name = "FILE")]
    pub(crate) pseudonym_key: Option<PathBuf>,
    /// Age from which events are history, which gets findings and stops nothing: such as 36h or
    /// 30d, or `never` [default: 7d]
    #[arg(long, value_name = "AGE")]
    pub(crate) history_after: Option<HistoryAge>,
    /// Import although this journal does not cover the lane's earlier batches; events whose ids the
    /// ledger no longer knows are appended again
    #[arg(long)]
    pub(crate) new_journal: bool,
}

/// How a user's id becomes a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SubjectMode {
    // A keyed hash, because the id may name a person. Not a doc comment: help for values would
    // double the length of the help.
    Pseudonym,
    // Unchanged, because the id is already opaque.
    AsGiven,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CredentialMode {
    Digest,
    AsGiven,
}

fn system_name(text: &str) -> Result<String, &'static str> {
    let is_plain = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte));
    (is_plain && (1..=128).contains(&text.len()))
        .then(|| text.to_owned())
        .ok_or("expected up to 128 letters, digits and .-_:")
}

fn replacement(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(old, new)| (old.to_owned(), new.to_owned()))
        .ok_or("expected OLD=NEW, such as arn:aws:s3:::=s3://")
}

/// The age from which an event is history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HistoryAge {
    After(Duration),
    Never,
}

impl FromStr for HistoryAge {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let span = || {
            text.parse::<jiff::Span>()
                .ok()?
                .to_duration(jiff::SpanRelativeTo::days_are_24_hours())
                .ok()?
                .try_into()
                .ok()
        };
        match text {
            "never" => Ok(Self::Never),
            "0" => Ok(Self::After(Duration::ZERO)),
            _ => span()
                .map(Self::After)
                .ok_or("expected an age such as 36h, 30d or 2w, or `never`"),
        }
    }
}
