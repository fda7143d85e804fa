//! The policy of all outgoing HTTP: which proxy a request takes, and which root certificates it
//! trusts. [`tls`] has the certificates of listeners.
//!
//! Invariants: a request to this machine or to a part of Proofline never uses a proxy. No client
//! follows a redirect unless its owner says which.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod tls;

use std::{
    env,
    path::{Path, PathBuf},
};

use hyper_util::client::proxy::matcher::Matcher;
use proofline_util::host;
use reqwest::{Client, ClientBuilder, Proxy, Url, redirect};
use rustls::{ClientConfig, RootCertStore};
use thiserror::Error;

/// Whom a client calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// Somebody else's server, through the proxy of `HTTPS_PROXY`, `HTTP_PROXY` or `ALL_PROXY`
    /// unless `NO_PROXY` names it.
    External,
    /// A node or a relay.
    Internal,
}

/// The root certificates that a client trusts.
#[derive(Clone, Copy, Debug)]
pub enum Roots<'a> {
    /// The system's, or those of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    System,
    /// Only those of a PEM file.
    File(&'a Path),
    /// None, for a client without HTTPS. Reading the system's takes milliseconds.
    None,
}

/// Why a client cannot be configured.
#[derive(Debug, Error)]
pub enum PolicyError {
    /// A file of roots cannot be used.
    #[error("cannot use the root certificates in {path}: {reason}")]
    RootFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The system has no roots.
    #[error("found no root certificate: install the system's, or name a file in SSL_CERT_FILE")]
    NoSystemRoots,
    /// The value is not shown, because it may hold a password.
    #[error("{0} is not the address of an HTTP proxy, such as http://proxy.example:3128")]
    Proxy(String),
    /// The TLS library refuses its settings.
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

impl<'a> Roots<'a> {
    /// The roots of a file if one is configured, and otherwise the system's.
    pub fn from_file(path: Option<&'a Path>) -> Self {
        path.map_or(Self::System, Self::File)
    }

    /// The system's roots, if the URL needs any.
    pub fn for_url(url: &str) -> Self {
        if url
            .get(.."https:".len())
            .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"))
        {
            Self::System
        } else {
            Self::None
        }
    }

    fn load(self) -> Result<RootCertStore, PolicyError> {
        let mut store = RootCertStore::empty();
        match self {
            Self::None => (),
            Self::System => {
                let certificates = rustls_native_certs::load_native_certs().certs;
                let (added, _) = store.add_parsable_certificates(certificates);
                if added == 0 {
                    return Err(PolicyError::NoSystemRoots);
                }
            }
            Self::File(path) => {
                let unusable = |reason: &dyn ToString| PolicyError::RootFile {
                    path: path.to_owned(),
                    reason: reason.to_string(),
                };
                for certificate in tls::read_certificates(path).map_err(|error| unusable(&error))? {
                    store.add(certificate).map_err(|error| unusable(&error))?;
                }
                if store.is_empty() {
                    return Err(unusable(&"the file holds no certificate"));
                }
            }
        }
        Ok(store)
    }
}

/// Starts a client.
pub fn client_builder(
    destination: Destination,
    roots: Roots<'_>,
) -> Result<ClientBuilder, PolicyError> {
    client_builder_with(destination, tls_config(roots)?)
}

/// Returns the TLS settings of [`client_builder`], for a caller that changes them.
pub fn tls_config(roots: Roots<'_>) -> Result<ClientConfig, PolicyError> {
    let builder = ClientConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()?;
    let mut config = builder
        .with_root_certificates(roots.load()?)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// Like [`client_builder`], with other TLS settings.
pub fn client_builder_with(
    destination: Destination,
    tls: ClientConfig,
) -> Result<ClientBuilder, PolicyError> {
    let builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(redirect::Policy::none())
        .no_proxy();
    Ok(match destination {
        Destination::External => builder.proxy(web_proxy(|name| env::var(name).ok())?),
        Destination::Internal => builder,
    })
}

/// Reads the proxy variables, in upper or lower case.
fn web_proxy(variable: impl Fn(&str) -> Option<String>) -> Result<Proxy, PolicyError> {
    let lookup = |name: &str| {
        let found = |name: String| {
            variable(&name)
                .filter(|value| !value.trim().is_empty())
                .map(|value| (name, value))
        };
        found(name.to_owned()).or_else(|| found(name.to_ascii_lowercase()))
    };
    let proxy_for = |name: &str| {
        lookup(name)
            .or_else(|| lookup("ALL_PROXY"))
            .map(|(name, value)| parse_proxy(name, value.trim()))
    };
    let https = proxy_for("HTTPS_PROXY").transpose()?;
    let http = proxy_for("HTTP_PROXY").transpose()?;

    // reqwest applies no exceptions to a custom proxy. Only whether the matcher intercepts counts,
    // not its address.
    let exceptions = lookup("NO_PROXY")
        .map(|(_, hosts)| hosts)
        .unwrap_or_default();
    let matcher = Matcher::builder()
        .all("http://proxy.invalid")
        .no(exceptions)
        .build_lossy();
    let is_excepted = move |url: &Url| {
        url.as_str()
            .parse()
            .is_ok_and(|uri| matcher.intercept(&uri).is_none())
    };

    Ok(Proxy::custom(move |url| match url.scheme() {
        _ if url.host_str().is_some_and(host::is_this_machine) || is_excepted(url) => None,
        "https" => https.clone(),
        _ => http.clone(),
    }))
}

fn parse_proxy(variable: String, value: &str) -> Result<Url, PolicyError> {
    let url = if value.contains("://") {
        Url::parse(value)
    } else {
        Url::parse(&format!("http://{value}"))
    };
    url.map_err(|_| PolicyError::Proxy(variable))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Starts a server that responds with its name and the request.
    async fn server(name: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                let response = format!(
                    "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{name} {}",
                    String::from_utf8_lossy(&request)
                );
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    #[tokio::test]
    async fn only_remote_requests_use_the_proxy() {
        let (proxy, direct) = (server("proxy").await, server("direct").await);
        let variables = |name: &str| match name {
            "http_proxy" => Some(format!("ann:secret@{proxy}")),
            "NO_PROXY" => Some("other.example, .intranet.example".to_owned()),
            _ => None,
        };
        let client = client_builder(Destination::Internal, Roots::None)
            .unwrap()
            .proxy(web_proxy(variables).unwrap());
        let client = client
            .resolve("crm.example", direct)
            .resolve("crm.intranet.example", direct)
            .resolve("localhost", direct);
        let client = client.build().unwrap();

        for (host, route) in [
            ("crm.example", "proxy"),
            ("crm.intranet.example", "direct"),
            ("localhost", "direct"),
            ("127.0.0.1", "direct"),
        ] {
            let response = client
                .get(format!("http://{host}:{}/", direct.port()))
                .send()
                .await
                .unwrap()
                .text()
                .await
                .unwrap();
            assert!(response.starts_with(route), "{host}: {response}");
            assert_eq!(
                response.contains("proxy-authorization: Basic YW5uOnNlY3JldA=="),
                route == "proxy",
                "{host}: {response}"
            );
        }
    }

    #[test]
    fn invalid_proxy_error_omits_password() {
        let error = web_proxy(|name| {
            (name == "HTTPS_PROXY").then(|| "http://ann:secret@proxy:port".to_owned())
        })
        .unwrap_err()
        .to_string();
        assert!(
            error.starts_with("HTTPS_PROXY is not") && !error.contains("secret"),
            "{error}"
        );
    }

    #[test]
    fn root_file_without_certificates_fails() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(
            tls_config(Roots::File(file.path()))
                .unwrap_err()
                .to_string()
                .contains("holds no certificate")
        );
    }
}
