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

pub(super) async fn record(table: ClientTable, request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Caller>();
    if let Some(certificate) = caller.and_then(|caller| caller.certificate.as_deref()) {
        let user_agent = request.headers().get(USER_AGENT);
        let mut call = client_call(certificate, user_agent.and_then(|it| it.to_str().ok()));
        call.reads_rules = request.uri().path() == GET_RULES;
        table.merge(call);
    }
    next.run(request).await
}

pub(super) async fn refuse_expired(request: Request, next: Next) -> Response {
    let caller = request.extensions().get::<Caller>();
    match caller.and_then(Caller::expired_certificate) {
        Some(certificate) if request.uri().path() != GET_CERTIFICATES => {
            certificate_expired(certificate, "can only fetch its renewal")
                .into_http::<axum::body::Body>()
                .into_response()
        }
        _ => next.run(request).await,
    }
}
