//! Gives dependencies the same features in every program.
//!
//! `cargo install` resolves features for each program separately, and compiles a library again
//! whenever anything below it differs. A test in `cluster/e2e/tests/conventions/` names a feature
//! that is missing from this package's manifest.

use {
    axum as _, chrono as _, constant_time_eq as _, form_urlencoded as _, futures as _,
    futures_executor as _, hashbrown as _, jsonwebtoken as _, libc as _, num_traits as _,
    object_store as _, pkcs8 as _, ppv_lite86 as _, rand as _, rcgen as _, regex_automata as _,
    reqwest as _, ring as _, rsa as _, rustix as _, sha2 as _, spin as _, tokio_util as _,
    toml_edit as _, tracing_subscriber as _,
};
