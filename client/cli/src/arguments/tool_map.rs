//! The tool maps that a command reads.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proofline_tools::ToolMap;

#[derive(Debug, Args)]
pub(crate) struct ToolMapArguments {
    /// Tool map, which says what each tool does: a file, or one of claude-code, codex, gemini-cli, mcp-servers. Repeatable: the last wins
    #[arg(long, value_name = "MAP")]
    pub(crate) tools: Vec<PathBuf>,
}

impl ToolMapArguments {
    /// Reads the maps into one.
    pub(crate) fn load(&self) -> Result<ToolMap> {
        self.tools.iter().try_fold(ToolMap::default(), |map, given| Ok(map.with(read(given)?)))
    }
}

fn read(given: &PathBuf) -> Result<ToolMap> {
    if let Some(shipped) = given.to_str().and_then(ToolMap::shipped) {
        return Ok(shipped);
    }
    if !given.exists() && given.extension().is_none() {
        let names: Vec<_> = ToolMap::shipped_names().collect();
        bail!("{} is neither a file nor a shipped map: {}", given.display(), names.join(", "));
    }
    let text = proofline_client::read_text(given).with_context(|| given.display().to_string())?;
    let map: ToolMap = text.parse().with_context(|| format!("{} is not a tool map", given.display()))?;
    map.warnings().iter().for_each(|warning| anstream::eprintln!("warning: {}: {warning}", given.display()));
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_is_a_shipped_one_or_a_file_and_what_is_neither_is_named() {
        let load = |tools: &[&str]| ToolMapArguments { tools: tools.iter().map(PathBuf::from).collect() }.load();
        assert!(load(&["claude-code", "codex"]).is_ok());
        let error = load(&["claude"]).unwrap_err().to_string();
        assert!(error.contains("claude-code, codex, gemini-cli"), "{error}");
        assert!(load(&["claude-code", "nowhere.toml"]).unwrap_err().to_string().contains("nowhere.toml"));
        let manifest = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("Cargo.toml");
        assert!(format!("{:#}", load(&[manifest.to_str().unwrap()]).unwrap_err()).contains("is not a tool map"));
    }
}
