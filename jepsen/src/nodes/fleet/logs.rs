//! Reads the nodes' log output.

use std::fs;

use super::{Fleet, Place};

impl Fleet {
    /// Returns the last log line of the node in a slot.
    pub fn last_log_line(&self, slot: Place) -> String {
        let log = self
            .stations
            .get(slot.0)
            .map(|station| self.log(&station.node));
        let text = log
            .and_then(|log| fs::read_to_string(log).ok())
            .unwrap_or_default();
        text.lines().last().unwrap_or_default().to_owned()
    }

    /// Returns how often the node in a slot began to serve, according to its log.
    pub fn times_served(&self, slot: Place) -> usize {
        let log = self
            .stations
            .get(slot.0)
            .map(|station| self.log(&station.node));
        let text = log
            .and_then(|log| fs::read_to_string(log).ok())
            .unwrap_or_default();
        text.lines()
            .filter(|line| line.contains(" serving "))
            .count()
    }
}
