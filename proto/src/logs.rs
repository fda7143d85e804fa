//! Naming and numbering of a ledger's logs and their entries.
//!
//! Logs are numbered from 0. An index is the log number times [`SPAN`], plus the entry's position
//! in that log. So every index identifies its log, and indexes sort by log first. A size is the
//! index after the last entry. Only Merkle trees, tiles and checkpoint text count from the start of
//! their own log.

/// The number of indexes reserved for each log. Decimal for readability: 2000000000017 is entry 17
/// of log 2.
pub const SPAN: u64 = 1_000_000_000_000;
/// The highest log number. Its indexes are still exact as JSON numbers.
pub const NUMBER_MAX: u32 = 9_000;
/// gRPC metadata: the number of the newest log that the caller knows.
pub const NEWEST_LOG: &str = "proofline-newest-log";
/// gRPC metadata: the number of the log that a call of `Audit` reads. The default is the newest.
pub const LOG: &str = "proofline-log";

const MARK: &str = "/log-";
/// Bytes of the log key that are in the origin, so that two successors of one log never share a
/// name.
const KEY_BYTES: usize = 4;

/// Returns the number of the log that an index or a size belongs to.
pub fn log_of(index: u64) -> u32 {
    u32::try_from(index / SPAN).unwrap_or(u32::MAX)
}

/// Converts an index or a size to an offset within its own log.
pub const fn within(index: u64) -> u64 {
    index % SPAN
}

/// Returns the index of a log's genesis.
pub const fn first(log: u32) -> u64 {
    (log as u64).saturating_mul(SPAN)
}

/// Returns the index of the genesis of the log that an index or a size belongs to.
pub const fn start(index: u64) -> u64 {
    index - within(index)
}

/// Splits an origin into the origin of the ledger's first log, and the number of the log.
pub fn split(origin: &str) -> (&str, u32) {
    let successor = || {
        let (ledger, rest) = origin.rsplit_once(MARK)?;
        let (digits, key) = rest.split_once('-')?;
        let number: u32 = digits
            .parse()
            .ok()
            .filter(|it| (1..=NUMBER_MAX).contains(it))?;
        let is_key = key.len() == 2 * KEY_BYTES
            && key
                .bytes()
                .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
        (is_key && number.to_string() == digits).then_some((ledger, number))
    };
    successor().unwrap_or((origin, 0))
}

/// Returns the number of the log with this origin.
pub fn number(origin: &str) -> u32 {
    split(origin).1
}

/// Converts the entry count of a checkpoint with this origin to a size; `None` if the count exceeds
/// what a log can hold.
pub fn size(origin: &str, entries: u64) -> Option<u64> {
    (entries < SPAN).then(|| first(number(origin)) + entries)
}

/// Returns the origin of the log that follows `origin` with a new key, such as
/// `example.com/ledger/log-1-9f3a61c0`.
pub fn successor(origin: &str, log_public_key: &[u8]) -> String {
    let (ledger, number) = split(origin);
    let key = log_public_key
        .first_chunk::<KEY_BYTES>()
        .map_or(0, |bytes| u32::from_be_bytes(*bytes));
    format!("{ledger}{MARK}{}-{key:08x}", number + 1)
}

impl crate::v1::Predecessor {
    /// Returns the `EndLog` command that the registrars signed; `None` if the order is another
    /// command. Checks no signature.
    pub fn end_log(&self) -> Option<crate::v1::EndLog> {
        let command: crate::v1::Command =
            prost::Message::decode(&self.order.as_ref()?.command[..]).ok()?;
        match command.action? {
            crate::v1::command::Action::EndLog(end) => Some(end),
            _ => None,
        }
    }

    /// Returns the loss that ended the log; `None` if it ended as planned.
    pub fn loss(&self) -> Option<crate::v1::Loss> {
        self.end_log()?.loss.map(|loss| *loss)
    }
}

impl crate::v1::MisdatedStretch {
    /// Returns what all repairs of a ledger's time say about one of its logs; `None` if every entry
    /// of it is dated rightly.
    pub fn for_log(log: u32, repairs: impl IntoIterator<Item = Self>) -> Option<Self> {
        let later = repairs.into_iter().filter(|repair| repair.log >= log);
        later.reduce(|one, other| Self {
            log: one.log.min(other.log),
            after_unix_ns: one.after_unix_ns.min(other.after_unix_ns),
            until_unix_ns: one.until_unix_ns.min(other.until_unix_ns),
        })
    }

    /// Returns the latest true time of an entry with this commit time.
    pub fn latest(&self, committed_unix_ns: u64) -> u64 {
        if committed_unix_ns > self.after_unix_ns {
            self.until_unix_ns
        } else {
            committed_unix_ns
        }
    }

    /// Returns the commit times to ask for, so that the result has every entry that may be of a
    /// period. 0 is no bound.
    pub fn widen(&self, from_unix_ns: u64, to_unix_ns: u64) -> (u64, u64) {
        let from = if from_unix_ns > self.until_unix_ns {
            u64::MAX
        } else {
            from_unix_ns.min(self.after_unix_ns.saturating_add(1))
        };
        (
            from,
            if to_unix_ns > self.after_unix_ns {
                0
            } else {
                to_unix_ns
            },
        )
    }
}

impl crate::v1::LineageQuestion {
    /// Returns the query for a log that may have a misdated stretch.
    pub fn widened(mut self, misdated: Option<crate::v1::MisdatedStretch>) -> Self {
        if let Some(misdated) = misdated {
            (self.from_unix_ns, self.to_unix_ns) =
                misdated.widen(self.from_unix_ns, self.to_unix_ns);
        }
        self
    }
}

impl crate::v1::TenantQuery {
    /// Returns the query for a log that may have a misdated stretch.
    pub fn widened(mut self, misdated: Option<crate::v1::MisdatedStretch>) -> Self {
        if let Some(misdated) = misdated {
            (self.from_unix_ns, self.to_unix_ns) =
                misdated.widen(self.from_unix_ns, self.to_unix_ns);
        }
        self
    }
}

impl crate::v1::Loss {
    /// Returns the indexes of the entries that are known to be lost.
    pub fn lost(&self) -> std::ops::Range<u64> {
        self.size
            ..note_size(&self.known_checkpoint)
                .unwrap_or(0)
                .max(self.size)
    }
}

impl crate::v1::BackupHead {
    /// Returns the genesis of the log, which is the first of the registrations.
    pub fn genesis(&self) -> Option<crate::v1::Genesis> {
        use prost::Message as _;

        use crate::v1::{Entry, EntryCore, entry_core::Body};

        let entry = Entry::decode(self.registrations.first()?.entry.clone()).ok()?;
        match EntryCore::decode(entry.core).ok()?.body? {
            Body::Genesis(genesis) => Some(genesis),
            _ => None,
        }
    }

    /// Returns every node that the log registered, including retired ones.
    pub fn nodes(&self) -> Vec<crate::v1::NodeKey> {
        use crate::v1::{EntryCore, command::Action, entry_core::Body};

        let nodes_in = |entry: &[u8]| match EntryCore::from_entry(entry).ok()?.body? {
            Body::Genesis(genesis) => Some(genesis.nodes),
            Body::Command(signed) => match signed.decode_action().ok()? {
                Action::RegisterNode(it) => Some(vec![it.node?]),
                _ => None,
            },
            _ => None,
        };
        self.registrations
            .iter()
            .filter_map(|it| nodes_in(&it.entry))
            .flatten()
            .collect()
    }
}

/// Returns the path of a log's `BackupHead` in a backup.
pub fn backup_head(log: u32) -> String {
    format!("signatures/{log}/head")
}

/// Returns the backup path of the `SignaturesPage` that begins at an index.
pub fn backup_page(index: u64) -> String {
    format!(
        "signatures/{}/{}/{:06}",
        log_of(index),
        within(index) / 1_000_000,
        index % 1_000_000
    )
}

/// Reads the size from the first two lines of a checkpoint. Checks nothing else.
pub fn note_size(note: &[u8]) -> Option<u64> {
    let mut lines = note.split(|byte| *byte == b'\n').map(std::str::from_utf8);
    size(lines.next()?.ok()?, lines.next()?.ok()?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_origin_gives_number_and_ledger() {
        let second = successor("example.com/log-7", &[0x0a; 32]);
        assert_eq!(second, "example.com/log-7/log-1-0a0a0a0a");
        assert_eq!(
            split(&successor(&second, &[0xff; 32])),
            ("example.com/log-7", 2)
        );
        assert_eq!(
            note_size(format!("{second}\n17\n").as_bytes()),
            Some(1_000_000_000_017)
        );
        assert_eq!(size(&second, SPAN), None);
    }

    #[test]
    fn lookalike_origin_is_a_first_log() {
        for origin in [
            "a/log-1",
            "a/log-0-0a0a0a0a",
            "a/log-01-0a0a0a0a",
            "a/log-1-0A0A0A0A",
            "a/log-1-0a0a0a",
            "a/log-9001-0a0a0a0a",
        ] {
            assert_eq!(split(origin), (origin, 0));
        }
    }
}
