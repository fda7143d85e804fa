//! Arguments that several signed commands share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use proofline_proto::v1;

/// Help heading of the signing options.
const SIGNING: &str = "Signing";

/// The signers of a command, and whether to submit it or write it to a file.
#[derive(Clone, Debug, Args)]
pub(crate) struct SigningArguments {
    /// Operator id and signing key file; repeat it for a second signature [default: the profile's]
    #[arg(long = "signer", value_name = "OPERATOR=KEYFILE", value_parser = signer, help_heading = SIGNING)]
    pub(crate) signers: Vec<SignerFile>,

    /// Write the signed command to this file instead of submitting it, so that a second person can
    /// sign it
    #[arg(long, value_name = "FILE", help_heading = SIGNING)]
    pub(crate) sign_to: Option<PathBuf>,

    /// Hours until the command in that file expires, at most 24
    #[arg(
        long,
        value_name = "HOURS",
        default_value_t = 8,
        requires = "sign_to",
        value_parser = clap::value_parser!(u64).range(1..=24),
        help_heading = SIGNING
    )]
    pub(crate) valid_for: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SignerFile {
    pub(crate) operator_id: String,
    pub(crate) file: PathBuf,
}

pub(crate) fn signer(text: &str) -> Result<SignerFile, String> {
    match text.split_once('=') {
        Some((operator, file)) if !operator.is_empty() && !file.is_empty() => Ok(SignerFile {
            operator_id: operator.to_owned(),
            file: file.into(),
        }),
        Some(_) | None => Err("expected OPERATOR=KEYFILE, such as alice=alice.key.pem".to_owned()),
    }
}

/// A public key, given in hex or as a key file.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct PublicKeyArguments {
    /// Public key: 64 hex digits
    #[arg(long, value_name = "HEX", value_parser = public_key)]
    pub(crate) public_key: Option<[u8; 32]>,

    /// Key file; only the public half is used
    #[arg(long, value_name = "FILE")]
    pub(crate) key: Option<PathBuf>,
}

fn public_key(text: &str) -> Result<[u8; 32], String> {
    let bytes = hex::decode(text).map_err(|error| error.to_string())?;
    bytes
        .try_into()
        .map_err(|_| "an Ed25519 public key has 32 bytes: 64 hex digits".to_owned())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum VantageName {
    SelfReported,
    GatewayObserved,
    TargetObserved,
    IdpObserved,
}

impl VantageName {
    /// Parses a name from a profile or a join request.
    pub(crate) fn parse(name: &str) -> anyhow::Result<Self> {
        let expected = "self-reported, gateway-observed, target-observed or idp-observed";
        Self::from_str(name, true)
            .map_err(|_| anyhow::anyhow!("{name:?} is not a vantage: expected {expected}"))
    }
}

impl From<VantageName> for v1::Vantage {
    fn from(name: VantageName) -> Self {
        match name {
            VantageName::SelfReported => Self::SelfReported,
            VantageName::GatewayObserved => Self::GatewayObserved,
            VantageName::TargetObserved => Self::TargetObserved,
            VantageName::IdpObserved => Self::IdpObserved,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SeverityName {
    Info,
    Low,
    Medium,
    High,
    Critical,
}

impl From<SeverityName> for v1::Severity {
    fn from(name: SeverityName) -> Self {
        match name {
            SeverityName::Info => Self::Info,
            SeverityName::Low => Self::Low,
            SeverityName::Medium => Self::Medium,
            SeverityName::High => Self::High,
            SeverityName::Critical => Self::Critical,
        }
    }
}
