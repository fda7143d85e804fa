//! The reasons for taking a text for a secret.

/// Why something is taken for a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It has a built-in format, which no command has.
    Format,
    /// It follows a name or a flag.
    Position,
    /// It follows a flag such as `--secret`, but is spelled like the name of the call's target.
    Ambiguous,
    /// It matches an operator's pattern, which may match anything.
    Pattern,
}
