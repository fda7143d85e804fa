//! Single HTTP/1.1 requests to a node's readiness, metrics and tiles, and to a relay. Callers set
//! their own timeouts.

use std::{net::SocketAddr, path::Path};

use anyhow::Result;
use reqwest::{Client, ClientBuilder, RequestBuilder, header::CACHE_CONTROL, redirect};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, version::TLS13};

use crate::plan::{Plan, PlannedNode, Tls};

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Status code.
    pub status: u16,
    /// The `Cache-Control` header.
    pub cache_control: Option<String>,
    /// The body.
    pub body: Vec<u8>,
}

/// Gets `path` from a node's tile listener, without a client certificate.
///
/// # Errors
/// When the node cannot be reached or does not speak HTTP.
pub async fn get(plan: &Plan, node: &PlannedNode, path: &str) -> Result<Response> {
    get_as(plan, node, path, None).await
}

/// Gets `path` with the certificate of a client of the plan, if one is named.
///
/// # Errors
/// As [`get`], and when the client has no certificate.
pub async fn get_as(
    plan: &Plan,
    node: &PlannedNode,
    path: &str,
    client: Option<&str>,
) -> Result<Response> {
    if plan.tls == Tls::Off {
        return send(
            client_builder(RootCertStore::empty(), None)?
                .build()?
                .get(format!("http://{}{path}", node.tiles)),
        )
        .await;
    }

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(
        plan.root.join("tls/clients-root.pem"),
    )?)?;
    let profile = client.map(|client| plan.profile(client));

    // The certificate names localhost, whichever address the node listens on.
    let client = client_builder(roots, profile.as_deref())?
        .resolve("localhost", node.tiles)
        .build()?;
    send(client.get(format!("https://localhost:{}{path}", node.tiles.port()))).await
}

/// Calls a relay with a caller's token.
///
/// # Errors
/// When the relay cannot be reached or does not speak HTTP.
pub async fn call(
    relay: SocketAddr,
    method: &str,
    path: &str,
    token: &str,
    body: &str,
) -> Result<Response> {
    let client = client_builder(RootCertStore::empty(), None)?
        .resolve("localhost", relay)
        .build()?;
    let request = client.request(
        method.parse()?,
        format!("http://localhost:{}{path}", relay.port()),
    );
    send(request.bearer_auth(token).body(body.to_owned())).await
}

/// Trusts only `roots`, and presents the certificate that lies next to `profile`. Uses no proxy,
/// and follows no redirect.
fn client_builder(roots: RootCertStore, profile: Option<&Path>) -> Result<ClientBuilder> {
    let tls = ClientConfig::builder_with_provider(proofline_client::tls_provider())
        .with_protocol_versions(&[&TLS13])?;
    let tls = tls.with_root_certificates(roots);
    let tls = match profile {
        Some(profile) => {
            let certificate = CertificateDer::pem_file_iter(profile.with_extension("pem"))?
                .collect::<Result<Vec<_>, _>>()?;
            tls.with_client_auth_cert(
                certificate,
                PrivateKeyDer::from_pem_file(profile.with_extension("key.pem"))?,
            )?
        }
        None => tls.with_no_client_auth(),
    };

    Ok(Client::builder()
        .tls_backend_preconfigured(tls)
        .http1_only()
        .no_proxy()
        .redirect(redirect::Policy::none()))
}

async fn send(request: RequestBuilder) -> Result<Response> {
    let response = request.send().await?;
    let cache_control = response
        .headers()
        .get(CACHE_CONTROL)
        .map(|value| value.to_str().map(str::to_owned))
        .transpose()?;
    Ok(Response {
        status: response.status().as_u16(),
        cache_control,
        body: response.bytes().await?.into(),
    })
}
