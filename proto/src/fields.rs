//! The fields of a command as names and texts.

use std::fmt::Display;

use crate::v1::command::Action;

/// The fields of a command that do not have their default value, in the order of the schema.
///
/// A field of a nested message has a path such as `grant.role`. A repeated one has several values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields(pub Vec<(String, Vec<String>)>);

impl Fields {
    /// Lists the fields of a command. Bytes are in hexadecimal, and an enum's value in lower case.
    pub fn from_action(action: &Action) -> Self {
        let mut fields = Self::default();
        action.list_fields(&mut fields);
        fields
    }

    /// Returns the values of a field; none if it has its default.
    pub fn get(&self, path: &str) -> &[String] {
        self.0
            .iter()
            .find(|(known, _)| known == path)
            .map_or(&[], |(_, values)| values)
    }

    pub(crate) fn add(&mut self, path: &str, name: &str, value: impl Display) {
        let path = format!("{path}{name}");
        match self.0.iter_mut().find(|(known, _)| *known == path) {
            Some((_, values)) => values.push(value.to_string()),
            None => self.0.push((path, vec![value.to_string()])),
        }
    }

    pub(crate) fn add_bytes(&mut self, path: &str, name: &str, bytes: &[u8]) {
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        self.add(path, name, digits);
    }

    pub(crate) fn add_label(&mut self, path: &str, name: &str, number: i32, label: Option<&str>) {
        match label {
            Some(label) => self.add(path, name, label.to_ascii_lowercase().replace('_', " ")),
            None => self.add(path, name, number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    #[test]
    fn nested_and_repeated_fields_are_listed() {
        let operator = v1::OperatorKey {
            operator_id: "alice".to_owned(),
            public_key: vec![0xab, 1],
            roles: vec![v1::OperatorRole::Registrar.into(), 99],
            subject: String::new(),
            groups: Vec::new(),
        };
        let fields = Fields::from_action(&Action::RegisterOperator(v1::RegisterOperator {
            operator: Some(operator),
            ..Default::default()
        }));

        let listed: Vec<_> = fields
            .0
            .iter()
            .map(|(path, values)| format!("{path}={}", values.join("+")))
            .collect();
        assert_eq!(
            listed,
            [
                "operator.operator_id=alice",
                "operator.public_key=ab01",
                "operator.roles=registrar+99"
            ]
        );
    }
}
