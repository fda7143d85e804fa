//! Governing a ledger: key files, signed commands and membership changes.

pub(crate) mod command;
pub(crate) mod genesis;
pub(crate) mod key;
pub(crate) mod membership;
mod time;

pub use command::{CommandError, CommandReceipt, Signatory, sign_command};
pub use genesis::{GenesisPolicyError, policy_of};
pub use key::{
    KeyFileError, generate_key, generate_rsa_key, is_locked, key_pem, lock_key, read_key,
    read_key_with, unlock_key, write_key, write_pem,
};
pub use membership::MembershipError;
