//! The names that public types had in earlier releases.
//!
//! Enums and tuple structs are re-exported, because a type alias cannot stand in for them in
//! imports and patterns.

#[doc(hidden)]
pub use crate::{
    AnswerExtent as Extent, LineageQueryError as QuestionError, RegistrationStatus as Tenure,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `AnswerEntry`")]
pub type FoundEntry = crate::AnswerEntry;

#[doc(hidden)]
#[deprecated(note = "renamed to `LogSegment`")]
pub type LogStretch = crate::LogSegment;

#[doc(hidden)]
#[deprecated(note = "renamed to `LineageQuery`")]
pub type Question = crate::LineageQuery;

#[doc(hidden)]
#[deprecated(note = "renamed to `SessionLocation`")]
pub type SessionPlace = crate::SessionLocation;

#[doc(hidden)]
#[deprecated(note = "renamed to `CoverageGap`")]
pub type Gap = crate::CoverageGap;

#[doc(hidden)]
#[deprecated(note = "renamed to `WatchInterval`")]
pub type Stretch = crate::WatchInterval;

#[doc(hidden)]
#[deprecated(note = "renamed to `WatchCoverage`")]
pub type Watched = crate::WatchCoverage;
