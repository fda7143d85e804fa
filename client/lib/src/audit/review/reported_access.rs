//! Matches the accesses that targets reported against agents' intents.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
};

use proofline_proto::v1::{self, ActionVerb, Dimension};
use proofline_verifier::{
    EntryIndex, EntryKey, EntryKeys, LogEntry,
    model::targets::{Lookup, ReconciledAccess, Reconciler, is_token_id},
};

/// Whether an intent matches an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntentMatch {
    /// No intent matches.
    No,
    /// This intent matches, and the ledger did not allow it.
    Refused(EntryIndex, v1::Verdict),
    /// This intent matches, and the ledger allowed it.
    Allowed(EntryIndex),
}

/// One access to one resource, as its target reported it. A name that the target did not give is
/// empty.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportedAccess {
    /// The entry of the report.
    pub index: EntryIndex,
    /// When it happened, by the target's clock.
    pub unix_ns: u64,
    /// The acting agent.
    pub agent: String,
    /// The subject on whose behalf it acted.
    pub subject: String,
    /// The credential's id.
    pub credential: String,
    /// The session of the entry.
    pub session: String,
    /// The resource's URI.
    pub resource: String,
    /// The kind of access.
    pub verb: ActionVerb,
    /// How it ended at the target.
    pub status: v1::OutcomeStatus,
    /// The matching intent, if any.
    pub explained: IntentMatch,
}

/// Matches reported accesses with intents. Add the targets' entries first. Then pass the entries
/// of [`Self::keys`], in any order.
#[derive(Clone, Debug)]
pub struct ReportedAccesses {
    within_ns: u64,
    tenants: BTreeMap<String, Reconciler>,
    tokens: BTreeSet<EntryKey>,

    keys: OnceLock<BTreeSet<EntryKey>>,
    accesses: OnceLock<Vec<ReportedAccess>>,
}

impl ReportedAccesses {
    /// Begins without accesses. An intent explains those that happen up to `within_ns` after it,
    /// and those of its access token at any time.
    #[must_use]
    pub fn new(within_ns: u64) -> Self {
        Self {
            within_ns,
            tenants: BTreeMap::new(),
            tokens: BTreeSet::new(),
            keys: OnceLock::new(),
            accesses: OnceLock::new(),
        }
    }

    /// Adds the accesses in an entry, if a target reported it.
    pub fn add(&mut self, entry: &LogEntry) {
        let event = entry.event.as_ref();
        let Some(event) = event.filter(|it| it.vantage() == v1::Vantage::TargetObserved) else {
            return;
        };

        let tenant = self.tenants.entry(event.tenant_id.clone());
        tenant
            .or_insert_with(|| Reconciler::new(self.within_ns))
            .select(entry);

        let carried = EntryKeys::of(entry).carried.into_iter();
        self.tokens.extend(
            carried.filter(|key| key.dimension == Dimension::Credential && is_token_id(&key.value)),
        );
        self.keys.take();
        self.accesses.take();
    }

    /// Returns the credentials and sessions whose intents could explain an access.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &EntryKey> {
        let keys = self.keys.get_or_init(|| {
            let queries = self
                .tenants
                .iter()
                .filter_map(|(id, it)| it.query(Lookup::Holders, id));
            let holders = queries
                .flat_map(|it| it.starts)
                .filter_map(|key| EntryKey::parse(&key));
            holders.chain(self.tokens.clone()).collect()
        });
        keys.iter()
    }

    /// Returns a time before which no intent that could explain an access was committed; `None`
    /// without accesses.
    #[must_use]
    pub fn earliest_intent_ns(&self) -> Option<u64> {
        let earliest = self
            .tenants
            .values()
            .filter_map(Reconciler::earliest_intent_ns)
            .min()?;
        Some(if self.tokens.is_empty() { earliest } else { 0 })
    }

    /// Marks the accesses that an entry explains, if it is an intent.
    pub fn compare(&mut self, entry: &LogEntry) {
        if let Some(tenant) = entry
            .event
            .as_ref()
            .and_then(|it| self.tenants.get_mut(&it.tenant_id))
        {
            tenant.add(entry);
            self.accesses.take();
        }
    }

    /// Returns all accesses, in log order.
    #[must_use]
    pub fn all(&self) -> &[ReportedAccess] {
        self.accesses.get_or_init(|| {
            let judged = self.tenants.values().flat_map(|it| it.accesses(&[]));
            let mut all: Vec<_> = judged
                .filter(|it| it.record.issued.is_none())
                .map(ReportedAccess::of)
                .collect();
            all.sort_by_key(|access| access.index);
            all
        })
    }
}

impl ReportedAccess {
    fn of(access: ReconciledAccess) -> Self {
        let explained = match (access.call, access.blocked) {
            (Some(index), _) if access.is_named => IntentMatch::Allowed(EntryIndex(index)),
            (_, Some((index, verdict, _))) => IntentMatch::Refused(EntryIndex(index), verdict),
            (_, None) => IntentMatch::No,
        };

        let record = access.record;
        Self {
            index: EntryIndex(record.index),
            unix_ns: record.unix_ns,
            agent: record.agent,
            subject: record.identity.subject,
            credential: record.credential,
            session: record.session,
            resource: record.resource,
            verb: record.verb,
            status: record.status,
            explained,
        }
    }
}
