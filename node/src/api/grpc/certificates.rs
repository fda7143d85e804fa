//! Stores and serves renewed certificates.

use proofline_proto::{
    Reason,
    v1::{
        GetCertificatesRequest, GetCertificatesResponse, PutCertificatesRequest,
        PutCertificatesResponse,
    },
};
use tonic::Status;

use super::{NodeContext, status::malformed};
use crate::{api::access::Caller, net::certificates::KEY_HASH_BYTES};

/// Certificates or keys in one request.
const PER_REQUEST_MAX: usize = 256;

impl NodeContext {
    pub(super) async fn keep_certificates(
        &self,
        caller: &Caller,
        request: PutCertificatesRequest,
    ) -> Result<PutCertificatesResponse, Status> {
        check_number(request.certificates.len())?;

        let certificates = self.certificates.clone();
        let putting = tokio::task::spawn_blocking(move || certificates.put(&request.certificates));
        let (taken, refused) = putting
            .await
            .map_err(|_| Status::internal("not all certificates were checked"))?;
        tracing::info!(%caller, taken, refused = refused.len(), "certificates were received");
        Ok(PutCertificatesResponse { taken, refused })
    }

    pub(super) async fn kept_certificates(
        &self,
        request: GetCertificatesRequest,
    ) -> Result<GetCertificatesResponse, Status> {
        check_number(request.public_keys.len())?;
        let keys = request
            .public_keys
            .into_iter()
            .map(<[u8; KEY_HASH_BYTES]>::try_from)
            .collect::<Result<Vec<_>, _>>();
        let keys =
            keys.map_err(|_| malformed(Reason::Malformed, "a hash of a key has 32 bytes"))?;

        let certificates = self.certificates.clone();
        let reading = tokio::task::spawn_blocking(move || certificates.get(&keys));
        let found = reading
            .await
            .map_err(|_| Status::internal("a read was interrupted"))?;
        let certificates = found.map_err(|error| {
            Status::internal(format!("the certificates cannot be read: {error}"))
        })?;
        Ok(GetCertificatesResponse { certificates })
    }
}

fn check_number(given: usize) -> Result<(), Status> {
    if given <= PER_REQUEST_MAX {
        Ok(())
    } else {
        Err(malformed(
            Reason::TooLarge,
            format!("give at most {PER_REQUEST_MAX} certificates at once"),
        ))
    }
}
