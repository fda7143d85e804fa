//! Opens the lanes that a command appends to: key, journals, collector.

use std::{path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result};
use proofline_client::{Collector, LaneName, LaneSigner, Privacy, Proposer};
use proofline_views::Connection;

use crate::{
    arguments::{CollectorArguments, LaneArguments},
    exit::UsageError,
    file_name::file_name,
    identity::{NamedKey, ProfileIdentity},
    prompt::read_key,
};

impl CollectorArguments {
    /// Returns the directory that holds the journals.
    pub(crate) fn journals(&self, connection: &Connection) -> PathBuf {
        self.journals
            .clone()
            .unwrap_or_else(|| connection.beside_profile("journals"))
    }

    /// Returns the collector of the flags, else the profile's.
    pub(crate) fn named(&self, connection: &Connection) -> Result<NamedKey> {
        let profile = &connection.profile.path;
        let mut own = ProfileIdentity::from_profile(profile)?.collector;
        if own.is_none() && connection.is_development() {
            own = ProfileIdentity::from_profile(&profile.with_extension("development"))?.collector;
        }

        let id = self
            .collector
            .clone()
            .or_else(|| own.as_ref().map(|own| own.id.clone()));
        let id = id.ok_or(UsageError(
            "no collector: give --collector ID, set PROOFLINE_COLLECTOR, or use the profile of a \
             collector",
        ))?;
        let own = own.filter(|own| own.id == id);
        let key = self
            .key
            .clone()
            .or_else(|| own.as_ref().map(|own| own.key.clone()));
        let key = key.ok_or(UsageError(
            "no key: give the key file of the collector as --key, or set PROOFLINE_COLLECTOR_KEY",
        ))?;
        let (tenant, vantage) = own.map(|own| (own.tenant, own.vantage)).unwrap_or_default();
        Ok(NamedKey {
            id,
            key,
            tenant,
            vantage,
        })
    }

    /// Opens the collector of a lane. Nothing is sent yet.
    pub(crate) fn open(&self, lane: u32, connection: &Connection) -> Result<Collector> {
        let (signer, directory) = self.signer(lane, connection)?;
        let context = || {
            format!(
                "the journal of collector {:?}, lane {lane}",
                signer.name().collector_id
            )
        };
        let collector = Collector::open(
            connection.client.clone(),
            signer.clone(),
            &directory.join(format!("lane-{lane}")),
        );
        Ok(collector
            .with_context(context)?
            .with_privacy(self.privacy(connection)))
    }

    /// Takes a free lane for a proposal.
    pub(crate) fn proposer(&self, connection: &Connection) -> Result<Proposer> {
        let (signer, directory) = self.signer(0, connection)?;
        let privacy = self.privacy(connection);
        Ok(Proposer::open_with(
            &connection.client,
            &signer,
            &directory,
            1,
            |collector| collector.with_privacy(privacy.clone()),
        )?)
    }

    /// Earlier imports left their pseudonym key beside the journals.
    fn privacy(&self, connection: &Connection) -> Privacy {
        Privacy::new(&connection.client, &self.journals(connection))
    }

    fn signer(&self, lane: u32, connection: &Connection) -> Result<(LaneSigner, PathBuf)> {
        let NamedKey { id, key, .. } = self.named(connection)?;
        let directory = self.journals(connection).join(file_name(&id));
        let name = LaneName {
            origin: connection.profile.origin.clone(),
            collector_id: id,
            lane,
        };
        Ok((LaneSigner::new(name, Arc::new(read_key(&key)?)), directory))
    }
}

impl LaneArguments {
    pub(crate) fn journals(&self, connection: &Connection) -> PathBuf {
        self.identity.journals(connection)
    }

    pub(crate) fn named(&self, connection: &Connection) -> Result<NamedKey> {
        self.identity.named(connection)
    }

    /// Opens the collector of the lane. Nothing is sent yet.
    pub(crate) fn open(&self, connection: &Connection) -> Result<Collector> {
        self.identity.open(self.lane, connection)
    }
}

/// Warns if the collector found that acknowledged events were lost.
pub(crate) fn warn_of_loss(collector: &Collector) {
    let lost = collector.lost_sources();
    if lost > 0 {
        errln!(
            "the nodes lost {} of earlier runs (`proofline cluster logs list`). \
             Send their input again, unless this run had it: only what is missing is \
             appended",
            proofline_views::describe::count(lost, "event")
        );
    }
}

/// Says so if the ledger could not do what the events asked for.
pub(crate) fn warn_of_missing_deduplication(collector: &Collector) {
    if collector.lacks_deduplication() {
        errln!(
            "note: only the journal in {} recognizes these events if they come again. The ledger \
             does from apply version 4 on",
            collector.journal_directory().display()
        );
    }
}
