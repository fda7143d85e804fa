//! The requests that a collector sends to the ledger for the filter.

use std::collections::HashMap;

use anyhow::{Context as _, Error};
use proofline_filter::KeyError;
use proofline_proto::v1::LedgerCall;
use prost::Message;

/// Why a step has no result.
#[derive(Debug)]
pub(super) enum Stop {
    /// It needs the responses to these.
    Calls(Vec<LedgerCall>),
    /// The item at this position cannot be recorded.
    Invalid(usize, Error),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<KeyError> for Stop {
    fn from(error: KeyError) -> Self {
        Self::Failed(Error::msg(error.to_string()))
    }
}

/// The calls that the collector has made for one request.
pub(super) struct Calls(HashMap<CallKey, Option<Vec<u8>>>);

/// The method, the request, and the entry to prove.
type CallKey = (String, Vec<u8>, u64);

impl Calls {
    pub(super) fn new(made: Vec<LedgerCall>) -> Self {
        Self(
            made.into_iter()
                .map(|call| (key(&call), call.response))
                .collect(),
        )
    }

    /// Returns `None` if the call may fail, and has. Stops if it has not been made.
    pub(super) fn response<M: Message + Default>(
        &self,
        call: &LedgerCall,
    ) -> Result<Option<M>, Stop> {
        match self.0.get(&key(call)) {
            Some(Some(encoded)) => Ok(Some(
                M::decode(encoded.as_slice()).context("a node's response is malformed")?,
            )),
            Some(None) if call.may_fail => Ok(None),
            Some(None) => Err(Error::msg("the collector left a call without its response").into()),
            None => Err(Stop::Calls(vec![call.clone()])),
        }
    }
}

fn key(call: &LedgerCall) -> CallKey {
    (call.method.clone(), call.request.clone(), call.entry_index)
}
