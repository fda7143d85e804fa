//! The console's shared state, and the context of one request: tenant, path and query parameters.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::SessionName;
use proofline_index::{Index, TenantIndex};
use proofline_proto::v1;
use proofline_views::{Connection, registry::ProfileRoles};

use crate::{
    options::{ConsoleOptions, PasskeySigning},
    params::QueryParams,
    people::DisplayNames,
    reader::{Flash, Reader},
    shell::CommandLine,
};

/// What the log records as the purpose of a read, unless the user gives one.
pub(crate) const PURPOSE: &str = "console";

#[derive(derive_more::Deref)]
pub(crate) struct ConsoleState {
    #[deref]
    options: ConsoleOptions,
    index: Index,
    /// Set in a shared console that has a signing page.
    pub(crate) passkeys: Option<PasskeySigning>,
}

impl ConsoleState {
    pub(crate) fn new(options: ConsoleOptions, passkeys: Option<PasskeySigning>) -> Self {
        Self {
            index: Index::start(options.index_directory.clone(), &options.connection),
            options,
            passkeys,
        }
    }
}

/// The context of one page request.
#[derive(Clone)]
pub(crate) struct RequestContext {
    pub(crate) console: Arc<ConsoleState>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) path: String,
    pub(crate) query: QueryParams,
    pub(crate) tenant: String,
    pub(crate) roles: ProfileRoles,
    pub(crate) flash: Flash,
    /// The id of the view that holds the page's data.
    pub(crate) view: String,
    /// The person whom a display name in the address stands for, once the page has found them.
    pub(crate) named_person: Arc<OnceLock<String>>,
    /// The reader's, with the gaps of this page alone.
    pub(crate) connection: Arc<Connection>,
}

impl RequestContext {
    pub(crate) fn new(
        console: &Arc<ConsoleState>,
        reader: &Arc<Reader>,
        path: &str,
        query: QueryParams,
    ) -> Self {
        let flash = reader.flash(query.text("flash"));
        // The link about a kill switch for all tenants names "*".
        let tenant = query
            .get("tenant")
            .into_iter()
            .chain(console.tenant.as_deref())
            .find(|tenant| *tenant != "*")
            .unwrap_or_default()
            .to_owned();
        Self {
            console: Arc::clone(console),
            reader: Arc::clone(reader),
            path: path.to_owned(),
            query,
            tenant,
            roles: ProfileRoles::default(),
            flash,
            view: String::new(),
            named_person: Arc::default(),
            connection: Arc::new(reader.connection.for_new_result()),
        }
    }

    /// Loads the roles, and selects their first tenant unless one is named.
    pub(crate) async fn find_tenant(&mut self) -> Result<()> {
        let roles = self.roles().await;
        self.roles = roles.as_ref().cloned().unwrap_or_default();
        let roles = if self.reader.person.is_some() {
            Ok(roles?)
        } else {
            roles
        };
        if self.tenant.is_empty() {
            let none = "there is no tenant to show: your certificate has no role, or no collector \
                        is registered yet";
            self.tenant = roles?.tenants.pop_first().context(none)?;
        }
        Ok(())
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) async fn roles(&self) -> Result<ProfileRoles> {
        self.reader.roles().await
    }

    /// Returns whether a signed-in person may not read this tenant. In a personal console the nodes
    /// alone decide.
    pub(crate) fn is_forbidden(&self, roles: &ProfileRoles) -> bool {
        self.reader.person.is_some() && !roles.tenants.contains(&self.tenant)
    }

    /// Returns this tenant's part of the index. Screens reach the index only through this.
    pub(crate) async fn index(&self) -> Result<TenantIndex> {
        ensure!(
            self.reader.person.is_none() || !self.is_forbidden(&self.roles().await?),
            "you may no longer read this tenant"
        );
        Ok(self
            .console
            .index
            .tenant(&self.tenant, self.connection().published_size().await?)
            .await)
    }

    pub(crate) fn display_names(&self) -> Result<Arc<DisplayNames>> {
        self.console
            .people
            .for_tenant(&self.tenant, &self.connection().tenant_keys)
    }

    pub(crate) fn session(&self, id: &str) -> SessionName {
        SessionName {
            tenant_id: self.tenant.clone(),
            session_id: id.to_owned(),
        }
    }

    pub(crate) fn target(&self, kind: v1::TargetKind, id: &str) -> v1::Target {
        v1::Target {
            kind: kind.into(),
            tenant_id: self.tenant.clone(),
            id: id.to_owned(),
        }
    }

    /// Returns the address of a page of this tenant.
    pub(crate) fn address(&self, path: &str, query: &QueryParams) -> String {
        format!(
            "{path}?{}",
            query.without(&["tenant"]).and("tenant", &self.tenant)
        )
    }

    pub(crate) fn link(&self, path: &str, name: &str, value: impl fmt::Display) -> String {
        self.address(path, &QueryParams::single(name, value))
    }

    /// Returns the address that reloads this page's data.
    pub(crate) fn refresh_address(&self) -> String {
        self.address(
            &self.path,
            &self.query.without(if self.flash.file.is_some() {
                &["view", "page", "keys"]
            } else {
                &["view", "page", "keys", "flash"]
            }),
        )
    }

    /// Returns the address of another page of the same result.
    pub(crate) fn part(&self, name: &str, number: usize) -> String {
        self.address(
            &self.path,
            &self
                .query
                .without(&["view", name])
                .and("view", &self.view)
                .and(name, number),
        )
    }

    /// Starts a command line for this tenant.
    pub(crate) fn line(&self, command: &'static str) -> CommandLine {
        CommandLine::new(command).option("tenant", &self.tenant)
    }

    /// Starts a command line that is signed with this console's key, if it has one.
    pub(crate) fn signed_line(&self, command: &'static str) -> CommandLine {
        let signer = self
            .console
            .signer
            .as_ref()
            .filter(|_| self.reader.person.is_none());
        let signer = signer.and_then(|key| {
            Some(format!(
                "{}={}",
                key.operator_id,
                std::path::absolute(&key.file).ok()?.display()
            ))
        });
        self.line(command)
            .option("signer", signer.unwrap_or_default())
    }
}
