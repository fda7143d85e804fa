//! Says which outlets were notified of a containment.

use proofline_verifier::escape;
use proofline_views::{
    Connection,
    containment::{Containment, NotificationState, OutletNotification, notifications},
};

use super::could_not_check;

/// Returns a line for each outlet whose state `is_shown`, and all outlets if they are known.
pub(super) async fn describe(
    containment: &Containment,
    tenant: &str,
    is_shown: impl Fn(NotificationState) -> bool,
    connection: &Connection,
) -> (String, Option<Vec<OutletNotification>>) {
    match notifications(containment, tenant, connection).await {
        Ok(outlets) => {
            let shown = outlets.iter().filter(|outlet| is_shown(outlet.state));
            (shown.map(line).collect(), Some(outlets))
        }
        Err(error) => {
            let warning = could_not_check("which outlets are notified", &error);
            (format!("warning: {warning}\n"), None)
        }
    }
}

fn line(outlet: &OutletNotification) -> String {
    let id = escape(&outlet.outlet_id);
    let detail = escape(&outlet.detail);

    let state = match outlet.state {
        NotificationState::Delivered => return format!("outlet {id}: delivered\n"),
        NotificationState::Waiting => "is waiting",
        NotificationState::GivenUp => "has given up",
        NotificationState::CannotNameTarget => "cannot name the target",
        NotificationState::NotRecorded => "has no recorded delivery",
    };
    format!("warning: outlet {id} {state}: {detail}\n")
}
