//! The commands of `proofline-guard`. `proofline` and `proofline-relay` have some of them too.

pub mod connect;
pub mod credential;
pub mod doctor;
pub mod filter;
pub mod hook;
pub mod login;
pub mod settings;

/// What a command has to say, and its result for scripts.
#[derive(Debug)]
pub struct Outcome<R> {
    /// For standard output.
    pub text: String,
    /// For standard error.
    pub note: String,
    pub report: R,
    pub status: ExitStatus,
}

/// How a command ended. The numbers are its exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitStatus {
    Done = 0,
    NeedsAdministrator = 6,
    CheckFailed = 7,
}
