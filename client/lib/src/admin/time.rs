//! The time by which the ledger judges the expiry of commands.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proofline_proto::v1;
use proofline_util::clock;

use crate::connection::client::Client;

const TIMEOUT: Duration = Duration::from_secs(2);
/// A smaller difference is ordinary skew, for which every command's lifetime has room.
const SKEW_MAX: Duration = Duration::from_secs(60);

impl Client {
    /// Returns the ledger's time, if it is more than a minute from this machine's. A command must
    /// then expire by that time.
    ///
    /// It is the median of the nodes that respond, so that one of three cannot obtain a command
    /// that stays valid for long.
    pub async fn deviating_time(&self) -> Option<SystemTime> {
        let ask = |node: Self| async move {
            let response = tokio::time::timeout(
                TIMEOUT,
                node.link()
                    .cluster_api()
                    .list_members(v1::ListMembersRequest {}),
            )
            .await;
            // Release 0.3.0 does not say.
            Some(response.ok()?.ok()?.into_inner().time_unix_ns).filter(|time| *time > 0)
        };
        let requests: tokio::task::JoinSet<_> = self.each_node().map(ask).collect();

        let mut times: Vec<u64> = requests.join_all().await.into_iter().flatten().collect();
        times.sort_unstable();
        let median = Duration::from_nanos(*times.get(times.len().checked_sub(1)? / 2)?);
        (median.abs_diff(clock::since_epoch()) > SKEW_MAX).then(|| UNIX_EPOCH + median)
    }
}
