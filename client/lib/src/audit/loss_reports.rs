//! What collectors have reported as lost. One node lists it, without a proof: it can only make a
//! result incomplete.

use std::collections::BTreeSet;

use proofline_proto::v1;

use crate::connection::{client::Client, retry::CallError};

impl Client {
    /// Returns the first report of each collector of a tenant, or of `*`, that a log lost its
    /// events. Makes no request unless a known log ended in a loss.
    pub async fn loss_reports(
        &self,
        tenant: &str,
    ) -> Result<Vec<v1::RecordedLossReport>, CallError> {
        if !self.known_logs().has_loss() {
            return Ok(Vec::new());
        }
        let request = v1::ListLossReportsRequest {
            tenant_id: tenant.to_owned(),
        };
        Ok(self.for_newest_log().send(&request).await?.reports)
    }

    /// As [`Self::loss_reports`], for the tenants of a query's keys; for all tenants if it has no
    /// keys, or a key without a tenant.
    pub async fn loss_reports_for(
        &self,
        query: &v1::LineageQuestion,
    ) -> Result<Vec<v1::RecordedLossReport>, CallError> {
        let tenants: BTreeSet<_> = query
            .starts
            .iter()
            .map(|key| key.tenant_id.as_str())
            .collect();
        if tenants.is_empty() || tenants.contains("") {
            return self.loss_reports("*").await;
        }
        let mut reports = Vec::new();
        for tenant in tenants {
            reports.extend(self.loss_reports(tenant).await?);
        }
        reports.sort_by_key(|report| report.index);
        Ok(reports)
    }
}
