//! Classifies an agent's tool call: verb, resources, environment, data classification, amount, and
//! the digest of its arguments that an approval binds. A [`ToolMap`] describes the tools. Maps for
//! Claude Code, Codex, Gemini CLI and well-known MCP servers are shipped.
//!
//! Invariants: arguments and results do not enter an event, except for the single values that the
//! map names. Users appear under the same subjects as they do as initiators. All input is processed
//! in linear time.
//!
//! The digests in an intent are plain: that of its arguments, and those that stand for a command's
//! operands in its resources. The privacy filter of `proofline-client` keys them before the intent
//! is signed.
//!
//! ```
//! use proofline_proto::v1;
//! use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap};
//! use serde_json::json;
//!
//! let map = ToolMap::shipped("claude-code").ok_or("no such map")?;
//! // Later maps win: here one more thing that a shell command can mean.
//! let own = r#"
//!     [when.release]
//!     of = "commands"
//!     matches = ['^make release( |$)']
//!     uri = "publish:release"
//!     tags = ["ask-first"]
//! "#;
//! let map = map.with(own.parse()?);
//! let mut classifier = CallClassifier::new(&map, "https://idp.acme.example", &Pseudonyms::AsGiven);
//! let call = Call { server: "", tool: "Bash", arguments: &json!({"command": "cd shop && sudo make release"}) };
//! let intent = classifier.intend(&call).intent;
//! assert_eq!(intent.verb(), v1::ActionVerb::CodeExecution);
//! assert!(intent.resources.iter().any(|it| it.uri == "publish:release"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod amount;
mod arguments;
mod call;
mod classifier;
mod condition;
mod dispatch;
mod draft;
mod effects;
mod enums;
mod file_url;
mod hints;
mod json_path;
mod long_numbers;
mod map;
mod name;
mod nosql;
mod origin;
mod outline;
mod program;
mod pseudonym;
mod result;
mod risks;
mod selection;
mod shell;
mod spec;
mod sql;
mod tags;
mod target;
mod text_search;
mod token;
mod verbs;
mod workspace;
mod writing_scope;

pub use call::Call;
pub use classifier::{
    CallClassifier, CallEffects, CallIntent, CallReading, UNREADABLE, UnreadCall, UnreadableValue,
    needs_refusal,
};
pub use dispatch::InnerCall;
pub use draft::draft_map;
pub use hints::ToolHints;
pub use json_path::differs_only_in_case;
pub use long_numbers::{parse_exact, quote_long_numbers, with_exact_numbers};
pub use map::ToolMap;
pub use name::without_server;
pub use origin::{ResultText, SearchableText, SessionText, SessionTexts};
pub use outline::is_harmless;
pub use pseudonym::Pseudonyms;
pub use result::ToolResult;
pub use selection::{LOG_PREFIX, MapChoice, MapSelection, SelectionError};
pub use spec::Quantity;
pub use target::{CallTargets, ResultTrust, Target};
pub use token::TokenPolicy;
pub use workspace::Workspace;
pub use workspace::{UnsavedWork, Worktree};
