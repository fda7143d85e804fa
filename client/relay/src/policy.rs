//! The relay's copies of what is in force in the log: tool maps, rules and containments.
//!
//! The relay evaluates no rules. It reads calls with the maps, explains verdicts with the rules'
//! descriptions, and needs containments only while the ledger is unreachable.

pub(crate) mod containment;
mod refusals;
pub(crate) mod rule_cache;
pub(crate) mod tool_maps;

use std::sync::Arc;

use anyhow::Result;
use proofline_proto::v1;

use self::{
    containment::ContainmentCache, refusals::RefusalStreak, rule_cache::RuleCache,
    tool_maps::ToolMaps,
};
use crate::{
    delivery::registration::Registration,
    storage::{
        fault::{Fault, FaultCause},
        store::RelayStore,
    },
};

/// One tenant's copies.
#[derive(Debug)]
pub(crate) struct Policy {
    pub(crate) maps: Arc<ToolMaps>,
    pub(crate) rules: Arc<RuleCache>,
    pub(crate) containments: ContainmentCache,
    pub(crate) refusals: RefusalStreak,
    /// Whether any tool may run without a verdict.
    can_fail_open: bool,
}

impl Policy {
    pub(crate) fn open(registration: &Registration, store: &Arc<RelayStore>) -> Result<Self> {
        let Registration {
            config,
            client,
            collector_id,
        } = registration;

        Ok(Self {
            maps: ToolMaps::open(config, store)?,
            rules: Arc::new(RuleCache::new(client.clone(), collector_id.clone())),
            containments: ContainmentCache::default(),
            refusals: RefusalStreak::default(),
            can_fail_open: !config.when_away.is_empty(),
        })
    }

    pub(crate) fn can_fail_open(&self) -> bool {
        self.can_fail_open
    }

    /// Returns why every call is refused although the ledger responds, if it is.
    pub(crate) fn fault(&self) -> Option<Fault> {
        let of_maps = self.maps.refusal();
        let of_maps = of_maps.map(|message| Fault::new(FaultCause::NoVerdicts, message));
        of_maps.or_else(|| self.refusals.fault())
    }

    /// Takes note of events that may change which sessions are contained.
    pub(crate) fn observe(&self, events: &[v1::Event]) {
        if self.can_fail_open {
            self.containments.observe(events);
        }
    }
}
