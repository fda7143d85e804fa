//! Reads the payloads of an evidence file that was verified, for display.

use std::collections::BTreeMap;

use proofline_proto::v1::{self, disclosed_payload::State};
use proofline_text::evidence::Source;

use super::members::{BundleMembers, PayloadId, content_name};
use crate::coordinate::EntryIndex;
use crate::evidence::decode_file;
use crate::payload::Disclosure;

/// The payloads of a file. Nothing is checked here: use it only after the file's integrity was
/// verified.
pub struct DisclosedPayloads<'a> {
    members: BundleMembers<'a>,
    listed: BTreeMap<PayloadId, State>,
}

impl<'a> DisclosedPayloads<'a> {
    /// Returns `None` unless the file is an `.evidence.zip` that was exported with its payloads.
    pub fn open(file: Source<'a>) -> Option<Self> {
        let members = BundleMembers::open(file).ok()?;
        let list: v1::PayloadList =
            decode_file("PayloadList", &members.read("payloads.binpb").ok()??).ok()?;

        let listed = list.payloads.into_iter().filter_map(|payload| {
            Some(((EntryIndex(payload.index), payload.digest), payload.state?))
        });
        Some(Self {
            members,
            listed: listed.collect(),
        })
    }

    /// Returns what the file has of the payload that an entry commits to.
    pub fn get(&self, index: EntryIndex, commitment: &v1::Commitment) -> Disclosure {
        let id = (index, commitment.digest.clone());
        match self.listed.get(&id) {
            Some(State::Salt(_)) => self
                .members
                .read(&content_name(&id))
                .ok()
                .flatten()
                .map_or(Disclosure::Absent, Disclosure::Content),
            Some(State::ErasedBy(by)) => Disclosure::ErasedBy(*by),
            None => Disclosure::Absent,
        }
    }
}
