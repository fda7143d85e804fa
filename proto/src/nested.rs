//! Decodes the messages that others carry as bytes. None of this checks that an encoding is
//! canonical.

use std::{error::Error, fmt};

use prost::{DecodeError, Message as _, bytes::Buf};

use crate::v1::{self, command::Action};

/// Why a signed command gives no action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionError {
    Malformed(DecodeError),
    Unknown,
}

impl fmt::Display for ActionError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(error) => write!(out, "the command is malformed: {error}"),
            Self::Unknown => out.write_str("the command has no action that this release knows"),
        }
    }
}

impl Error for ActionError {}

impl v1::SignedCommand {
    pub fn decode_action(&self) -> Result<Action, ActionError> {
        let command = v1::Command::decode(&self.command[..]).map_err(ActionError::Malformed)?;
        command.action.ok_or(ActionError::Unknown)
    }
}

impl v1::RecordedEvent {
    pub fn decode_event(&self) -> Result<v1::Event, DecodeError> {
        let mut event = v1::Event::decode(&self.event[..])?;
        #[allow(deprecated, reason = "prost has no other way to report a nested field")]
        event
            .unpack_accesses()
            .map_err(|error| DecodeError::new(error.to_string()))?;
        Ok(event)
    }
}

impl v1::EntryCore {
    /// Decodes the core of a whole entry.
    pub fn from_entry(entry: impl Buf) -> Result<Self, DecodeError> {
        Self::decode(v1::Entry::decode(entry)?.core)
    }
}

impl Action {
    /// Returns whether it is an erasure that the ledger carries out when its last hold ends.
    pub fn is_standing_erasure(&self) -> bool {
        match self {
            Self::EraseSubject(order) => order.standing,
            Self::ErasePayloads(order) => order.standing,
            _ => false,
        }
    }
}
