//! Access tokens: the keys that sign them, and the documents by which targets check them.

mod key_set;
mod signing_key;

pub use self::{
    key_set::{TokenKeySet, UnprovenTokenKey, public_jwk, read_jwk},
    signing_key::{TokenKeyError, TokenSigningKey},
};
