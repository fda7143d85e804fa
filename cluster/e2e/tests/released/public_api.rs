//! Programs that were written for a released crate still compile: `public_api/released.rs` uses
//! every public item of every release.
//!
//! It names each path, field, variant and constant, calls each function with the types that it had,
//! and matches and destructures exhaustively what users may. Nothing of it runs. If it fails to
//! compile, keep the old name with a re-export, a type alias or a deprecated function.
//! `generate.py` extends it after a release.

#[rustfmt::skip]
#[allow(dead_code, deprecated, irrefutable_let_patterns, unreachable_code, unused, clippy::all, clippy::restriction)]
mod released {
    /// Stands for a value of any type.
    fn any<T>() -> T {
        unreachable!()
    }

    include!("public_api/released.rs");
}
