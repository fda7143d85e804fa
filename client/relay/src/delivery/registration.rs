//! A tenant's registration as a collector: its connection to the ledger, and the certificate that
//! it must keep valid.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_client::{Client, OwnCertificate};

use crate::{config::TenantConfig, storage::directory::TenantDirectory};

const INTERVAL: Duration = Duration::from_secs(5);
/// As the alert.
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);
const LOG_INTERVAL: Duration = Duration::from_hours(1);

/// Describes a certificate that expires soon, or has expired.
pub(crate) fn expiry_warning(certificate: &OwnCertificate) -> Option<String> {
    match certificate.left() {
        Duration::ZERO => Some(
            "the profile's certificate has expired: run `proofline ca renew`, and the relay fetches \
             the new one"
                .to_owned(),
        ),
        left if left < WARNING_PERIOD => Some(format!(
            "the profile's certificate expires in {} hours: run `proofline ca renew`",
            left.as_secs() / 3_600
        )),
        _ => None,
    }
}

/// Who a tenant is to the ledger. It does not change while the relay runs.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) config: TenantConfig,
    pub(crate) client: Client,
    pub(crate) collector_id: String,
}

impl Registration {
    pub(crate) fn new(config: &TenantConfig, directory: &TenantDirectory) -> Self {
        Self {
            config: config.clone(),
            client: directory.client.clone(),
            collector_id: directory.signer.name().collector_id.clone(),
        }
    }

    pub(crate) fn tenant_id(&self) -> &str {
        &self.config.id
    }

    /// Returns `None` without TLS, and while the certificate is far from its end.
    pub(crate) fn certificate_warning(&self) -> Option<String> {
        match self.client.certificate() {
            Ok(certificate) => expiry_warning(&certificate?),
            Err(error) => Some(format!("the profile's certificate cannot be read: {error}")),
        }
    }

    /// Renews the certificate when it is due. Never returns.
    pub(crate) async fn keep_certificate(self: Arc<Self>) {
        let mut warned: Option<Instant> = None;
        loop {
            let mut problem = String::new();
            let is_due = self
                .client
                .certificate()
                .is_ok_and(|own| own.is_some_and(|certificate| certificate.is_due()));
            if is_due {
                match self.client.renew_certificate().await {
                    Ok(Some(renewed)) => tracing::info!(
                        tenant = self.tenant_id(),
                        from = renewed.endpoint,
                        "the certificate is renewed"
                    ),
                    Ok(None) => (),
                    Err(error) => problem = format!("; fetching one failed: {error}"),
                }
            }

            if let Some(warning) = self.certificate_warning()
                && warned.is_none_or(|at| at.elapsed() > LOG_INTERVAL)
            {
                tracing::warn!(tenant = self.tenant_id(), "{warning}{problem}");
                warned = Some(Instant::now());
            }

            tokio::time::sleep(INTERVAL).await;
        }
    }
}
