//! The configuration file: tenants, callers and listeners. Unknown keys are errors.

mod caller;
mod caller_tables;
mod relay_paths;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use proofline_client::Redactor;
use proofline_proto::v1;
use proofline_tools::{LOG_PREFIX, ToolMap};
use serde::{Deserialize, Deserializer, de};
use thiserror::Error;

pub(crate) use self::caller::{AgentClaims, CallerConfig};
use self::caller::{claims_error, resolve_keys};
pub(crate) use self::caller_tables::CallerTables;
pub(crate) use self::relay_paths::{RelayPaths, tenant_path};

/// The default listen address.
const HTTP: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 7460);

/// A configuration that cannot be loaded.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The file is not TOML of the documented form.
    #[error("{path}: {source}")]
    Form {
        /// The file.
        path: PathBuf,
        /// Where and why.
        source: Box<toml::de::Error>,
    },
    /// The file parses, but its settings are inconsistent.
    #[error("{path}: {what}")]
    Wrong {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
}

/// A whole configuration.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The file that it was read from.
    #[serde(skip)]
    pub(crate) path: PathBuf,
    /// Directory for the journals and the open requests.
    pub data_dir: PathBuf,
    /// Whether every tool map that registrars have activated applies, besides those in a tenant's
    /// `tools`, below apply version 7. From that version on they always do. Default: false.
    #[serde(default)]
    pub activated_tool_maps: bool,
    /// The listeners.
    #[serde(default)]
    pub listen: ListenConfig,
    /// The tenants, each with its own collector registration.
    #[serde(rename = "tenant")]
    pub tenants: Vec<TenantConfig>,
    /// The callers, and the agents and subjects that each may name.
    #[serde(default, rename = "caller")]
    pub callers: Vec<CallerConfig>,
    /// Why the other `[[caller]]` tables could not be read.
    #[serde(skip)]
    pub(crate) unreadable_callers: Vec<String>,
    /// The trusted token issuers.
    #[serde(default, rename = "identity")]
    pub identities: Vec<IdentityConfig>,
    /// MCP servers that callers reach through the relay.
    #[serde(default, rename = "mcp")]
    pub mcp_servers: Vec<ServerConfig>,
}

/// Listeners.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ListenConfig {
    /// The HTTP address. It must be on loopback unless `hosts` and `tls` are given. Default:
    /// `127.0.0.1:7460`.
    pub http: SocketAddr,
    /// A Unix socket, on which callers are identified by their user.
    pub socket: Option<PathBuf>,
    /// The host names by which other machines reach the relay.
    pub hosts: Vec<String>,
    /// The certificate and key for other machines.
    pub tls: Option<TlsConfig>,
}

impl Default for ListenConfig {
    fn default() -> Self {
        Self {
            http: HTTP,
            socket: None,
            hosts: Vec::new(),
            tls: None,
        }
    }
}

/// PEM files.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// Certificate, leaf first.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// A tenant: one registration of a collector.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TenantConfig {
    /// The tenant's id.
    pub id: String,
    /// The collector's profile, as `proofline access join` writes it.
    pub profile: PathBuf,
    /// The vantage of recorded events. Default: `self-reported`, which is right for agents, their
    /// hooks and their telemetry.
    #[serde(default = "self_reported", deserialize_with = "vantage")]
    pub vantage: v1::Vantage,
    /// Tool maps: files, shipped names, or `log:NAME` for a map that only the log has. A map in the
    /// log replaces the shipped one of its name. Later ones override earlier ones.
    #[serde(default)]
    pub tools: Vec<String>,
    /// A copy of the relay's setting.
    #[serde(skip)]
    pub(crate) activated_tool_maps: bool,
    /// The relay's own files, which no agent may read.
    #[serde(skip)]
    pub(crate) relay_paths: RelayPaths,
    /// What is stored as erasable payloads. Without it, as with `none`, only the arguments of calls
    /// that need approval are.
    pub content: Option<ContentLevel>,
    /// The maximum size of the queue for content. Content that does not fit is dropped.
    /// Default: 256.
    #[serde(default = "content_max_mib")]
    pub content_max_mib: u64,
    /// The maximum size of what the relay remembers of sessions, for `known` and for the origin of
    /// targets. 0 turns that off. Default: 256.
    #[serde(default = "content_max_mib")]
    pub memory_max_mib: u64,
    /// Files with more patterns of secrets to redact.
    #[serde(default)]
    pub secret_patterns: Vec<PathBuf>,
    /// Tools that may run while the ledger is unreachable. A trailing `*` is a wildcard.
    #[serde(default)]
    pub when_away: Vec<String>,
    /// The lanes for authorization requests. Two carry all of them, in shared batches; the others
    /// replace a lane that stalls. Default: 16.
    #[serde(default = "lanes")]
    pub lanes: usize,
    /// After this time without a report, a call's outcome is UNKNOWN. Default: 900.
    #[serde(default = "outcome_within_s")]
    pub outcome_within_s: u64,
    /// How long a request id and its response are kept for idempotent retries. Default: 3,600.
    #[serde(default = "ids_kept_s")]
    pub ids_kept_s: u64,
    /// How long a call seen in telemetry waits for the span that names its agent. Default: 600.
    #[serde(default = "agent_within_s")]
    pub agent_within_s: u64,
    /// After this time without a message, a process that exports telemetry counts as lost.
    /// Default: 150.
    #[serde(default = "silent_after_s")]
    pub silent_after_s: u64,
    /// The maximum size of the queue for the ledger. Default: 1,024.
    #[serde(default = "journal_max_mib")]
    pub journal_max_mib: u64,
    /// The URL at which a person signs in again.
    #[serde(default)]
    pub sign_in: String,
    /// The address of the shared console, where people confirm their own calls.
    #[serde(default)]
    pub console: String,
    /// Further options for the `approval grant` in the message "Needs approval", such as
    /// `--profile`.
    #[serde(default)]
    pub grant_options: Vec<String>,
    /// File of mode 600 with the key that signs access tokens. It can be replaced while the relay
    /// runs.
    pub token_key: Option<PathBuf>,
    /// The SHA-256, in hexadecimal, of the token with which Kubernetes' API server asks about access
    /// tokens. Without it, nobody may ask.
    pub review_token_sha256: Option<String>,
    /// The relay that verifies sign-ins, if this one may not.
    pub identity_team: Option<IdentityTeamConfig>,
}

/// How much content a relay stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContentLevel {
    /// Only the arguments of calls that need approval.
    None,
    /// The arguments of every call.
    Arguments,
    /// Prompts, arguments, and the beginning of each result.
    All,
}

/// How to reach the identity team's relay.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdentityTeamConfig {
    /// Its address.
    pub relay: String,
    /// File of mode 600 with the token that this relay has there.
    pub token_file: PathBuf,
}

/// A trusted token issuer.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdentityConfig {
    /// The claim `iss` of its tokens, or `spiffe://` and a trust domain.
    pub issuer: String,
    /// The `aud` claim that its tokens must have.
    pub audience: String,
    /// Its public keys as a JWK set: a file or a URL. Required for SPIFFE; otherwise OIDC discovery
    /// finds them.
    pub keys: Option<String>,
    /// The claim that identifies a person who signs in. Default: `sub`.
    pub subject_claim: Option<String>,
    /// The maximum age of a sign-in. Default: 300.
    #[serde(default = "fresh_s")]
    pub fresh_s: u64,
}

/// An MCP server that callers reach through the relay.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerConfig {
    /// Its name in the address, and for rules and tool maps.
    pub name: String,
    /// The tenant whose callers may use it.
    pub tenant: String,
    /// Its MCP endpoint.
    pub url: String,
    /// File of mode 600 with a token for it.
    pub token_file: Option<PathBuf>,
    /// Headers that it gets with every request.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
}

impl ServerConfig {
    /// Returns the first validation error.
    pub(crate) fn validation_error(&self) -> Option<String> {
        let is_name = !self.name.is_empty()
            && self
                .name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if is_name {
            None
        } else {
            Some("`name` may have only letters, digits, `.`, `_` and `-`".to_owned())
        }
    }
}

fn is_sha256(text: &str) -> bool {
    hex::decode(text).is_ok_and(|digest| digest.len() == 32)
}

fn fresh_s() -> u64 {
    300
}

fn self_reported() -> v1::Vantage {
    v1::Vantage::SelfReported
}

fn lanes() -> usize {
    16
}

fn outcome_within_s() -> u64 {
    900
}

fn ids_kept_s() -> u64 {
    3_600
}

fn agent_within_s() -> u64 {
    600
}

/// Exporters send metrics once a minute.
fn silent_after_s() -> u64 {
    150
}

fn content_max_mib() -> u64 {
    256
}

fn journal_max_mib() -> u64 {
    1_024
}

fn vantage<'de, D: Deserializer<'de>>(from: D) -> Result<v1::Vantage, D::Error> {
    let text = String::deserialize(from)?;
    let found = v1::Vantage::from_str_name(&format!(
        "VANTAGE_{}",
        text.replace('-', "_").to_ascii_uppercase()
    ));
    let found = found.filter(|vantage| *vantage != v1::Vantage::Unspecified);
    found.ok_or_else(|| {
        de::Error::custom(format!(
            "{text:?}: expected self-reported, gateway-observed, target-observed or idp-observed"
        ))
    })
}

impl Config {
    /// Reads a configuration. Paths in it are relative to its file.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let config = Self::parse(path, &read(path)?)?;

        let names: BTreeSet<&str> = config
            .callers
            .iter()
            .map(|caller| caller.name.as_str())
            .collect();
        let repeated = (names.len() < config.callers.len())
            .then(|| "two callers have the same name".to_owned());
        let faulty = || {
            config.callers.iter().find_map(|caller| {
                Some(format!(
                    "caller {:?}: {}",
                    caller.name,
                    config.caller_error(caller)?
                ))
            })
        };
        match repeated.or_else(faulty) {
            Some(what) => Err(ConfigError::Wrong {
                path: path.to_owned(),
                what,
            }),
            None => Ok(config),
        }
    }

    /// Like [`Self::load`], but a faulty caller is no error: the running relay disables it.
    pub fn load_with_faulty_callers(path: &Path) -> Result<Self, ConfigError> {
        let tables = CallerTables::split(path, &read(path)?);
        Ok(Self {
            callers: tables.callers,
            unreadable_callers: tables.unreadable,
            ..Self::parse(path, &tables.rest)?
        })
    }

    /// Parses the text of the file at `path`, and validates all but the callers.
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let mut config: Self = toml::from_str(text).map_err(|source| ConfigError::Form {
            path: path.to_owned(),
            source: Box::new(source),
        })?;
        path.clone_into(&mut config.path);
        config.resolve_paths(path.parent().unwrap_or(Path::new("")));
        match config.validation_error() {
            Some(what) => Err(ConfigError::Wrong {
                path: path.to_owned(),
                what,
            }),
            None => Ok(config),
        }
    }

    fn resolve_paths(&mut self, directory: &Path) {
        let tenant_files = self.tenants.iter_mut().flat_map(|tenant| {
            let team_token = tenant
                .identity_team
                .as_mut()
                .map(|team| &mut team.token_file);
            [
                Some(&mut tenant.profile),
                tenant.token_key.as_mut(),
                team_token,
            ]
            .into_iter()
            .flatten()
            .chain(&mut tenant.secret_patterns)
        });
        let server_tokens = self
            .mcp_servers
            .iter_mut()
            .map(|server| &mut server.token_file);
        let tls_files = self
            .listen
            .tls
            .iter_mut()
            .flat_map(|tls| [&mut tls.certificate, &mut tls.key]);

        let paths = tenant_files
            .chain(server_tokens.flatten())
            .chain(tls_files)
            .chain(self.listen.socket.as_mut())
            .chain([&mut self.data_dir]);
        for path in paths {
            *path = directory.join(&*path);
        }

        for caller in &mut self.callers {
            caller.resolve_paths(directory);
        }
        for identity in &mut self.identities {
            resolve_keys(&mut identity.keys, directory);
        }

        let relay_paths = RelayPaths::from_config(self);
        for tenant in &mut self.tenants {
            tenant.activated_tool_maps = self.activated_tool_maps;
            tenant.relay_paths = relay_paths.clone();
        }

        // A tool map may be named instead.
        for map in self.tenants.iter_mut().flat_map(|tenant| &mut tenant.tools) {
            if ToolMap::shipped_files(map).is_none() && !map.starts_with(LOG_PREFIX) {
                *map = directory.join(&*map).display().to_string();
            }
        }
    }

    /// Returns the first validation error outside the callers.
    fn validation_error(&self) -> Option<String> {
        let is_beyond = !self.listen.http.ip().is_loopback();
        if is_beyond && (self.listen.tls.is_none() || self.listen.hosts.is_empty()) {
            return Some(format!(
                "{} is not a loopback address, so [listen] needs `hosts` and `tls`",
                self.listen.http
            ));
        }
        let tenants: BTreeSet<&str> = self
            .tenants
            .iter()
            .map(|tenant| tenant.id.as_str())
            .collect();
        if tenants.len() < self.tenants.len() {
            return Some("two tenants have the same id".to_owned());
        }
        if let Some(tenant) = self
            .tenants
            .iter()
            .find(|tenant| !(1..=63).contains(&tenant.lanes))
        {
            return Some(format!("tenant {:?}: `lanes` must be 1 to 63", tenant.id));
        }
        if let Some(tenant) = self
            .tenants
            .iter()
            .find(|tenant| tenant.content_max_mib == 0)
        {
            return Some(format!(
                "tenant {:?}: `content_max_mib` must be at least 1; `content = \"none\"` stores \
                 less",
                tenant.id
            ));
        }
        let mut digests = self.tenants.iter().flat_map(|it| &it.review_token_sha256);
        if !digests.all(|digest| is_sha256(digest)) {
            return Some("`review_token_sha256` needs 64 hexadecimal digits".to_owned());
        }
        self.server_error(&tenants)
    }

    /// Returns what is wrong with a caller's table. Health shows it, so it quotes no value that may
    /// be a secret.
    pub(crate) fn caller_error(&self, caller: &CallerConfig) -> Option<String> {
        let digests = [
            ("token_sha256", &caller.token_sha256),
            ("telemetry_token_sha256", &caller.telemetry_token_sha256),
        ];
        let wrong_digest = digests
            .into_iter()
            .find(|(_, digest)| digest.as_deref().is_some_and(|digest| !is_sha256(digest)));

        Some(
            if !self.tenants.iter().any(|tenant| tenant.id == caller.tenant) {
                format!("there is no tenant {:?}", caller.tenant)
            } else if let Some(error) = claims_error(caller) {
                error
            } else if caller.claims.is_none()
                && caller.token_file.is_none()
                && caller.token_sha256.is_none()
                && caller.user.is_none()
            {
                "add `token_file` or `user`, by which the relay recognises it, or `claims`"
                    .to_owned()
            } else if let Some((key, _)) = wrong_digest {
                format!("`{key}` is not a SHA-256: expected 64 hexadecimal digits")
            } else if caller.user.is_some() && self.listen.socket.is_none() {
                "`user` works only over the Unix socket: add `socket` to [listen]".to_owned()
            } else if caller.claims.is_none()
                && (caller.agents.is_empty() || caller.subjects.is_empty())
            {
                "add `agents` and `subjects`, which it may name".to_owned()
            } else if caller
                .purpose
                .as_ref()
                .is_some_and(|own| !caller.purposes.is_empty() && !caller.purposes.contains(own))
            {
                "its `purpose` is not among its `purposes`".to_owned()
            } else {
                return None;
            },
        )
    }

    fn server_error(&self, tenants: &BTreeSet<&str>) -> Option<String> {
        let mut names = BTreeSet::new();
        self.mcp_servers.iter().find_map(|server| {
            let fault = if !tenants.contains(server.tenant.as_str()) {
                format!("there is no tenant {:?}", server.tenant)
            } else if !names.insert((&server.tenant, &server.name)) {
                "two servers have this name".to_owned()
            } else {
                server.validation_error()?
            };
            Some(format!("mcp {:?}: {fault}", server.name))
        })
    }
}

/// Reads the text of a configuration file.
pub(crate) fn read(path: &Path) -> Result<String, ConfigError> {
    proofline_client::read_text(path).map_err(|source| ConfigError::Unreadable {
        path: path.to_owned(),
        source,
    })
}

/// Returns the built-in patterns of secrets, and the tenant's own.
pub(crate) fn redactor(config: &TenantConfig) -> Result<Redactor> {
    config
        .secret_patterns
        .iter()
        .try_fold(Redactor::default(), |redactor, path| {
            let context = || format!("cannot read the secret patterns in {}", path.display());
            redactor
                .with_patterns(&proofline_client::read_text(path).with_context(context)?)
                .with_context(context)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WHOLE: &str = r#"
        data_dir = "data"
        [listen]
        socket = "relay.sock"
        [[tenant]]
        id = "acme"
        profile = "gateway/profile.toml"
        tools = ["claude-code", "own.toml"]
        [[caller]]
        name = "billing"
        tenant = "acme"
        token_file = "billing.token"
        agents = ["billing-01"]
        subjects = ["00u1"]
    "#;

    fn read(text: &str) -> Result<Config, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("relay.toml");
        std::fs::write(&path, text).unwrap();
        Config::load(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn paths_are_relative_shipped_maps_are_names() {
        let config = read(WHOLE).unwrap();
        assert!(
            config.data_dir.is_absolute()
                && config.tenants[0].profile.ends_with("gateway/profile.toml")
        );
        assert_eq!(config.tenants[0].tools[0], "claude-code");
        assert!(config.tenants[0].tools[1].starts_with('/'));
        assert_eq!(
            (config.tenants[0].vantage, config.listen.http),
            (v1::Vantage::SelfReported, HTTP)
        );
    }

    #[test]
    fn invalid_settings_are_reported() {
        let cases = [
            (
                "socket = \"relay.sock\"",
                "http = \"0.0.0.0:7460\"",
                "not a loopback address",
            ),
            (
                "tenant = \"acme\"",
                "tenant = \"other\"",
                "there is no tenant \"other\"",
            ),
            (
                "token_file = \"billing.token\"",
                "",
                "`token_file` or `user`",
            ),
            (
                "id = \"acme\"",
                "id = \"acme\"\ncontent = \"everything\"",
                "expected one of `none`, `arguments`, `all`",
            ),
            (
                "subjects = [\"00u1\"]",
                "subjects = []",
                "which it may name",
            ),
            (
                "id = \"acme\"",
                "id = \"acme\"\nvantage = \"inside\"",
                "expected self-reported",
            ),
            ("data_dir", "datadir", "unknown field"),
            (
                "[[caller]]",
                "[[mcp]]\nname = \"crm\"\ntenant = \"other\"\nurl = \"\"\n[[caller]]",
                "mcp \"crm\": there is no tenant",
            ),
            (
                "[[caller]]",
                "[[mcp]]\nname = \"c/m\"\ntenant = \"acme\"\nurl = \"\"\n[[caller]]",
                "`name`",
            ),
        ];
        for (text, other, expected) in cases {
            let said = read(&WHOLE.replacen(text, other, 1)).unwrap_err();
            assert!(said.contains(expected), "{said}");
        }
    }
}
