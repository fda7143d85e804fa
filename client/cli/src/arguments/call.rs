//! The tool call that a command describes.

use std::{io, path::PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::{read_text, read_text_from};
use proofline_proto::v1;
use proofline_tools::{
    Call, CallClassifier, CallIntent, Pseudonyms, ToolMap, UnreadableValue, Workspace,
};
use proofline_verifier::model::Currency;
use serde_json::Value;

use super::tool_map::ToolMapArguments;

#[derive(Debug, Args)]
pub(crate) struct CallArguments {
    /// Tool that the agent is about to call
    #[arg(long, value_name = "NAME")]
    pub(crate) tool: String,
    /// MCP server of the tool
    #[arg(long, value_name = "ID", default_value = "")]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) map: ToolMapArguments,
    /// Arguments of the call: JSON, @FILE, or - for standard input. A call without them cannot be
    /// approved
    #[arg(long, value_name = "JSON")]
    pub(crate) arguments: Option<String>,
    /// Directory against which paths are resolved; it counts as the project [default: the current
    /// one]
    #[arg(long, value_name = "DIR")]
    pub(crate) cwd: Option<PathBuf>,
}

/// A call, as the tool maps read it.
pub(crate) struct ClassifiedCall {
    pub(crate) intent: v1::ActionIntent,
    /// The text that the intent's digest is of.
    pub(crate) arguments: Option<String>,
    pub(crate) unreadable: Vec<UnreadableValue>,
    /// What the map says of a success whose result nobody has read.
    pub(crate) effects: proofline_tools::CallEffects,
    pub(crate) is_mapped: bool,
    pub(crate) currency: Option<Currency>,
}

impl CallArguments {
    /// `issuer` is the identity provider of the users that the arguments name.
    pub(crate) fn classify(&self, map: &ToolMap, issuer: &str) -> Result<ClassifiedCall> {
        let given = self
            .arguments
            .as_deref()
            .map(json_of)
            .transpose()?
            .unwrap_or_default();
        let call = Call {
            server: &self.server,
            tool: &self.tool,
            arguments: &given,
        };
        let cwd = std::path::absolute(self.cwd.as_deref().unwrap_or(".".as_ref()));
        let cwd = cwd.context("cannot find the working directory: give --cwd")?;
        let workspace = Workspace::new(&cwd.to_string_lossy(), &cwd.to_string_lossy());
        let mut classifier =
            CallClassifier::new(map, issuer, &Pseudonyms::AsGiven).in_workspace(workspace);
        let (CallIntent { intent, arguments }, unreadable) = classifier.intend_checked(&call);
        Ok(ClassifiedCall {
            intent,
            arguments,
            unreadable,
            effects: classifier.happen(&call, None),
            is_mapped: classifier.knows(&call),
            currency: Currency::parse(classifier.currency(&call)),
        })
    }
}

fn json_of(typed: &str) -> Result<Value> {
    let text = match typed.strip_prefix('@') {
        Some(file) => read_text(file).with_context(|| file.to_owned())?,
        None if typed == "-" => read_text_from(io::stdin()).context("standard input")?,
        None => typed.to_owned(),
    };
    proofline_tools::parse_exact(text.as_bytes()).context("--arguments is not JSON")
}
