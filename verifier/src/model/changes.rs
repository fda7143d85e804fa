//! What a signed command changed, field by field.

use std::collections::BTreeMap;

use proofline_proto::fields::Fields;
use proofline_proto::v1::command::Action;

/// One field of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldChange {
    /// Its path, such as `amount_max_minor`.
    pub path: String,
    /// Its values; none for its default.
    pub values: Vec<String>,
    /// The values that it had before, if they were others.
    pub replaced: Option<Vec<String>>,
}

/// The newest fields of everything that a later command replaces.
#[derive(Clone, Debug, Default)]
pub struct ChangeHistory(BTreeMap<(&'static str, Vec<String>), Fields>);

impl ChangeHistory {
    /// Adds the next command. Returns the fields that it sets, and those that it resets.
    pub fn add(&mut self, action: &Action) -> Vec<FieldChange> {
        let fields = Fields::from_action(action);
        let before =
            replaced_by(action).and_then(|key| self.0.insert((action.name(), key), fields.clone()));

        let reset = before
            .iter()
            .flat_map(|before| &before.0)
            .filter(|(path, _)| fields.get(path).is_empty());
        let paths = fields.0.iter().chain(reset).map(|(path, _)| path);
        let change = |path: &String| {
            let values = fields.get(path);
            let replaced = before.as_ref().map(|before| before.get(path));
            FieldChange {
                path: path.clone(),
                values: values.to_vec(),
                replaced: replaced
                    .filter(|old| *old != values)
                    .map(<[String]>::to_vec),
            }
        };
        paths.map(change).collect()
    }
}

/// Names what a command sets anew; `None` if it replaces no earlier command.
fn replaced_by(action: &Action) -> Option<Vec<String>> {
    let ids = match action {
        Action::DeclarePurpose(purpose) => vec![&purpose.purpose_id],
        Action::RegisterAgent(agent) => vec![&agent.agent_id],
        Action::ChangeAgentState(change) => vec![&change.agent_id],
        Action::RegisterServer(server) => vec![&server.server_id],
        Action::PinTool(pin) => vec![&pin.server_id, &pin.tool_name],
        Action::RegisterCollector(collector) => vec![&collector.collector_id],
        Action::RegisterOperator(registration) => {
            vec![&registration.operator.as_ref()?.operator_id]
        }
        Action::SetRetention(retention) => vec![&retention.tenant_id],
        _ => return None,
    };
    Some(ids.into_iter().cloned().collect())
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1;

    use super::*;

    #[test]
    fn raised_and_removed_limits_are_changes() {
        let mut history = ChangeHistory::default();
        let mut declare = |amount_max_minor, expires_unix_ns| {
            let changes = history.add(&Action::DeclarePurpose(v1::DeclarePurpose {
                purpose_id: "refunds".to_owned(),
                amount_max_minor,
                expires_unix_ns,
                ..Default::default()
            }));
            let describe = |field: FieldChange| {
                Some(format!(
                    "{} {:?} {:?}",
                    field.path, field.replaced?, field.values
                ))
            };
            changes.into_iter().filter_map(describe).collect::<Vec<_>>()
        };

        assert_eq!(declare(5, 7), [""; 0]);
        assert_eq!(
            declare(9, 0),
            [
                r#"amount_max_minor ["5"] ["9"]"#,
                r#"expires_unix_ns ["7"] []"#
            ]
        );
    }
}
