//! Renewed certificates: whoever keeps the roots hands them to the nodes, and a client fetches its own before the present one ends.

use proofline_proto::v1;

use crate::{
    certificate::{OwnCertificate, Renewal, RenewalError, certificates_alone},
    client::{Client, Link, timed},
    fault::Fault,
};

/// Certificates that a node takes at once.
const AT_ONCE_MAX: usize = 256;

/// A certificate that took the place of the one before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenewedCertificate {
    /// Last second in which it holds.
    pub not_after_unix_s: u64,
    /// The node that had it.
    pub endpoint: String,
}

/// What became of certificates at one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedCertificates {
    /// The node.
    pub endpoint: String,
    /// How many it took.
    pub taken: u32,
    /// Why it did not take the others.
    pub refused: Vec<String>,
    /// Why it was not asked to the end: it does not answer, or the caller may not do this.
    pub fault: Option<Fault>,
}

impl Client {
    /// Returns what the certificate of the profile says of itself; `None` without TLS.
    ///
    /// # Errors
    /// [`RenewalError`] when its file cannot be read.
    pub fn certificate(&self) -> Result<Option<OwnCertificate>, RenewalError> {
        self.renewal().map(|renewal| OwnCertificate::read(&renewal.files.certificate)).transpose()
    }

    /// Asks the nodes, one after the other, for a later certificate for the key of the profile, and puts the first into the place of
    /// the present one; `None` when no node has one. It must be for the same key and names and lead to the roots of the profile. New
    /// connections use it.
    ///
    /// Nobody needs to call this: a client looks by itself behind a call that succeeded, at most once an hour, when the present one
    /// ends within 30 days or is in the last third of its life.
    ///
    /// # Errors
    /// [`RenewalError`]; the present certificate stays as it is.
    pub async fn renew_certificate(&self) -> Result<Option<RenewedCertificate>, RenewalError> {
        let Some(renewal) = self.renewal() else { return Ok(None) };
        let present = OwnCertificate::read(&renewal.files.certificate)?;
        let request = v1::GetCertificatesRequest { public_keys: vec![present.key.to_vec()] };
        let (mut failed, mut has_answered) = (None, false);
        for link in self.links_in_turn() {
            let given = match timed(self.retry().attempt, link.control_api().get_certificates(request.clone())).await {
                Ok(answer) => answer.into_inner().certificates,
                Err(fault) => {
                    failed = Some(RenewalError::Unanswered { endpoint: link.endpoint().to_owned(), fault });
                    continue;
                }
            };
            has_answered = true;
            for certificate in given {
                match present.replace(&renewal.files, &certificate.pem) {
                    Ok(None) => (),
                    Ok(Some(not_after_unix_s)) => {
                        return Ok(Some(RenewedCertificate { not_after_unix_s, endpoint: link.endpoint().to_owned() }));
                    }
                    // Another node may have a better one.
                    Err(error @ RenewalError::NotOurs { .. }) => tracing::warn!(endpoint = link.endpoint(), %error, "passed over"),
                    Err(error) => return Err(error),
                }
            }
        }
        failed.filter(|_| !has_answered).map_or(Ok(None), Err)
    }

    /// Hands renewed certificates, each a PEM chain with the leaf first, to every node of the profile, and says for each what came of
    /// it. A key that stands beside a certificate is not sent. Whoever has the key of one fetches it by itself; a node that was away
    /// gets them when they are handed over again. Takes the role OPERATOR or RESPONDER of every tenant.
    pub async fn publish_certificates(&self, certificates: Vec<Vec<u8>>) -> Vec<PublishedCertificates> {
        let certificates: Vec<_> = certificates.iter().map(|pem| certificates_alone(pem)).collect();
        let mut published = Vec::new();
        for link in self.links() {
            published.push(self.publish_at(link, &certificates).await);
        }
        published
    }

    async fn publish_at(&self, link: &Link, certificates: &[Vec<u8>]) -> PublishedCertificates {
        let mut told = PublishedCertificates { endpoint: link.endpoint().to_owned(), taken: 0, refused: Vec::new(), fault: None };
        for (round, some) in certificates.chunks(AT_ONCE_MAX).enumerate() {
            let request = v1::PutCertificatesRequest { certificates: some.to_vec() };
            match timed(self.retry().within, link.control_api().put_certificates(request)).await {
                Ok(answer) => {
                    let answer = answer.into_inner();
                    let behind = |reason| if round == 0 { reason } else { format!("after the first {}: {reason}", round * AT_ONCE_MAX) };
                    told.taken = told.taken.saturating_add(answer.taken);
                    told.refused.extend(answer.refused.into_iter().map(behind));
                }
                Err(fault) => return PublishedCertificates { fault: Some(fault), ..told },
            }
        }
        told
    }

    /// Looks for a later certificate beside whatever the caller does, when it is time to. What goes wrong is logged.
    pub(crate) fn look_after_certificate(&self) {
        if !self.renewal().is_some_and(Renewal::is_time) {
            return;
        }
        let client = self.clone();
        tokio::spawn(async move {
            match client.renew_if_due().await {
                Ok(None) => (),
                Ok(Some(RenewedCertificate { not_after_unix_s, endpoint })) => {
                    tracing::info!(%endpoint, not_after_unix_s, "the certificate is renewed");
                }
                Err(error) => tracing::warn!(%error, "the certificate was not renewed"),
            }
        });
    }

    async fn renew_if_due(&self) -> Result<Option<RenewedCertificate>, RenewalError> {
        if self.certificate()?.is_some_and(|present| present.is_due()) { self.renew_certificate().await } else { Ok(None) }
    }

    /// Every node, the one first that answers now.
    fn links_in_turn(&self) -> impl Iterator<Item = &Link> {
        let first = self.link().endpoint();
        let (now, others): (Vec<_>, Vec<_>) = self.links().iter().partition(|link| link.endpoint() == first);
        now.into_iter().chain(others)
    }
}
