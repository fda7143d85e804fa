//! The console's shared state, and the context of one request: tenant, path and query parameters.

use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use proofline_client::{Link, ProvenEntry, SessionName};
use proofline_proto::v1;
use proofline_tools::Pseudonyms;

use super::{query::QueryParams, shell::CommandLine};
use crate::{arguments::SignerFile, command::access::collector::collectors, connection::Connection, exit::Exit};

const ROLES_CACHE_TTL: Duration = Duration::from_mins(1);
const FLASHES_MAX: usize = 32;

pub(super) struct ConsoleState {
    pub(super) connection: Connection,
    pub(super) signer: Option<SignerFile>,
    pub(super) pseudonyms: Vec<Pseudonyms>,
    tenant: Option<String>,
    roles: Mutex<Option<(Instant, ProfileRoles)>>,
    flashes: Mutex<VecDeque<(String, Flash)>>,
}

/// The profile's roles, as the nodes report them.
#[derive(Clone, Default)]
pub(super) struct ProfileRoles {
    pub(super) tenants: BTreeSet<String>,
    pub(super) apply_version: u32,
}

/// Data that a form passes to the next page. The URL carries only its id, so a link cannot inject a message.
#[derive(Clone, Default)]
pub(super) struct Flash {
    pub(super) message: Option<(Exit, String)>,
    /// The user's input, to refill the form for a retry.
    pub(super) typed: QueryParams,
    pub(super) file: Option<Bytes>,
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn random_id() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(hex::encode(bytes))
}

impl ConsoleState {
    pub(super) fn new(connection: Connection, tenant: Option<String>, signer: Option<SignerFile>, pseudonyms: Vec<Pseudonyms>) -> Self {
        Self { connection, signer, pseudonyms, tenant, roles: Mutex::default(), flashes: Mutex::default() }
    }

    async fn roles(&self) -> Result<ProfileRoles> {
        let known = locked(&self.roles).clone();
        let roles = match known {
            Some((asked, roles)) if asked.elapsed() < ROLES_CACHE_TTL && !roles.tenants.is_empty() => return Ok(roles),
            Some((_, roles)) => self.ask_roles().await.unwrap_or(roles),
            None => self.ask_roles().await?,
        };
        *locked(&self.roles) = Some((Instant::now(), roles.clone()));
        Ok(roles)
    }

    async fn ask_roles(&self) -> Result<ProfileRoles> {
        let connection = self.connection.with_short_timeout();
        let own =
            connection.client.call(|link: Link| async move { link.browse_api().get_own_roles(v1::GetOwnRolesRequest {}).await }).await?;
        let mut tenants: BTreeSet<_> =
            own.grants.into_iter().filter(|it| it.role() != v1::Role::Collector).map(|it| it.tenant_id).collect();
        if tenants.remove("*") {
            tenants.extend(collectors("", &connection).await?.into_iter().filter_map(|it| Some(it.registration?.tenant_id)));
        }
        Ok(ProfileRoles { tenants, apply_version: own.apply_version })
    }

    /// Stores a flash, and returns its id.
    pub(super) fn keep(&self, slip: Flash) -> Result<String> {
        let (id, mut slips) = (random_id()?, locked(&self.flashes));
        slips.push_front((id.clone(), slip));
        slips.truncate(FLASHES_MAX);
        Ok(id)
    }
}

/// The context of one page request.
#[derive(Clone)]
pub(super) struct RequestContext {
    pub(super) console: Arc<ConsoleState>,
    pub(super) path: String,
    pub(super) query: QueryParams,
    pub(super) tenant: String,
    pub(super) roles: ProfileRoles,
    pub(super) flash: Flash,
    /// The id of the view that holds the page's data.
    pub(super) view: String,
}

impl RequestContext {
    pub(super) fn new(console: &Arc<ConsoleState>, path: &str, query: QueryParams) -> Self {
        let slip =
            locked(&console.flashes).iter().find(|(id, _)| id == query.text("slip")).map(|(_, slip)| slip.clone()).unwrap_or_default();
        // The link about a kill switch for all tenants names "*".
        let tenant = query.get("tenant").into_iter().chain(console.tenant.as_deref()).find(|it| *it != "*").unwrap_or_default().to_owned();
        Self {
            console: Arc::clone(console),
            path: path.to_owned(),
            query,
            tenant,
            roles: ProfileRoles::default(),
            flash: slip,
            view: String::new(),
        }
    }

    /// Loads the roles, and selects their first tenant unless one is named.
    pub(super) async fn find_tenant(&mut self) -> Result<()> {
        let roles = self.console.roles().await;
        self.roles = roles.as_ref().cloned().unwrap_or_default();
        if self.tenant.is_empty() {
            let none = "there is no tenant to show: your certificate has no role, or no collector is registered yet";
            self.tenant = roles?.tenants.pop_first().context(none)?;
        }
        Ok(())
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.console.connection
    }

    /// Fetches an entry with its proof, under a checkpoint that is consistent with the stored one.
    pub(super) async fn proven(&self, index: u64) -> Result<ProvenEntry> {
        let connection = self.connection();
        let proven = connection.client.proven_entry(&connection.policy()?, proofline_verifier::EntryIndex(index)).await?;
        connection.compare(&proven.note).await?;
        Ok(proven)
    }

    pub(super) fn session(&self, id: &str) -> SessionName {
        SessionName { tenant_id: self.tenant.clone(), session_id: id.to_owned() }
    }

    pub(super) fn target(&self, kind: v1::TargetKind, id: &str) -> v1::Target {
        v1::Target { kind: kind.into(), tenant_id: self.tenant.clone(), id: id.to_owned() }
    }

    /// Returns the address of a page of this tenant.
    pub(super) fn address(&self, path: &str, query: &QueryParams) -> String {
        format!("{path}?{}", query.without(&["tenant"]).and("tenant", &self.tenant))
    }

    pub(super) fn link(&self, path: &str, name: &str, value: impl fmt::Display) -> String {
        self.address(path, &QueryParams::of(name, value))
    }

    /// Returns the address that reloads this page's data.
    pub(super) fn again(&self) -> String {
        self.address(
            &self.path,
            &self.query.without(if self.flash.file.is_some() { &["view", "page", "keys"] } else { &["view", "page", "keys", "slip"] }),
        )
    }

    /// Returns the address of another page of the same result.
    pub(super) fn part(&self, name: &str, number: usize) -> String {
        self.address(&self.path, &self.query.without(&["view", name]).and("view", &self.view).and(name, number))
    }

    /// Starts a command line for this tenant.
    pub(super) fn line(&self, command: &'static str) -> CommandLine {
        CommandLine::new(command).option("tenant", &self.tenant)
    }
}
