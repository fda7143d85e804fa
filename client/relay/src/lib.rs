//! The relay: a local process from which agents request a verdict before they act, and to which
//! they report.
//!
//! It holds each tenant's collector key, certificate, lanes and journals, so that callers need only
//! plain JSON over loopback. `openapi.yaml` describes the API. Invariants: a 2xx response means
//! that the request is on disk; `go` is true only if the ledger allowed the action, or if it is
//! unreachable and the configuration lets the tool run; a caller can name only the tenant, agents
//! and people that the configuration gives it. The relay evaluates no rules: the ledger does.
//!
//! Its integration tests are in `cluster/kit/tests/kit/relay/` and `cluster/e2e/tests/server/relay/`.
//!
//! The modules, from the outside in; each imports only those below it:
//!
//! | module | job |
//! |---|---|
//! | `server` | Startup, listeners, health and metrics |
//! | `ingress` | The ways in: HTTP, hooks, MCP, OpenTelemetry |
//! | `tenant` | Builds one tenant's parts |
//! | `authorization` | From a request to its verdict, and to the call's outcome |
//! | `issuing` | Access tokens for allowed calls, and their keys |
//! | `recording` | Events that need no verdict |
//! | `sessions` | The context and the memory of each session |
//! | `policy` | Copies of the log's tool maps, rules and containments |
//! | `delivery` | Sends the queue to the ledger |
//! | `storage` | The data directory |
//! | `identity` | Callers and tokens |
//! | `protocol`, `config` | Requests, responses, and the configuration file |

// The futures of the MCP proxy nest deeper than the default permits.
#![recursion_limit = "256"]
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod authorization;
mod clock;
mod config;
mod delivery;
mod fair_share;
mod identity;
mod in_flight;
mod ingress;
mod issuing;
mod policy;
mod protocol;
mod recording;
mod server;
mod sessions;
mod storage;
mod tenant;

pub use config::{Config, ConfigError};
pub use ingress::hooks::{SetupArguments, setup};
pub use ingress::mcp::{McpArguments, mcp};
pub use proofline_connect::{
    Agent as CodingAgent,
    command::hook::{HookArguments, hook},
};
pub use server::{check::check, recovery::recover, run};
