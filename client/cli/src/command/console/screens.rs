//! Routes each path to its screen.

mod agent;
mod approvals;
mod cluster;
mod decide;
mod entry;
mod incident;
mod lineage;
mod now;
mod rules;
mod search;
mod second_signature;
mod session;
mod sessions;

use super::{view::OpenView, visit::Visit};

pub(super) fn at(path: &str) -> Option<fn(Visit) -> OpenView> {
    Some(match path {
        "/" => OpenView::of::<now::Now>,
        "/incident" => OpenView::of::<incident::Incident>,
        "/sessions" => OpenView::of::<sessions::Sessions>,
        "/session" => OpenView::of::<session::Session>,
        "/entry" => OpenView::of::<entry::Entry>,
        "/lineage" => OpenView::of::<lineage::Lineage>,
        "/agent" => OpenView::of::<agent::Agent>,
        "/approvals" => OpenView::of::<approvals::Approvals>,
        "/rules" => OpenView::of::<rules::Rules>,
        "/cluster" => OpenView::of::<cluster::Cluster>,
        "/search" => OpenView::of::<search::Search>,
        "/decide" => OpenView::of::<decide::Decide>,
        "/command" => OpenView::of::<second_signature::SecondSignature>,
        _ => return None,
    })
}
