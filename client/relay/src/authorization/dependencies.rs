//! The parts of a tenant that the authorization pipeline is built on.

use std::sync::Arc;

use crate::{
    delivery::registration::Registration,
    issuing::TokenIssuer,
    policy::Policy,
    recording::{Recorder, queue::EventQueue, telemetry::TelemetryReceiver},
    sessions::Sessions,
    storage::TenantStorage,
};

/// The arguments of the pipeline's constructors. Each step keeps only what it uses.
pub(crate) struct Dependencies {
    pub(crate) registration: Arc<Registration>,
    pub(crate) storage: TenantStorage,
    pub(crate) policy: Arc<Policy>,
    pub(crate) issuer: Arc<TokenIssuer>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) queue: Arc<EventQueue>,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) telemetry: Arc<TelemetryReceiver>,
}
