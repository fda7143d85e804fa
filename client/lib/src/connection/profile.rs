//! Profiles: a ledger's endpoints and origin, the trust policy, and the client certificate.

use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
};

use http::Uri;
use proofline_text::text_file::{read_lines, read_text};
use proofline_verifier::{Policy, PolicyError};
use serde::{Deserialize, de::IgnoredAny};
use thiserror::Error;

/// An error loading a profile.
#[derive(Debug, Error)]
pub enum ProfileError {
    /// A file cannot be read.
    #[error("cannot read {path}: {source}")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is not TOML of the documented form; unknown keys are errors.
    #[error("{path}: {source}")]
    Form {
        /// The file.
        path: PathBuf,
        /// The parse error.
        source: toml::de::Error,
    },
    /// The profile names no endpoint.
    #[error("{path} has no endpoints")]
    NoEndpoint {
        /// The file.
        path: PathBuf,
    },
    /// The node matches no endpoint, or more than one.
    #[error("{count} endpoints of {path} match {node:?}; give exactly one of: {}", endpoints.join(", "))]
    OtherNode {
        /// The file.
        path: PathBuf,
        /// The requested node.
        node: String,
        /// Number of matching endpoints.
        count: usize,
        /// The profile's endpoints.
        endpoints: Vec<String>,
    },
    #[error("endpoint {0:?} is not http://HOST:PORT or https://HOST:PORT")]
    Endpoint(String),
    /// An endpoint without TLS is not on this machine.
    #[error(
        "endpoint {0:?} has no TLS: use https://, because http:// is for loopback addresses only"
    )]
    PlaintextBeyondLoopback(String),
    #[error("endpoint {0:?} needs a [tls] table with roots, certificate and key")]
    TlsMissing(String),
    /// The policy file is invalid.
    #[error("{path}: {source}")]
    Policy {
        /// The file.
        path: PathBuf,
        /// The parse error.
        source: PolicyError,
    },
}

/// PEM files for mutual TLS. They are reread for every connection, so replacing them needs no
/// restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Root certificates for verifying the nodes.
    pub roots: PathBuf,
    /// Certificate of this client, and the intermediates up to its root.
    pub certificate: PathBuf,
    /// Private key of the certificate.
    pub key: PathBuf,
}

/// An address of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    uri: Uri,
    channel: ChannelKind,
}

/// How the connection to an endpoint is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChannelKind {
    Plaintext,
    Tls,
}

impl Endpoint {
    /// Parses `https://HOST:PORT`, or `http://LOOPBACK:PORT`.
    pub fn parse(text: &str) -> Result<Self, ProfileError> {
        let malformed = || ProfileError::Endpoint(text.to_owned());
        let uri: Uri = text.parse().map_err(|_| malformed())?;
        let is_bare =
            matches!(uri.path(), "" | "/") && uri.query().is_none() && uri.port_u16().is_some();
        let host = uri.host().filter(|_| is_bare).ok_or_else(malformed)?;
        match uri.scheme_str() {
            Some("https") => Ok(Self {
                channel: ChannelKind::Tls,
                uri,
            }),
            Some("http") if is_loopback(host) => Ok(Self {
                channel: ChannelKind::Plaintext,
                uri,
            }),
            Some("http") => Err(ProfileError::PlaintextBeyondLoopback(text.to_owned())),
            Some(_) | None => Err(malformed()),
        }
    }

    /// Returns whether `node` matches this endpoint: its whole text, `HOST:PORT` or `HOST`.
    fn is_of(&self, node: &str) -> bool {
        let authority = self.uri.authority().map(http::uri::Authority::as_str);
        self.to_string() == node || authority == Some(node) || self.uri.host() == Some(node)
    }

    pub(crate) fn uri(&self) -> &Uri {
        &self.uri
    }

    pub(crate) fn channel(&self) -> ChannelKind {
        self.channel
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        let authority = self
            .uri
            .authority()
            .map(http::uri::Authority::as_str)
            .unwrap_or_default();
        write!(out, "{scheme}://{authority}")
    }
}

fn is_loopback(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost"
        || bare
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

/// A client's configuration for one ledger. Paths are absolute, or relative to the profile's
/// directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The file that it was read from.
    pub path: PathBuf,
    /// Name of the ledger: the origin of its first log.
    pub origin: String,
    /// Nodes, in the order in which they are tried.
    pub endpoints: Vec<Endpoint>,
    /// Trust policy file.
    pub policy: PathBuf,
    /// Files for mutual TLS; needed for `https://`.
    pub tls: Option<TlsFiles>,
}

/// Where an ended log is served besides the nodes: one `[[logs]]` table of a profile.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndedLog {
    /// Number of the log.
    pub number: u32,
    /// Addresses of `proofline-node serve-log`.
    pub endpoints: Vec<Endpoint>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogTable {
    /// The number of the ended log.
    number: u32,
    /// The URLs of its servers.
    endpoints: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProfileFile {
    /// The ledger's name, such as `ledger.example/agents`.
    origin: String,
    /// The URLs of the nodes. A client uses the first that responds, and fails over to the next.
    endpoints: Vec<String>,
    /// Whether to learn members and log servers from the nodes. Default: true.
    discover: Option<bool>,
    /// The trust policy: the keys whose signatures make a checkpoint valid.
    policy: PathBuf,
    /// The client's certificate. Required unless the endpoints are plain HTTP on loopback.
    tls: Option<TlsTable>,
    /// Servers of ended logs that the nodes no longer keep.
    #[serde(default)]
    logs: Vec<LogTable>,
    /// The directory with each tenant's `pseudonym.key` and `digest.key`. Default: `tenant-keys`
    /// beside the profile.
    #[serde(default, rename = "tenant_keys")]
    _tenant_keys: IgnoredAny,
    /// The collector that owns the profile: `id`, the signing `key`, and optionally `tenant` and
    /// `vantage`.
    #[serde(default, rename = "collector")]
    _collector: IgnoredAny,
    /// The operator that owns the profile: `id` and the signing `key`.
    #[serde(default, rename = "operator")]
    _operator: IgnoredAny,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TlsTable {
    /// The root certificates of the nodes' client ports (PEM).
    roots: PathBuf,
    /// The client's certificate (PEM).
    certificate: PathBuf,
    /// Its private key (PEM).
    key: PathBuf,
}

impl ProfileFile {
    fn read(path: &Path) -> Result<Self, ProfileError> {
        let text = read_text(path).map_err(|source| ProfileError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        toml::from_str(&text).map_err(|source| ProfileError::Form {
            path: path.to_owned(),
            source,
        })
    }

    fn ended_logs(&self) -> Result<Vec<EndedLog>, ProfileError> {
        self.logs
            .iter()
            .map(|log| {
                Ok(EndedLog {
                    number: log.number,
                    endpoints: parse_endpoints(&log.endpoints)?,
                })
            })
            .collect()
    }
}

fn parse_endpoints(texts: &[String]) -> Result<Vec<Endpoint>, ProfileError> {
    texts.iter().map(|text| Endpoint::parse(text)).collect()
}

impl Profile {
    /// Reads a profile.
    ///
    /// # Errors
    /// [`ProfileError`] when it cannot be read or is invalid.
    pub fn load(path: &Path) -> Result<Self, ProfileError> {
        let written = ProfileFile::read(path)?;
        let ended = written.ended_logs()?;
        let beside = |file: PathBuf| path.parent().unwrap_or(Path::new("")).join(file);
        let endpoints = parse_endpoints(&written.endpoints)?;
        let tls = written.tls.map(|tls| TlsFiles {
            roots: beside(tls.roots),
            certificate: beside(tls.certificate),
            key: beside(tls.key),
        });

        if endpoints.is_empty() {
            return Err(ProfileError::NoEndpoint {
                path: path.to_owned(),
            });
        }

        let mut all = endpoints
            .iter()
            .chain(ended.iter().flat_map(|log| &log.endpoints));
        if tls.is_none()
            && let Some(endpoint) = all.find(|endpoint| endpoint.channel == ChannelKind::Tls)
        {
            return Err(ProfileError::TlsMissing(endpoint.to_string()));
        }

        Ok(Self {
            path: path.to_owned(),
            origin: written.origin,
            endpoints,
            policy: beside(written.policy),
            tls,
        })
    }

    /// Returns whether its clients learn members: only if it is what its file says, and that does
    /// not forbid it.
    pub(crate) fn discovers(&self) -> bool {
        let written = self
            .path
            .is_file()
            .then(|| ProfileFile::read(&self.path).ok())
            .flatten();
        written.is_some_and(|file| {
            file.discover != Some(false)
                && parse_endpoints(&file.endpoints).is_ok_and(|all| all == self.endpoints)
        })
    }

    /// Returns the profile with the endpoint of one node alone: `HOST:PORT` or `HOST` of it, or its
    /// whole text.
    pub fn only(&self, node: &str) -> Result<Self, ProfileError> {
        let endpoints: Vec<Endpoint> = self
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.is_of(node))
            .cloned()
            .collect();
        if endpoints.len() == 1 {
            return Ok(Self {
                endpoints,
                ..self.clone()
            });
        }
        Err(ProfileError::OtherNode {
            path: self.path.clone(),
            node: node.to_owned(),
            count: endpoints.len(),
            endpoints: self.endpoints.iter().map(ToString::to_string).collect(),
        })
    }

    /// Reads the `[[logs]]` tables from the profile's file. Returns none if its path is not a
    /// regular file.
    pub fn ended_logs(&self) -> Result<Vec<EndedLog>, ProfileError> {
        if self.path.is_file() {
            ProfileFile::read(&self.path)?.ended_logs()
        } else {
            Ok(Vec::new())
        }
    }

    /// Reads the trust policy that the profile names.
    pub fn load_policy(&self) -> Result<Policy, ProfileError> {
        let bytes = read_lines(&self.policy).map_err(|source| ProfileError::Unreadable {
            path: self.policy.clone(),
            source,
        })?;
        Policy::parse(&bytes).map_err(|source| ProfileError::Policy {
            path: self.policy.clone(),
            source,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn load(text: &str) -> Result<Profile, ProfileError> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("profile.toml");
        fs::write(&path, text).unwrap();
        Profile::load(&path)
    }

    #[test]
    fn files_are_found_beside_the_profile() {
        let profile =
            load("origin = \"ledger.example/agents\"\nendpoints = [\"https://node.example:7443\"]\npolicy = \"policy.txt\"\n\
             [tls]\nroots = \"/etc/roots.pem\"\ncertificate = \"me.pem\"\nkey = \"me.key.pem\"\n").unwrap();
        let directory = profile.path.parent().unwrap();
        assert_eq!(profile.policy, directory.join("policy.txt"));
        let tls = profile.tls.unwrap();
        assert_eq!(
            (tls.roots, tls.certificate),
            (PathBuf::from("/etc/roots.pem"), directory.join("me.pem"))
        );
    }

    #[test]
    fn unknown_key_is_an_error() {
        let found = load(
            "origin = \"a\"\nendpoints = [\"http://127.0.0.1:1\"]\npolicy = \"p\"\npolcy = \"q\"\n",
        );
        assert!(matches!(found, Err(ProfileError::Form { .. })));
    }

    #[test]
    fn plaintext_is_for_loopback_only() {
        for allowed in [
            "http://127.0.0.1:80",
            "http://[::1]:80",
            "http://localhost:80",
        ] {
            assert!(Endpoint::parse(allowed).is_ok(), "{allowed}");
        }
        assert!(matches!(
            Endpoint::parse("http://10.0.0.1:80"),
            Err(ProfileError::PlaintextBeyondLoopback(_))
        ));
        assert!(matches!(
            Endpoint::parse("http://localhost.example:80"),
            Err(ProfileError::PlaintextBeyondLoopback(_))
        ));
    }

    #[test]
    fn endpoint_needs_a_port_and_no_path() {
        for text in [
            "https://node.example",
            "https://node.example:1/path",
            "ftp://node.example:1",
            "node.example:1",
            "",
        ] {
            assert!(
                matches!(Endpoint::parse(text), Err(ProfileError::Endpoint(_))),
                "{text}"
            );
        }
    }

    #[test]
    fn node_is_selected_by_address_or_host() {
        let profile =
            load("origin = \"a\"\nendpoints = [\"http://localhost:1\", \"http://127.0.0.1:2\", \"http://127.0.0.1:3\"]\npolicy = \"p\"\n")
                .unwrap();
        for (node, picked) in [
            ("localhost", 0),
            ("127.0.0.1:2", 1),
            ("http://127.0.0.1:3", 2),
        ] {
            assert_eq!(
                profile.only(node).unwrap().endpoints,
                [profile.endpoints[picked].clone()],
                "{node}"
            );
        }
        for (node, fit) in [("127.0.0.1", 2), ("node-4", 0)] {
            assert!(
                matches!(profile.only(node), Err(ProfileError::OtherNode { count, .. }) if count == fit),
                "{node}"
            );
        }
    }

    #[test]
    fn https_needs_a_certificate() {
        let found =
            load("origin = \"a\"\nendpoints = [\"https://node.example:1\"]\npolicy = \"p\"\n");
        assert!(matches!(found, Err(ProfileError::TlsMissing(_))));
    }
}
