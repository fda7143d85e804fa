//! What the release of a hold, or of a containment with its hold, would destroy.

use proofline_proto::v1::{self, command::Action, standing_erasure::Command};

use crate::{connection::Connection, describe, error::could_not_check};

/// Says what a command would erase or let expire, as one node reports it. Empty for a command that
/// releases no hold. The lines are not escaped.
pub async fn release_effects(action: &Action, connection: &Connection) -> Vec<String> {
    let request = match action {
        Action::ReleaseHold(release) => v1::PreviewReleaseRequest {
            hold_id: release.hold_id,
            containment_id: 0,
        },
        Action::Release(release) if release.ends_hold && release.incident_id.is_empty() => {
            v1::PreviewReleaseRequest {
                hold_id: 0,
                containment_id: release.containment_id,
            }
        }
        _ => return Vec::new(),
    };

    let preview = match connection.with_short_timeout().client.send(&request).await {
        Ok(preview) if preview.hold_id == 0 => return Vec::new(),
        Ok(preview) => preview,
        Err(error) => {
            let topic = "what this release erases or lets expire";
            return vec![format!(
                "warning: {}",
                could_not_check(topic, &error.into())
            )];
        }
    };

    let erasures = preview.erasures.into_iter().filter_map(|order| {
        let action = match order.command? {
            Command::Subject(command) => Action::EraseSubject(command),
            Command::Payloads(command) => Action::ErasePayloads(command),
        };
        Some(format!(
            "carries out the order of entry {}: {}",
            order.order_index,
            describe::action_detail(&action)
        ))
    });
    let expiring = preview.expiring.iter().map(|it| {
        format!(
            "lets its payloads of {} expire once they are {} days old. {} kept only by holds now",
            it.tenant_id,
            it.days,
            match it.kept_by_holds {
                1 => "1 such payload of the tenant is".to_owned(),
                count => format!("{count} such payloads of the tenant are"),
            }
        )
    });

    let mut effects: Vec<_> = erasures.chain(expiring).collect();
    if effects.is_empty() {
        effects.push("erases nothing, and lets nothing expire".to_owned());
    }
    let line = |effect| format!("the end of hold {} {effect}", preview.hold_id);
    effects.into_iter().map(line).collect()
}
