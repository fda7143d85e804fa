//! Outlets that subscribe to approval requests or findings, in addition to containment changes.

use proofline_proto::v1;
use v1::Severity;

/// An outlet that subscribes to approval requests or findings.
#[derive(Clone, Debug)]
pub(crate) struct NoticeSubscriber {
    pub(crate) outlet_id: String,
    tenant_id: String,
    pub(crate) approvals: bool,
    findings_from: Option<Severity>,
}

impl NoticeSubscriber {
    pub(crate) fn from_outlet(outlet: &v1::Outlet) -> Option<Self> {
        let findings_from =
            Some(outlet.findings_from()).filter(|from| *from != Severity::Unspecified);
        wants_notices(outlet).then(|| Self {
            outlet_id: outlet.outlet_id.clone(),
            tenant_id: outlet.tenant_id.clone(),
            approvals: outlet.approvals,
            findings_from,
        })
    }

    pub(crate) fn hears_of(&self, tenant: &str) -> bool {
        self.tenant_id == "*" || self.tenant_id == tenant
    }

    pub(crate) fn wants(&self, finding: &v1::Finding) -> bool {
        self.findings_from
            .is_some_and(|from| finding.severity() >= from)
    }
}

/// Returns whether an outlet subscribes to anything besides containment changes.
pub(crate) fn wants_notices(outlet: &v1::Outlet) -> bool {
    outlet.approvals || outlet.findings_from != 0
}
