//! Queries which containments cover sessions, agents and other targets.

use proofline_proto::v1;
use tonic::Status;

use crate::connection::{
    client::{Client, Link},
    retry::CallError,
};

/// Maximum number of subjects in one request.
const SUBJECTS_MAX: usize = 1_000;

impl Client {
    /// Returns the status of each subject, in order, from a node that has applied at least
    /// `min_size` entries. The node computes it with the function that decides verdicts; it is
    /// unverified.
    pub async fn containment_statuses(
        &self,
        tenant: &str,
        subjects: &[v1::Target],
        min_size: u64,
    ) -> Result<Vec<v1::ContainmentStatus>, CallError> {
        let mut statuses = Vec::with_capacity(subjects.len());
        for subjects in subjects.chunks(SUBJECTS_MAX) {
            let call = |link: Link| async move {
                let request = v1::GetContainmentStatusRequest {
                    tenant_id: tenant.to_owned(),
                    subjects: subjects.to_vec(),
                    min_size,
                };
                let response = link.control_api().get_containment_status(request).await?;
                match response.get_ref().statuses.len() {
                    count if count == subjects.len() => Ok(response),
                    count => Err(Status::internal(format!(
                        "the node sent {count} statuses for {} subjects",
                        subjects.len()
                    ))),
                }
            };
            statuses.extend(self.call(call).await?.statuses);
        }
        Ok(statuses)
    }
}
