//! The names that public types had in earlier releases.
//!
//! Enums and tuple structs are re-exported, because a type alias cannot stand in for them in
//! imports and patterns.

#[doc(hidden)]
#[deprecated(note = "renamed to `CallEffects`")]
pub type Happened = crate::CallEffects;

#[doc(hidden)]
#[deprecated(note = "renamed to `CallIntent`")]
pub type Intended = crate::CallIntent;

#[doc(hidden)]
#[deprecated(note = "renamed to `CallClassifier`")]
pub type Reading<'a> = crate::CallClassifier<'a>;
