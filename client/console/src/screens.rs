//! Routes each path to its screen.

mod agent;
mod approvals;
mod audit;
mod calls;
mod cluster;
mod decide;
mod devices;
mod entry;
mod graph;
mod incident;
mod incidents;
mod lineage;
mod overview;
mod preview;
mod rules;
mod search;
mod second_signature;
mod session;
mod sessions;

use crate::{context::RequestContext, view::ViewHandle};

pub(crate) fn at(path: &str) -> Option<fn(RequestContext) -> ViewHandle> {
    Some(match path {
        "/" => ViewHandle::open::<overview::OverviewScreen>,
        "/incident" => ViewHandle::open::<incident::IncidentScreen>,
        "/incidents" => ViewHandle::open::<incidents::IncidentsScreen>,
        "/calls" => ViewHandle::open::<calls::CallsScreen>,
        "/sessions" => ViewHandle::open::<sessions::SessionsScreen>,
        "/session" => ViewHandle::open::<session::SessionScreen>,
        "/entry" => ViewHandle::open::<entry::EntryScreen>,
        "/lineage" => ViewHandle::open::<lineage::LineageScreen>,
        "/agent" => ViewHandle::open::<agent::AgentScreen>,
        "/approvals" => ViewHandle::open::<approvals::ApprovalsScreen>,
        "/rules" => ViewHandle::open::<rules::RulesScreen>,
        "/devices" => ViewHandle::open::<devices::DevicesScreen>,
        "/audit" => ViewHandle::open::<audit::AuditScreen>,
        "/cluster" => ViewHandle::open::<cluster::ClusterScreen>,
        "/search" => ViewHandle::open::<search::SearchScreen>,
        "/decide" => ViewHandle::open::<decide::DecideScreen>,
        "/command" => ViewHandle::open::<second_signature::CommandFileScreen>,
        _ => return None,
    })
}
