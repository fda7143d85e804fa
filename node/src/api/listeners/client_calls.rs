//! Records each call in the table of clients, and lets an expired certificate fetch its renewal and
//! nothing else.

use axum::{
    extract::Request,
    http::header::USER_AGENT,
    middleware::Next,
    response::{IntoResponse as _, Response},
};

use crate::{
    api::grpc::certificate_expired, context::client_call, net::tls::Caller,
    storage::client_table::ClientTable,
};

const GET_CERTIFICATES: &str = "/proofline.v1.Control/GetCertificates";
const GET_RULES: &str = "/proofline.v1.Control/GetRules";

/// The server of an ended log has no table.
pub(super) async fn admit(table: Option<ClientTable>, request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Caller>();
    let path = request.uri().path();

    if let Some(table) = table
        && let Some(certificate) = caller.and_then(|caller| caller.certificate.as_deref())
    {
        let user_agent = request.headers().get(USER_AGENT);
        let mut call = client_call(certificate, user_agent.and_then(|it| it.to_str().ok()));
        call.reads_rules = path == GET_RULES;
        table.merge(call);
    }

    match caller.and_then(Caller::expired_certificate) {
        Some(certificate) if path != GET_CERTIFICATES => {
            certificate_expired(certificate, "can only fetch its renewal")
                .into_http::<axum::body::Body>()
                .into_response()
        }
        _ => next.run(request).await,
    }
}
