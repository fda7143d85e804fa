//! One-line descriptions of commands.

use proofline_proto::v1;
use prost::Message as _;
use prost_reflect::{DynamicMessage, Value};

use crate::descriptor;

/// Describes a command by its protobuf name, the id of its subject (the last word of that name),
/// and its reason. `revoke_agent` gives `revoke agent billing: key lost`. Returns `None` for a
/// command that this build does not know.
pub fn command_phrase(message: &v1::Command) -> Option<String> {
    let command = DynamicMessage::decode(
        descriptor("Command").ok()?,
        message.encode_to_vec().as_slice(),
    )
    .ok()?;
    let (field, Value::Message(action)) = command.fields().next()? else {
        return None;
    };
    let subject = field
        .name()
        .rsplit('_')
        .next()
        .map(|noun| format!("{noun}_id"))?;
    let mut phrase = field.name().replace('_', " ");
    for (before, name) in [(" ", subject.as_str()), (": ", "reason")] {
        if let Some(text) = action.get_field_by_name(name).as_deref().and_then(plain) {
            phrase.push_str(before);
            phrase.push_str(&text);
        }
    }
    Some(phrase)
}

fn plain(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::U64(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1::command::Action;

    use super::*;

    #[test]
    fn command_is_described_by_its_action() {
        let (agent_id, reason) = ("billing".to_owned(), "key lost".to_owned());
        let phrases = [
            (
                Action::RevokeAgent(v1::RevokeAgent {
                    agent_id,
                    reason,
                    ..Default::default()
                }),
                "revoke agent billing: key lost",
            ),
            (
                Action::RetireNode(v1::RetireNode {
                    node_id: 3,
                    reason: String::new(),
                }),
                "retire node 3: ",
            ),
            (
                Action::RegisterCollector(v1::RegisterCollector::default()),
                "register collector ",
            ),
            (
                Action::SetRetention(v1::SetRetention::default()),
                "set retention: ",
            ),
        ];
        for (action, phrase) in phrases {
            assert_eq!(
                command_phrase(&v1::Command {
                    action: Some(action)
                })
                .as_deref(),
                Some(phrase)
            );
        }
        assert_eq!(command_phrase(&v1::Command { action: None }), None);
    }
}
