//! A caller's token, and the weaker one that is derived from it for telemetry.

use std::{fmt, path::Path};

use anyhow::{Context as _, Result, ensure};
use sha2::{Digest as _, Sha256};

/// A secret by which the relay recognizes a caller.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    /// # Errors
    /// The system has no random numbers.
    pub fn generate() -> Result<Self> {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).context("the system has no random numbers")?;
        Ok(Self(hex::encode(bytes)))
    }

    /// # Errors
    /// The file cannot be read, or does not hold one word.
    pub fn read(file: &Path) -> Result<Self> {
        let text = proofline_text::text_file::read_text(file)
            .with_context(|| format!("cannot read the token in {}", file.display()))?;
        let text = text.trim();
        ensure!(
            !text.is_empty() && !text.contains(char::is_control),
            "{} must hold the token and nothing else",
            file.display()
        );
        Ok(Self(text.to_owned()))
    }

    /// Returns the token that can only send this caller's telemetry. Agents need it in their
    /// settings, which a model may get to read.
    pub fn for_telemetry(&self) -> Self {
        Self(hex::encode(
            Sha256::new()
                .chain_update("proofline/v1 telemetry token\n")
                .chain_update(&self.0)
                .finalize(),
        ))
    }

    pub fn sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.0).into()
    }

    pub fn secret(&self) -> &str {
        &self.0
    }

    pub(crate) fn header(&self) -> String {
        format!("Bearer {}", self.0)
    }
}

impl From<String> for Token {
    fn from(secret: String) -> Self {
        Self(secret)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Token(..)")
    }
}
