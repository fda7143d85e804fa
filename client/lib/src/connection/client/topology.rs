//! The nodes and log servers that a client calls: those of its profile, as corrected by what it has
//! learned.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use super::link::{Link, Selection};
use crate::connection::{
    known_logs::KnownLogsCache,
    known_members::KnownMembers,
    profile::{Endpoint, Profile},
    transport::{TlsError, channel},
};

/// The links of one client. A list is never changed, so that references to it stay valid; a newer
/// one is appended.
#[derive(Debug)]
pub(super) struct LinkList {
    version: u64,
    selection: Selection,
    links: Vec<Link>,
    /// Those that the profile names.
    pub(super) configured: Vec<Link>,
    next: OnceLock<Box<Self>>,
}

impl LinkList {
    /// A list that no later one replaces.
    pub(super) fn fixed(link: Link) -> Self {
        Self {
            version: u64::MAX,
            selection: link.selection.clone(),
            configured: vec![link.clone()],
            links: vec![link],
            next: OnceLock::new(),
        }
    }

    pub(super) fn newest(&self, topology: &Topology) -> &[Link] {
        let mut list = self;
        let version = topology.version.load(Ordering::Acquire);
        while list.version < version {
            list = list
                .next
                .get_or_init(|| Box::new(topology.links(&self.selection)));
        }
        &list.links
    }
}

/// Shared by all clients of one profile.
#[derive(Debug)]
pub(super) struct Topology {
    /// Changes while `state` is locked.
    version: AtomicU64,
    state: Mutex<TopologyState>,
    profile: Profile,
    /// Each endpoint's share of a call's timeout.
    share: Duration,
    logs: Arc<KnownLogsCache>,
    /// The servers in the profile, each with its log.
    configured_servers: Vec<(u32, Endpoint)>,
    pub(super) discovers: bool,
}

#[derive(Debug)]
struct TopologyState {
    known: KnownMembers,
    file: PathBuf,
    /// The profile's nodes, then its servers with their logs.
    configured: Vec<(Option<u32>, Link)>,
    nodes: Vec<Link>,
    servers: Vec<(u32, Link)>,
}

impl Topology {
    pub(super) fn open(
        profile: &Profile,
        share: Duration,
        logs: Arc<KnownLogsCache>,
    ) -> Result<Self, TlsError> {
        // `Profile::load` has already reported any error in them.
        let ended = profile.ended_logs().unwrap_or_default();
        let configured_servers: Vec<_> = ended
            .into_iter()
            .flat_map(|log| {
                log.endpoints
                    .into_iter()
                    .map(move |endpoint| (log.number, endpoint))
            })
            .collect();

        let file = KnownMembers::beside(profile);
        let known = KnownMembers::from_profile(profile);
        let discovers = profile.discovers();

        let nodes = profile.endpoints.iter().map(|endpoint| (None, endpoint));
        let servers = configured_servers
            .iter()
            .map(|(log, endpoint)| (Some(*log), endpoint));
        let configured = nodes
            .chain(servers)
            .map(|(log, endpoint)| {
                let channel = channel(endpoint, profile.tls.as_ref(), share)?;
                Ok((log, Link::new(endpoint, channel, 0, Arc::clone(&logs))))
            })
            .collect::<Result<_, TlsError>>()?;

        let state = Mutex::new(TopologyState {
            known: known.clone(),
            file: file.clone(),
            configured,
            nodes: Vec::new(),
            servers: Vec::new(),
        });
        let topology = Self {
            version: AtomicU64::new(0),
            state,
            profile: profile.clone(),
            share,
            logs,
            configured_servers,
            discovers,
        };

        let known = match KnownMembers::read(&file, profile) {
            Some(stored) if discovers => stored,
            _ => known,
        };
        topology.connect(&mut topology.state(), known)?;
        Ok(topology)
    }

    fn state(&self) -> MutexGuard<'_, TopologyState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn nodes(&self) -> Vec<Link> {
        self.state().nodes.clone()
    }

    pub(super) fn known(&self) -> KnownMembers {
        self.state().known.clone()
    }

    /// Returns the nodes, and then the servers of the selected log.
    pub(super) fn links(&self, selection: &Selection) -> LinkList {
        let state = self.state();
        let log = selection.log;
        let servers = state
            .servers
            .iter()
            .filter(|(served, _)| Some(*served) == log)
            .map(|(_, link)| link);
        let links = state
            .nodes
            .iter()
            .chain(servers)
            .enumerate()
            .map(|(index, link)| link.at(index, selection))
            .collect();
        let configured = state
            .configured
            .iter()
            .filter(|(served, _)| served.is_none() || *served == log);
        let configured = configured
            .enumerate()
            .map(|(index, (_, link))| link.at(index, selection))
            .collect();
        LinkList {
            version: self.version.load(Ordering::Acquire),
            selection: selection.clone(),
            links,
            configured,
            next: OnceLock::new(),
        }
    }

    /// Adopts what was learned, and stores it for the next process.
    pub(super) fn update(&self, known: KnownMembers) {
        let mut state = self.state();
        if known == state.known {
            return;
        }
        match self.connect(&mut state, known) {
            Ok(()) => state.known.write(&state.file),
            Err(error) => {
                tracing::warn!(%error, "cannot connect to the members that the nodes list")
            }
        }
    }

    /// Starts again from the profile's file if its endpoints were edited, and otherwise adds its
    /// spare endpoints.
    pub(super) fn fall_back_to_profile(&self) {
        let edited = Profile::load(&self.profile.path)
            .ok()
            .filter(|now| now.origin == self.profile.origin && !self.known().is_of(now));
        self.update(edited.map_or_else(
            || self.known().with_spares(),
            |profile| KnownMembers::from_profile(&profile),
        ));
    }

    /// Uses another file from now on, and adopts what it holds.
    pub(super) fn keep_in(&self, file: &Path) {
        file.clone_into(&mut self.state().file);
        if let Some(known) = KnownMembers::read(file, &self.profile).filter(|_| self.discovers) {
            self.update(known);
        }
    }

    /// Keeps the connections to endpoints that stay.
    fn connect(&self, state: &mut TopologyState, known: KnownMembers) -> Result<(), TlsError> {
        let link = |endpoint: &Endpoint| {
            let name = endpoint.to_string();
            let configured = state.configured.iter().map(|(_, link)| link);
            let mut open = configured
                .chain(&state.nodes)
                .chain(state.servers.iter().map(|(_, link)| link));
            match open.find(|link| link.endpoint() == name) {
                Some(link) => Ok(link.clone()),
                None => Ok(Link::new(
                    endpoint,
                    channel(endpoint, self.profile.tls.as_ref(), self.share)?,
                    0,
                    Arc::clone(&self.logs),
                )),
            }
        };

        let nodes = known
            .nodes()
            .iter()
            .map(link)
            .collect::<Result<Vec<_>, TlsError>>()?;

        let mut seen = BTreeSet::new();
        let servers = self
            .configured_servers
            .iter()
            .cloned()
            .chain(known.servers());
        let servers = servers.filter(|(log, endpoint)| seen.insert((*log, endpoint.to_string())));
        let servers = servers
            .map(|(log, endpoint)| Ok((log, link(&endpoint)?)))
            .collect::<Result<_, TlsError>>()?;

        state.known = known;
        state.nodes = nodes;
        state.servers = servers;
        self.version.fetch_add(1, Ordering::Release);
        Ok(())
    }
}
