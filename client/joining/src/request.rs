//! The join request file. It goes to the holder of the root keys and then to registrars, who add
//! certificates and signed commands. Each of them can read it.

use std::{fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{IfExists, generate_key, write_file, write_key, write_pem};
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DnType, KeyPair, PublicKeyData as _,
};
use serde::{Deserialize, Serialize};

use crate::{external_tls::ExternalTls, fingerprint::Fingerprint};

const SCHEMA: &str = "proofline.request/v1";
/// Far more than the certificates and signed commands need.
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 64;

/// The role of a person's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads.
    Auditor,
    /// Reads, and stops agents.
    Responder,
    /// Submits commands, and changes the members.
    Operator,
    /// Reads for the people who sign in to a shared console.
    Console,
}

/// The role of a person's signing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SigningRole {
    /// Signs registrations and rules.
    Registrar,
    /// Signs containments.
    Responder,
}

/// The identity that a join request asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum RequestedIdentity {
    /// A person who reads or decides.
    Person {
        /// Roles of the certificate, for the tenant.
        roles: Vec<Role>,
        /// The tenant; `*` for all.
        tenant: String,
        /// Roles of the person's signing key; empty for most people.
        #[serde(default)]
        signs: Vec<SigningRole>,
        /// The groups for which that key approves calls.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        groups: Vec<String>,
        /// The subject by which events name the person. A person without one cannot approve.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        subject: String,
        /// Set only for the server of an ended log, which is admitted like an auditor: the address
        /// for its readers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        serves_at: Option<String>,
    },
    /// A program that reports what agents do.
    Collector {
        /// The tenant whose events it sends.
        tenant: String,
        /// Its vantages.
        vantages: Vec<String>,
        /// Agents that it may report on; `*` for all.
        agents: Vec<String>,
        /// Whether it is a relay, which never marks events as history.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        relay: bool,
    },
    /// A node of the cluster.
    Node {
        /// Name or address by which others reach it.
        host: String,
        /// More names or addresses under which clients reach it, such as a load balancer's.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        aliases: Vec<String>,
        /// Port for the other nodes.
        peer_port: u16,
        /// Port for clients.
        client_port: u16,
        /// Listen address for tiles, metrics and health checks.
        tiles_listen: String,
    },
}

impl RequestedIdentity {
    /// Returns the names and addresses at which it serves.
    pub fn hosts(&self) -> Vec<String> {
        match self {
            Self::Node { host, aliases, .. } => [std::slice::from_ref(host), aliases].concat(),
            Self::Person { serves_at, .. } => serves_at.iter().cloned().collect(),
            Self::Collector { .. } => Vec::new(),
        }
    }

    /// Returns whether it has a signing key.
    pub fn signs(&self) -> bool {
        !matches!(self, Self::Person { signs, groups, .. } if signs.is_empty() && groups.is_empty())
    }
}

/// The public keys in a join request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKeys {
    /// PKCS#10 request for a certificate under the client root; empty with another authority.
    pub client: String,
    /// PKCS#10 request for a certificate under the peer root: nodes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Ed25519 key that signs events, commands or checkpoints, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing: Option<String>,
    /// A log key, in hex: the first node's becomes that of a new ledger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
}

/// The certificates issued for a join request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificates {
    /// Trust domain of the ledger.
    pub domain: String,
    /// The SPIFFE id in them.
    pub spiffe_id: String,
    /// Certificate under the clients' root.
    pub client: String,
    /// Certificate under the peers' root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// The clients' root.
    pub clients_root: String,
    /// The peers' root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers_root: Option<String>,
    /// Set if another authority issues them. The certificates and roots above are then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalTls>,
}

impl Certificates {
    /// Refers to the certificates that another authority issues for `spiffe_id`.
    ///
    /// # Errors
    /// When that is not a SPIFFE id with a path.
    pub fn external(spiffe_id: String, files: ExternalTls) -> Result<Self> {
        let (domain, _) = spiffe_id
            .strip_prefix("spiffe://")
            .and_then(|rest| rest.split_once('/'))
            .filter(|(domain, path)| is_trust_domain(domain) && !path.is_empty())
            .with_context(|| format!("{spiffe_id:?} is not of the form spiffe://DOMAIN/PATH"))?;

        Ok(Self {
            domain: domain.to_owned(),
            spiffe_id,
            client: String::new(),
            peer: None,
            clients_root: String::new(),
            peers_root: None,
            external: Some(files),
        })
    }
}

/// A join request, with the certificates and commands added to it so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    schema: String,
    /// Name of the person, collector or node: part of its SPIFFE id.
    pub name: String,
    /// The requested identity.
    pub wants: RequestedIdentity,
    /// Its public keys.
    pub keys: PublicKeys,
    /// Set once the certificates are issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<Certificates>,
    /// Signed commands, in hex, while they wait for another registrar.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
}

/// Paths of a request's private keys. TLS keys and signing keys have clearly distinct file names.
#[derive(Clone, Debug)]
pub struct KeyFiles<'a> {
    /// Their directory.
    pub directory: &'a Path,
    /// The name in the request.
    pub name: &'a str,
}

impl KeyFiles<'_> {
    /// Returns the path of the TLS key for client connections.
    pub fn tls(&self) -> std::path::PathBuf {
        self.directory.join(format!("{}.tls-key.pem", self.name))
    }

    /// Returns the path of a node's TLS key for peer connections.
    pub fn peer_tls(&self) -> std::path::PathBuf {
        self.directory
            .join(format!("{}.peer-tls-key.pem", self.name))
    }

    /// Returns the path of the signing key.
    pub fn signing(&self) -> std::path::PathBuf {
        self.directory
            .join(format!("{}.signing-key.pem", self.name))
    }

    /// Returns the file of the log key.
    pub fn log(&self) -> std::path::PathBuf {
        self.directory.join("log.signing-key.pem")
    }
}

impl JoinRequest {
    /// Generates the required keys and a request for them.
    ///
    /// # Errors
    /// When a key file cannot be written, or exists. Only a person's keys are used again, to
    /// request more.
    pub fn new(wants: RequestedIdentity, files: &KeyFiles<'_>) -> Result<Self> {
        Self::with_certificates(wants, files, None)
    }

    /// Like [`Self::new`], but generates no TLS keys if another authority's certificates are given.
    ///
    /// # Errors
    /// Those of [`Self::new`], and when a node's certificate names another node.
    pub fn with_certificates(
        wants: RequestedIdentity,
        files: &KeyFiles<'_>,
        certificates: Option<Certificates>,
    ) -> Result<Self> {
        let name = files.name;
        let is_name = !name.is_empty()
            && name.len() <= NAME_BYTES_MAX
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        ensure!(
            is_name,
            "{name:?} is not a valid name: use letters, digits, dots, - and _, at most \
             {NAME_BYTES_MAX}"
        );

        let is_node = matches!(wants, RequestedIdentity::Node { .. });
        let is_person = matches!(wants, RequestedIdentity::Person { .. });
        if is_node
            && let Some(Certificates {
                domain, spiffe_id, ..
            }) = &certificates
        {
            let expected = format!("spiffe://{domain}/node/{name}");
            ensure!(
                *spiffe_id == expected,
                "the peer certificate names {spiffe_id}, and this node needs {expected}"
            );
        }

        let tls = |path: &Path| -> Result<String> {
            let key = if is_person && path.exists() {
                KeyPair::from_pem(&proofline_client::read_text(path)?)
                    .with_context(|| path.display().to_string())?
            } else {
                let key = KeyPair::generate()?;
                write_pem(path, &key.serialize_pem())?;
                key
            };
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            Ok(params.serialize_request(&key)?.pem()?)
        };

        let signing = |path: &Path| -> Result<String> {
            if is_person && path.exists() {
                let key = crate::passphrase::read_key(path)?;
                return Ok(hex::encode(key.verifying_key().as_bytes()));
            }

            let key = generate_key()?;
            write_key(path, &key)?;
            Ok(hex::encode(key.verifying_key().as_bytes()))
        };

        let needs_tls = certificates.is_none();
        let keys = PublicKeys {
            client: if needs_tls {
                tls(&files.tls())?
            } else {
                String::new()
            },
            peer: (needs_tls && is_node)
                .then(|| tls(&files.peer_tls()))
                .transpose()?,
            signing: wants
                .signs()
                .then(|| signing(&files.signing()))
                .transpose()?,
            log: is_node.then(|| signing(&files.log())).transpose()?,
        };
        Ok(Self {
            schema: SCHEMA.to_owned(),
            name: name.to_owned(),
            wants,
            keys,
            certificates,
            commands: Vec::new(),
        })
    }

    /// Reads a request.
    ///
    /// # Errors
    /// When the file is not a valid request.
    pub fn read(path: &Path) -> Result<Self> {
        let shown_path = || path.display().to_string();
        ensure!(
            fs::metadata(path).with_context(shown_path)?.len() <= FILE_BYTES_MAX,
            "{} is too long to be a request",
            shown_path()
        );

        let request: Self = serde_json::from_str(&proofline_client::read_text(path)?)
            .with_context(|| format!("{} is not a request", shown_path()))?;
        ensure!(
            request.schema == SCHEMA,
            "{} is not a request of the form {SCHEMA}",
            shown_path()
        );
        Ok(request)
    }

    /// Writes the request.
    ///
    /// # Errors
    /// When the file cannot be written, or exists and must be kept.
    pub fn write(&self, path: &Path, existing: IfExists) -> Result<()> {
        let mut text = serde_json::to_vec_pretty(self)?;
        text.push(b'\n');
        write_file(path, &text, existing).with_context(|| path.display().to_string())
    }

    /// Returns the fingerprint that both parties compare. It covers the name, the requested
    /// identity and the keys, but nothing added later.
    pub fn fingerprint(&self) -> Fingerprint {
        let json = serde_json::to_vec(&self.original())
            .expect("a request has only strings, numbers, flags and lists");
        Fingerprint::from_bytes(&json)
    }

    /// Returns the public keys that its certificates are for.
    pub(crate) fn tls_keys(&self) -> Result<Vec<Vec<u8>>> {
        let key = |pem: &String| {
            Ok(CertificateSigningRequestParams::from_pem(pem)?
                .public_key
                .der_bytes()
                .to_vec())
        };
        [&self.keys.client]
            .into_iter()
            .chain(&self.keys.peer)
            .map(key)
            .collect()
    }

    /// Returns the request without the certificates and commands added later.
    pub(crate) fn original(&self) -> Self {
        Self {
            certificates: self.external().cloned(),
            commands: Vec::new(),
            ..self.clone()
        }
    }

    /// Returns its certificates if they are another authority's, and so a part of what it asks.
    pub(crate) fn external(&self) -> Option<&Certificates> {
        self.certificates
            .as_ref()
            .filter(|certificates| certificates.external.is_some())
    }

    /// Describes the request in one line.
    pub fn summary(&self) -> String {
        let identity = self.describe_identity();
        match self.external() {
            Some(Certificates { spiffe_id, .. }) => {
                format!("{identity}, as {spiffe_id} of another CA")
            }
            None => identity,
        }
    }

    fn describe_identity(&self) -> String {
        match &self.wants {
            RequestedIdentity::Person {
                roles,
                tenant,
                signs,
                groups,
                subject,
                serves_at,
            } => {
                let roles: Vec<_> = roles
                    .iter()
                    .map(|role| format!("{role:?}").to_lowercase())
                    .collect();
                let signs: Vec<_> = signs
                    .iter()
                    .map(|role| format!("{role:?}").to_lowercase())
                    .chain(groups.iter().map(|group| format!("approver for {group}")))
                    .collect();

                let signs = if signs.is_empty() {
                    String::new()
                } else {
                    format!(", signs as {}", signs.join(" and "))
                };
                let known = if subject.is_empty() {
                    String::new()
                } else {
                    format!(", known as {subject}")
                };
                let who = serves_at.as_ref().map_or_else(
                    || "person".to_owned(),
                    |host| format!("log server at {host}"),
                );

                format!(
                    "{who}, calls as {} of {}{signs}{known}",
                    roles.join(" and "),
                    shown(tenant)
                )
            }
            RequestedIdentity::Collector {
                tenant,
                vantages,
                agents,
                relay,
            } => {
                let kind = if *relay { "relay" } else { "collector" };
                let agents = if agents == &["*"] {
                    "all agents".to_owned()
                } else {
                    agents.join(", ")
                };
                format!(
                    "{kind} of {}, {}, {agents}",
                    shown(tenant),
                    vantages.join(" and ")
                )
            }
            RequestedIdentity::Node {
                host,
                aliases,
                peer_port,
                client_port,
                ..
            } => {
                let also = if aliases.is_empty() {
                    String::new()
                } else {
                    format!(", also named {}", aliases.join(" and "))
                };
                format!("node at {host}, ports {peer_port} and {client_port}{also}")
            }
        }
    }
}

pub(crate) fn is_trust_domain(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte)
        })
}

fn shown(tenant: &str) -> String {
    if tenant == "*" {
        "every tenant".to_owned()
    } else {
        format!("tenant {tenant}")
    }
}

/// Reads a host name or an address, without the brackets of IPv6.
///
/// # Errors
/// When no certificate could name it.
pub fn parse_host(text: &str) -> Result<String> {
    let host = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(text);
    let is_name = !host.is_empty()
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    ensure!(
        is_name || host.parse::<std::net::IpAddr>().is_ok(),
        "{text:?} is not a host name or an address: give it without a scheme or a port"
    );
    Ok(host.to_owned())
}
