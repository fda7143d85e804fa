//! Renews the profile's certificate, and learns the members: a command exits before the client
//! would do so in the background.

use std::time::Duration;

use proofline_client::OwnCertificate;

use super::Connection;
use crate::describe::ends_in;

/// Timeout for a renewal.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);

impl Connection {
    /// Does what a long-running client does in the background. Call it before the process ends.
    pub async fn finish(&self) {
        drop(tokio::join!(
            tokio::time::timeout(MEMBERS_TIMEOUT, self.client.learn_members_if_due()),
            self.renew_certificate_if_due()
        ));
    }

    /// Fetches a newer certificate if the current one expires soon, and warns if no node has one.
    pub async fn renew_certificate_if_due(&self) {
        let client = &self.client;
        // If the file is unreadable, the command has already reported that.
        let present = || client.certificate().ok().flatten();
        if !present().is_some_and(|held| held.is_due()) {
            return;
        }

        let renewal = tokio::time::timeout(RENEWAL_TIMEOUT, client.renew_certificate()).await;
        let reason = match renewal {
            Ok(Ok(_)) => "no node has a newer one".to_owned(),
            Ok(Err(error)) => format!("a newer one could not be fetched: {error}"),
            Err(_) => "no node answered in time whether there is a newer one".to_owned(),
        };

        if let Some(left) = present()
            .as_ref()
            .map(OwnCertificate::left)
            .filter(|left| *left < WARNING_PERIOD)
        {
            let warning = format!(
                "the certificate of this profile {}, and {reason}",
                ends_in(left.as_secs())
            );
            self.warn(&format!(
                "{warning}; ask the keeper of the root keys to renew it"
            ));
        }
    }
}
