//! Stores and serves renewed certificates.

use proofline_proto::{
    Reason,
    v1::{
        GetCertificatesRequest, GetCertificatesResponse, PutCertificatesRequest,
        PutCertificatesResponse,
    },
};
use tonic::{Request, Status};

use super::{
    NodeContext, caller,
    status::{certificate_expired, malformed},
};
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    context::client_call,
    net::{certificates::KEY_HASH_BYTES, tls},
};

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

    /// A caller with an expired certificate gets only the renewal for the key that it has proven.
    pub(super) async fn kept_certificates(
        &self,
        request: Request<GetCertificatesRequest>,
    ) -> Result<GetCertificatesResponse, Status> {
        let connected = request.extensions().get::<tls::Caller>();
        let expired = connected.and_then(tls::Caller::expired_certificate);
        match expired {
            Some(_) => self.check_begun()?,
            None => self.check_role(
                &caller(&request)?,
                Rpc::GetCertificates,
                TenantScope::Everything,
            )?,
        }

        let wanted = &request.get_ref().public_keys;
        check_number(wanted.len())?;
        let keys = wanted.iter().map(|key| key.as_slice().try_into());
        let mut keys: Vec<[u8; KEY_HASH_BYTES]> = keys
            .collect::<Result<_, _>>()
            .map_err(|_| malformed(Reason::Malformed, "a hash of a key has 32 bytes"))?;
        keys.retain(|key| expired.is_none_or(|own| own.key == *key));

        let node = self.clone();
        let reading =
            self.read_applied(move |_| Ok((node.certificates.get(&keys), node.roles_by_holder()?)));
        let (found, roles) = reading.await?;
        let mut certificates = found.map_err(|error| {
            Status::internal(format!("the certificates cannot be read: {error}"))
        })?;
        certificates.retain(|certificate| roles.contains_key(&certificate.spiffe_id));

        let presented = connected.and_then(|caller| caller.certificate.as_deref());
        let renewed = presented.filter(|own| {
            let mut same_key = certificates
                .iter()
                .filter(|it| it.public_key_sha256 == own.key);
            same_key.any(|renewal| renewal.not_after_unix_s > own.not_after_unix_s)
        });
        if let Some(own) = renewed {
            let user_agent = request.metadata().get("user-agent");
            let mut call = client_call(own, user_agent.and_then(|it| it.to_str().ok()));
            call.renewal_fetched_unix_ns = call.last_call_unix_ns;
            self.client_table.merge(call);
        }

        match expired.filter(|_| renewed.is_none()) {
            None => Ok(GetCertificatesResponse { certificates }),
            Some(own) if roles.contains_key(own.holder.as_str()) => Err(certificate_expired(
                own,
                "this node has no renewal: ask the keeper of the CA to run `proofline ca renew`",
            )),
            Some(own) => Err(certificate_expired(
                own,
                "its holder has no role, and so gets no renewal",
            )),
        }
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
