//! The names that public types had in earlier releases.
//!
//! Enums and tuple structs are re-exported, because a type alias cannot stand in for them in
//! imports and patterns.

#[doc(hidden)]
pub use crate::{
    ListFilter as Wanted, QueryCoverage as Reach, RetentionStatus as Standing, SignalRoute as Said,
    SuccessionError as NoSuccessor,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `ApplyOutput`")]
pub type Applied = crate::ApplyOutput;

#[doc(hidden)]
#[deprecated(note = "renamed to `KeyPostings`")]
pub type Carried = crate::KeyPostings;

#[doc(hidden)]
#[deprecated(note = "renamed to `LineageBasis`")]
pub type Under = crate::LineageBasis;

#[doc(hidden)]
#[deprecated(note = "renamed to `QueuedMessage`")]
pub type Waiting = crate::QueuedMessage;

#[doc(hidden)]
#[deprecated(note = "renamed to `LogEnd`")]
pub type Ending = crate::LogEnd;

#[doc(hidden)]
#[deprecated(note = "renamed to `ChunkHasher`")]
pub type Tally = crate::ChunkHasher;
