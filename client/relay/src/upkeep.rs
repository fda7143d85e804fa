//! What a tenant must do even while no caller needs it: renew its certificate, and report events
//! that the ledger lost.

use std::time::{Duration, Instant};

use proofline_client::OwnCertificate;

use crate::tenant::Tenant;

const INTERVAL: Duration = Duration::from_secs(5);
/// As the alert.
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);
const LOG_INTERVAL: Duration = Duration::from_hours(1);

/// Describes a certificate that expires soon, or has expired.
pub(crate) fn expiry_warning(certificate: &OwnCertificate) -> Option<String> {
    match certificate.left() {
        Duration::ZERO => Some(
            "the profile's certificate has expired: copy a new one from `proofline ca renew --out \
             DIR`"
                .to_owned(),
        ),
        left if left < WARNING_PERIOD => Some(format!(
            "the profile's certificate expires in {} hours: run `proofline ca renew`",
            left.as_secs() / 3_600
        )),
        _ => None,
    }
}

impl Tenant {
    /// Returns `None` without TLS, and while the certificate is far from its end.
    pub(crate) fn certificate_warning(&self) -> Option<String> {
        match self.client.certificate() {
            Ok(certificate) => expiry_warning(&certificate?),
            Err(error) => Some(format!("the profile's certificate cannot be read: {error}")),
        }
    }

    pub(crate) async fn keep_certificate(&self) {
        let mut warned: Option<Instant> = None;
        loop {
            let mut problem = String::new();
            if self
                .client
                .certificate()
                .is_ok_and(|certificate| certificate.is_some_and(|it| it.is_due()))
            {
                match self.client.renew_certificate().await {
                    Ok(Some(renewed)) => tracing::info!(
                        tenant = self.id,
                        from = renewed.endpoint,
                        "the certificate is renewed"
                    ),
                    Ok(None) => (),
                    Err(error) => problem = format!("; fetching one failed: {error}"),
                }
            }
            if let Some(warning) = self
                .certificate_warning()
                .filter(|_| warned.is_none_or(|at| at.elapsed() > LOG_INTERVAL))
            {
                tracing::warn!(tenant = self.id, "{warning}{problem}");
                warned = Some(Instant::now());
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Covers the authorization lanes. The forwarder does this for the queue's lane.
    pub(crate) async fn report_losses(&self) {
        while self
            .is_admitted
            .clone()
            .wait_for(|is_admitted| *is_admitted)
            .await
            .is_ok()
        {
            if let Err(error) = self.proposer.report_losses().await {
                tracing::warn!(tenant = self.id, %error, "cannot check for lost events; will retry");
            }
            tokio::time::sleep(INTERVAL).await;
        }

        // The directory is stale. The forwarder ends the relay, once callers have been told.
        std::future::pending().await
    }
}
