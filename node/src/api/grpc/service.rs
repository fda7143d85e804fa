//! Implements a generated gRPC trait with plain `async fn` methods.
//!
//! `#[tonic::async_trait]` gives each method lifetime bounds, under which the compiler cannot reuse
//! its proofs that a type is `Send`. That doubled the time to type-check this crate. Here each
//! future is boxed in a function without such bounds.

/// Implements each listed RPC by the service's inherent `async fn` of the same name, which returns
/// the message of the response.
macro_rules! grpc_service {
    (
        impl $trait:ident for $service:ty {
            $(type $stream:ident = $stream_type:ty;)*
            $(fn $rpc:ident($request:ty) -> $response:ty;)*
        }
    ) => {
        impl $trait for $service {
            $(type $stream = $stream_type;)*

            $(fn $rpc<'service, 'future>(
                &'service self,
                request: tonic::Request<$request>,
            ) -> $crate::api::grpc::service::ResponseFuture<'future, $response>
            where
                'service: 'future,
                Self: 'future,
            {
                fn boxed(
                    service: &$service,
                    request: tonic::Request<$request>,
                ) -> $crate::api::grpc::service::ResponseFuture<'_, $response> {
                    Box::pin(futures::TryFutureExt::map_ok(
                        service.$rpc(request),
                        tonic::Response::new,
                    ))
                }

                boxed(self, request)
            })*
        }
    };
}

pub(super) use grpc_service;

pub(super) type ResponseFuture<'a, T> =
    futures::future::BoxFuture<'a, Result<tonic::Response<T>, tonic::Status>>;
