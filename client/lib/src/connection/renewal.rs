//! Certificate renewal: the holder of the root keys uploads renewed certificates to the nodes, and
//! a client fetches its own before the current one expires.

use proofline_proto::v1;

use crate::connection::{
    certificate::{OwnCertificate, RenewalError, RenewalSchedule, certificates_alone},
    client::{Client, Link, with_timeout},
    fault::Fault,
};

/// Maximum number of certificates in one request.
const BATCH_CERTIFICATES_MAX: usize = 256;

/// A certificate that replaced the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenewedCertificate {
    /// Last second of validity.
    pub not_after_unix_s: u64,
    /// The node that had it.
    pub endpoint: String,
}

/// The result of uploading certificates to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedCertificates {
    /// The node.
    pub endpoint: String,
    /// Number of certificates accepted.
    pub taken: u32,
    /// Why the others were refused.
    pub refused: Vec<String>,
    /// The error that stopped the upload: the node does not respond, or the caller lacks
    /// permission.
    pub fault: Option<Fault>,
}

impl Client {
    /// Returns the profile's parsed certificate, or `None` without TLS.
    ///
    /// # Errors
    /// [`RenewalError`] when its file cannot be read.
    pub fn certificate(&self) -> Result<Option<OwnCertificate>, RenewalError> {
        self.renewal()
            .map(|renewal| OwnCertificate::read(&renewal.files.certificate))
            .transpose()
    }

    /// Requests a renewed certificate for the profile's key from each node in turn, and installs
    /// the first one. Returns `None` if no node has one. It must have the same key and names, and
    /// verify under the profile's roots. New connections use it.
    ///
    /// Calling this is optional: a client checks automatically after a successful call, at most
    /// once an hour, when its certificate expires within 30 days or is in the last third of its
    /// lifetime. Once it has expired, it does so before each connection.
    ///
    /// # Errors
    /// [`RenewalError`]; the current certificate is unchanged.
    pub async fn renew_certificate(&self) -> Result<Option<RenewedCertificate>, RenewalError> {
        let Some(renewal) = self.renewal() else {
            return Ok(None);
        };
        let present = OwnCertificate::read(&renewal.files.certificate)?;
        let request = v1::GetCertificatesRequest {
            public_keys: vec![present.key.to_vec()],
        };

        let mut failure = None;
        let mut has_answered = false;
        for link in self.links_in_turn() {
            let certificates = match with_timeout(
                self.retry().attempt,
                link.control_api().get_certificates(request.clone()),
            )
            .await
            {
                Ok(response) => response.into_inner().certificates,
                Err(fault) => {
                    failure = Some(RenewalError::Unanswered {
                        endpoint: link.endpoint().to_owned(),
                        fault,
                    });
                    continue;
                }
            };
            has_answered = true;

            for certificate in certificates {
                match present.replace(&renewal.files, &certificate.pem) {
                    Ok(None) => (),
                    Ok(Some(not_after_unix_s)) => {
                        return Ok(Some(RenewedCertificate {
                            not_after_unix_s,
                            endpoint: link.endpoint().to_owned(),
                        }));
                    }
                    // Another node may have a better one.
                    Err(error @ RenewalError::NotOurs { .. }) => {
                        tracing::warn!(endpoint = link.endpoint(), %error, "ignoring an invalid renewed certificate")
                    }
                    Err(error) => return Err(error),
                }
            }
        }

        match failure {
            Some(error) if !has_answered => Err(error),
            _ => Ok(None),
        }
    }

    /// Replaces the profile's certificate with a renewed one for its key, without a connection.
    /// Returns whether it did: any other certificate is ignored.
    ///
    /// # Errors
    /// [`RenewalError`]; the current certificate is unchanged.
    pub fn install_certificate(&self, pem: &[u8]) -> Result<bool, RenewalError> {
        let Some(renewal) = self.renewal() else {
            return Ok(false);
        };
        match OwnCertificate::read(&renewal.files.certificate)?.replace(&renewal.files, pem) {
            Err(RenewalError::NotOurs { .. }) => Ok(false),
            replaced => Ok(replaced?.is_some()),
        }
    }

    /// Uploads renewed certificates, each a PEM chain with the leaf first, to every node, and
    /// returns the result for each node. Any key in the PEM text is not sent. Each key holder
    /// fetches its certificate automatically; an unreachable node gets them with the next upload.
    /// Requires the role OPERATOR or RESPONDER for every tenant.
    pub async fn publish_certificates(
        &self,
        certificates: Vec<Vec<u8>>,
    ) -> Vec<PublishedCertificates> {
        let certificates: Vec<_> = certificates
            .iter()
            .map(|pem| certificates_alone(pem))
            .collect();
        let mut published = Vec::new();
        for link in self.current_links() {
            published.push(self.publish_at(link, &certificates).await);
        }
        published
    }

    async fn publish_at(&self, link: &Link, certificates: &[Vec<u8>]) -> PublishedCertificates {
        let mut result = PublishedCertificates {
            endpoint: link.endpoint().to_owned(),
            taken: 0,
            refused: Vec::new(),
            fault: None,
        };

        for (round, chunk) in certificates.chunks(BATCH_CERTIFICATES_MAX).enumerate() {
            let request = v1::PutCertificatesRequest {
                certificates: chunk.to_vec(),
            };
            match with_timeout(
                self.retry().within,
                link.control_api().put_certificates(request),
            )
            .await
            {
                Ok(response) => {
                    let response = response.into_inner();
                    let with_offset = |reason| {
                        if round == 0 {
                            reason
                        } else {
                            format!(
                                "after the first {}: {reason}",
                                round * BATCH_CERTIFICATES_MAX
                            )
                        }
                    };

                    result.taken = result.taken.saturating_add(response.taken);
                    result
                        .refused
                        .extend(response.refused.into_iter().map(with_offset));
                }
                Err(fault) => {
                    return PublishedCertificates {
                        fault: Some(fault),
                        ..result
                    };
                }
            }
        }
        result
    }

    /// Checks for a renewed certificate in the background, if a check is due. Errors are logged.
    pub(crate) fn renew_in_background(&self) {
        if !self.renewal().is_some_and(RenewalSchedule::is_time) {
            return;
        }
        let client = self.clone();
        tokio::spawn(async move {
            match client.renew_if_due().await {
                Ok(None) => (),
                Ok(Some(RenewedCertificate {
                    not_after_unix_s,
                    endpoint,
                })) => {
                    tracing::info!(%endpoint, not_after_unix_s, "the certificate is renewed");
                }
                Err(error) => tracing::warn!(%error, "the certificate was not renewed"),
            }
        });
    }

    async fn renew_if_due(&self) -> Result<Option<RenewedCertificate>, RenewalError> {
        if self.certificate()?.is_some_and(|present| present.is_due()) {
            self.renew_certificate().await
        } else {
            Ok(None)
        }
    }

    /// Returns every node, the preferred one first.
    fn links_in_turn(&self) -> impl Iterator<Item = &Link> {
        let first = self.link().endpoint();
        let (now, others): (Vec<_>, Vec<_>) = self
            .current_links()
            .iter()
            .partition(|link| link.endpoint() == first);
        now.into_iter().chain(others)
    }
}
