//! A command file, passed from one signer to the next. Only its signed bytes count.
//!
//! Invariants: the display is decoded from the signed bytes, every signature verifies, and the
//! file's description matches those bytes. Only the ledger knows whether a signer is registered.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{IfExists, Signatory, write_file};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::{command_authority, decode_canonical, verify_command_signature};
use prost::Message as _;
use serde_json::Value;

use crate::{
    describe,
    json::{Document as _, Proto},
    report::admin::{CommandDetails, SignedCommandDocument},
};

const SCHEMA: &str = SignedCommandDocument::SCHEMA;
/// Long enough for every retry, too short to be useful to a thief.
pub const COMMAND_LIFETIME: Duration = Duration::from_secs(300);
/// A command has at most 16 KiB; twice that in hex, and once more in words.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// A command that at least one operator signed.
#[derive(Debug)]
pub struct CommandFile {
    signed: v1::SignedCommand,
    action: Action,
}

impl CommandFile {
    /// Takes a command, and checks its signatures.
    pub fn new(signed: v1::SignedCommand) -> Result<Self> {
        let command: v1::Command = decode_canonical("Command", &signed.command)?;
        let action = command
            .action
            .context("the command has no action that this release knows")?;

        for signature in &signed.signatures {
            verify_command_signature(&signed, signature)?;
        }
        Ok(Self { signed, action })
    }

    /// Reads a file that [`Self::create`] or [`Self::replace`] wrote.
    pub fn read(path: &Path) -> Result<Self> {
        let length = fs::metadata(path)
            .with_context(|| path.display().to_string())?
            .len();
        ensure!(
            length <= FILE_BYTES_MAX,
            "{} is too long to be a command",
            path.display()
        );

        Self::parse(proofline_client::read_text(path)?.as_bytes())
            .with_context(|| path.display().to_string())
    }

    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let saved =
            proofline_client::read_text_from(bytes).context("this is not a command file")?;
        let document: Value = serde_json::from_str(&saved).context("this is not a command file")?;
        let text = |name: &str| document.get(name).and_then(Value::as_str);
        ensure!(
            text("schema") == Some(SCHEMA),
            "this is not a command file of the form {SCHEMA}"
        );

        let signed = text("signed_command").context("signed_command is missing")?;
        let signed = hex::decode(signed).context("signed_command is not hex")?;
        let command = Self::new(decode_canonical("SignedCommand", &signed)?)?;

        // A person may read the file directly, so its description must match the signed bytes.
        if command.file_json()? != document {
            bail!("the description in the file does not match its command: do not sign it");
        }
        Ok(command)
    }

    /// Writes a new file. On return: it is on disk; one that exists is never overwritten.
    pub fn create(&self, path: &Path) -> Result<()> {
        self.write(path, IfExists::Kept)
    }

    /// Replaces the file atomically.
    pub fn replace(&self, path: &Path) -> Result<()> {
        self.write(path, IfExists::Replaced)
    }

    fn write(&self, path: &Path, existing: IfExists) -> Result<()> {
        write_file(path, &self.bytes()?, existing).with_context(|| path.display().to_string())
    }

    pub fn bytes(&self) -> Result<Vec<u8>> {
        let mut document = serde_json::to_vec_pretty(&self.file_json()?)?;
        document.push(b'\n');
        Ok(document)
    }

    pub fn action(&self) -> &Action {
        &self.action
    }

    pub fn expires_unix_ns(&self) -> u64 {
        self.signed.expires_unix_ns
    }

    /// Refuses a command for another ledger.
    pub fn check_ledger(&self, ours: &str) -> Result<()> {
        let theirs = self.origin();
        ensure!(
            proofline_proto::logs::split(theirs).0 == ours,
            "the command is for the log {theirs:?}, and the profile for {ours:?}"
        );
        Ok(())
    }

    /// Adds a signature.
    pub fn sign(&mut self, signatory: &Signatory) -> Result<()> {
        Ok(signatory.sign(&mut self.signed)?)
    }

    pub fn origin(&self) -> &str {
        &self.signed.origin
    }

    /// Returns the order, if the command ends a log.
    pub fn end_log(&self) -> Option<&v1::EndLog> {
        if let Action::EndLog(order) = &self.action {
            Some(order)
        } else {
            None
        }
    }

    pub fn into_signed(self) -> v1::SignedCommand {
        self.signed
    }

    /// Returns whether the command has enough signatures, without checking whose they are.
    pub fn is_signed_by_enough(&self) -> bool {
        self.signed.signatures.len() >= command_authority(&self.action).1
    }

    pub fn signers(&self) -> Vec<&str> {
        self.signed
            .signatures
            .iter()
            .map(|signature| signature.operator_id.as_str())
            .collect()
    }

    pub fn document(&self) -> SignedCommandDocument {
        SignedCommandDocument {
            origin: self.signed.origin.clone(),
            summary: describe::action_detail(&self.action),
            command: Proto(v1::Command {
                action: Some(self.action.clone()),
            }),
            expires: describe::time(self.signed.expires_unix_ns),
            signed_by: self.signers().into_iter().map(str::to_owned).collect(),
            signed_command: hex::encode(self.signed.encode_to_vec()),
            details: CommandDetails::default(),
        }
    }

    /// The file has `schema` as its last member.
    fn file_json(&self) -> Result<Value> {
        let mut members: serde_json::Map<_, _> =
            serde_json::from_value(serde_json::to_value(self.document())?)?;
        members.insert("schema".to_owned(), SCHEMA.into());
        Ok(members.into())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use proofline_client::{generate_key, sign_command};
    use proofline_testing::assert_error;

    use serde_json::json;

    use super::*;

    fn signatory(name: &str) -> Signatory {
        Signatory {
            operator_id: name.to_owned(),
            key: generate_key().unwrap(),
        }
    }

    fn half_signed() -> CommandFile {
        let action = Action::RetireNode(v1::RetireNode {
            node_id: 3,
            reason: "disk lost".to_owned(),
        });
        let expires = UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        CommandFile::new(
            sign_command(
                "ledger.example/agents",
                action,
                expires,
                &[signatory("alice")],
            )
            .unwrap(),
        )
        .unwrap()
    }

    #[test]
    fn command_file_round_trips_and_is_cosigned() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("retire-3.command");
        half_signed().create(&path).unwrap();
        let mut command = CommandFile::read(&path).unwrap();
        assert!(!command.is_signed_by_enough());
        command.sign(&signatory("bob")).unwrap();
        command.replace(&path).unwrap();
        let command = CommandFile::read(&path).unwrap();
        assert!(command.is_signed_by_enough());
        assert_eq!(command.signers(), ["alice", "bob"]);
        // A file was overwritten.
        assert_error(half_signed().create(&path), "File exists");
    }

    #[test]
    fn mismatched_description_is_detected() {
        let changes: [(&str, Value); 4] = [
            ("summary", "retire node 4: disk lost".into()),
            ("expires", "2100-01-01T00:00:00.000Z".into()),
            ("signed_by", json!(["alice", "bob"])),
            (
                "command",
                json!({ "retire_node": { "node_id": "4", "reason": "disk lost" } }),
            ),
        ];
        for (name, value) in changes {
            let mut document = half_signed().file_json().unwrap();
            document[name] = value;
            let found = CommandFile::parse(&serde_json::to_vec(&document).unwrap());
            assert!(
                found.unwrap_err().to_string().contains("description"),
                "{name}"
            );
        }
    }

    #[test]
    fn invalid_signature_is_detected() {
        let mut signed = half_signed().into_signed();
        signed.signatures[0].signature[5] ^= 1;
        assert_error(CommandFile::new(signed.clone()), "does not verify");
        let mut document = half_signed().file_json().unwrap();
        document["signed_command"] = hex::encode(signed.encode_to_vec()).into();
        assert_error(
            CommandFile::parse(&serde_json::to_vec(&document).unwrap()),
            "does not verify",
        );
    }
}
