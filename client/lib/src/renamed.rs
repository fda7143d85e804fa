//! The names that public types had in earlier releases.
//!
//! Enums and tuple structs are re-exported, because a type alias cannot stand in for them in
//! imports and patterns.

#[doc(hidden)]
pub use crate::{
    CoalescingStream as Gathering, IfExists as Existing, IncludePayloads as PayloadsWanted,
    IntentMatch as Explained, PolicyDerivationError as RegisteredError, ProposalResult as Proposed,
    PurposeDeclared as Declared, ReadMode as Reading,
};

#[doc(hidden)]
#[deprecated(note = "renamed to `AllowedAction`")]
pub type Allowed = crate::AllowedAction;

#[doc(hidden)]
#[deprecated(note = "renamed to `AppendReport`")]
pub type Appended = crate::AppendReport;

#[doc(hidden)]
#[deprecated(note = "renamed to `CommandReceipt`")]
pub type Committed = crate::CommandReceipt;

#[doc(hidden)]
#[deprecated(note = "renamed to `EvidenceRequest`")]
pub type EvidenceOrder = crate::EvidenceRequest;

#[doc(hidden)]
#[deprecated(note = "renamed to `ExportReport`")]
pub type Exported = crate::ExportReport;

#[doc(hidden)]
#[deprecated(note = "renamed to `SourceOffset`")]
pub type ReadTo = crate::SourceOffset;

#[doc(hidden)]
#[deprecated(note = "renamed to `ProposalDecision`")]
pub type Decided = crate::ProposalDecision;

#[doc(hidden)]
#[deprecated(note = "renamed to `HeldCredential`")]
pub type CredentialHeld = crate::HeldCredential;

#[doc(hidden)]
#[deprecated(note = "renamed to `ChainLink`")]
pub type LinkFound = crate::ChainLink;

#[doc(hidden)]
#[deprecated(note = "renamed to `CollectorNumbering`")]
pub type Numbering = crate::CollectorNumbering;

#[doc(hidden)]
#[deprecated(note = "renamed to `Usage`")]
pub type Use = crate::Usage;

#[doc(hidden)]
#[deprecated(note = "renamed to `SlowCall`")]
pub type Slow = crate::SlowCall;

#[doc(hidden)]
#[deprecated(note = "renamed to `ArchiveReport`")]
pub type Archived = crate::ArchiveReport;
