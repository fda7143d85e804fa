//! The relay's behaviour, as its callers and the ledger's readers see it.

mod agentgateway;
mod api;
mod approvals;
mod commands;
mod content;
mod context;
mod deciders;
mod judging;
mod limits;
mod mcp_calls;
mod mcp_http;
mod ordinary_input;
mod prompt_authors;
mod provenance;
mod records;
mod signing_in;
mod telemetry;
mod tool_maps;

use std::{ops::Deref, time::Duration};

use proofline_cluster::RelaySettings;
use proofline_kit::{Caller, Kit, Relay, eventually, inputs::RULES, prelude::*};
use proofline_proto::v1;

/// A ledger with one relay. The constructors take more lines for the tenant's configuration.
struct RelayFixture {
    relay: Relay,
    kit: Kit,
}

impl Deref for RelayFixture {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.relay
    }
}

/// Starts a ledger with the usual [`RULES`].
fn ruled() -> Kit {
    let kit = Kit::start();
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    kit
}

impl RelayFixture {
    fn beside(kit: Kit, settings: RelaySettings<'_>) -> Self {
        Self {
            relay: kit.add_relay(settings),
            kit,
        }
    }

    fn without_rules(lines: &str) -> Self {
        Self::beside(
            Kit::start(),
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    fn ruled(lines: &str) -> Self {
        Self::beside(
            ruled(),
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    /// With these packs or files in force.
    fn with_rules(rules: &[&str], lines: &str) -> Self {
        let kit = Kit::start();
        kit.activate(rules);
        Self::beside(
            kit,
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    async fn restart_when_idle(&mut self) {
        self.delivered().await;
        self.relay.restart();
    }

    /// Skips the time for which telemetry waits for other reports of its calls.
    fn skip_telemetry_wait(&self) {
        self.kit.advance(Duration::from_secs(10));
    }

    fn logged_models(&self) -> Vec<String> {
        proofline_kit::model_names(self.kit.events())
    }

    fn logged_outcomes(&self) -> Vec<v1::ActionOutcome> {
        proofline_kit::outcomes(self.kit.events())
    }

    async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        eventually(what, async || holds(self)).await;
    }
}
