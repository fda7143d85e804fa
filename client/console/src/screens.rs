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
mod rules;
mod search;
mod second_signature;
mod session;
mod sessions;

use crate::{context::RequestContext, view::ViewHandle};

pub(crate) fn at(path: &str) -> Option<fn(RequestContext) -> ViewHandle> {
    Some(match path {
        "/" => ViewHandle::of::<overview::OverviewScreen>,
        "/incident" => ViewHandle::of::<incident::IncidentScreen>,
        "/incidents" => ViewHandle::of::<incidents::IncidentsScreen>,
        "/calls" => ViewHandle::of::<calls::CallsScreen>,
        "/sessions" => ViewHandle::of::<sessions::SessionsScreen>,
        "/session" => ViewHandle::of::<session::SessionScreen>,
        "/entry" => ViewHandle::of::<entry::EntryScreen>,
        "/lineage" => ViewHandle::of::<lineage::LineageScreen>,
        "/agent" => ViewHandle::of::<agent::AgentScreen>,
        "/approvals" => ViewHandle::of::<approvals::ApprovalsScreen>,
        "/rules" => ViewHandle::of::<rules::RulesScreen>,
        "/devices" => ViewHandle::of::<devices::DevicesScreen>,
        "/audit" => ViewHandle::of::<audit::AuditScreen>,
        "/cluster" => ViewHandle::of::<cluster::ClusterScreen>,
        "/search" => ViewHandle::of::<search::SearchScreen>,
        "/decide" => ViewHandle::of::<decide::DecideScreen>,
        "/command" => ViewHandle::of::<second_signature::CommandFileScreen>,
        _ => return None,
    })
}
