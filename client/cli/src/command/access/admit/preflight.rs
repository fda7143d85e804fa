//! Finds what the ledger would refuse halfway through an admission, before anything is changed.

use anyhow::{Result, bail, ensure};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection};

/// Who is registered, as one node reports it.
pub(super) struct Registry {
    /// `None` if the nodes cannot list them, as in the first release.
    operators: Option<Vec<v1::OperatorKey>>,
}

impl Registry {
    pub(super) async fn read(connection: &Connection) -> Result<Self> {
        let listed = match views::registry::operators(connection).await {
            Ok(listed) => listed.value.operators,
            Err(error)
                if matches!(
                    error.downcast_ref(),
                    Some(proofline_client::CallError::Refused(_))
                ) =>
            {
                return Ok(Self { operators: None });
            }
            Err(error) => return Err(error),
        };

        Ok(Self {
            operators: Some(
                listed
                    .iter()
                    .filter(|summary| summary.revoked_at_index == 0)
                    .filter_map(|summary| summary.operator.clone())
                    .collect(),
            ),
        })
    }

    /// Returns whether an action registers an operator who has that key and those roles already.
    pub(super) fn has_operator(&self, action: &Action) -> bool {
        let Action::RegisterOperator(v1::RegisterOperator {
            operator: Some(new),
            ..
        }) = action
        else {
            return false;
        };
        self.operators.iter().flatten().any(|known| {
            known.operator_id == new.operator_id
                && known.public_key == new.public_key
                && new.roles.iter().all(|role| known.roles.contains(role))
                && new.groups.iter().all(|group| known.groups.contains(group))
        })
    }

    /// Gives an operator who is admitted again their groups, unless their request names some.
    pub(super) fn keep_groups(&self, action: &mut Action) {
        if let Action::RegisterOperator(v1::RegisterOperator {
            operator: Some(new),
            ..
        }) = action
            && new.groups.is_empty()
            && let Some(known) = self
                .operators
                .iter()
                .flatten()
                .find(|it| it.operator_id == new.operator_id)
        {
            new.groups.clone_from(&known.groups);
        }
    }

    pub(super) fn check_action(&self, action: &Action) -> Result<()> {
        let Action::RegisterOperator(v1::RegisterOperator {
            operator: Some(new),
            ..
        }) = action
        else {
            return Ok(());
        };
        for known in self.operators.iter().flatten() {
            let is_same_name = known.operator_id == new.operator_id;
            ensure!(
                is_same_name || known.public_key != new.public_key,
                "{} has this signing key already",
                known.operator_id
            );
            if let Some(dropped) = known
                .roles()
                .find(|role| is_same_name && !new.roles().any(|kept| kept == *role))
            {
                let dropped = if dropped == v1::OperatorRole::Registrar {
                    "registrar"
                } else {
                    "responder"
                };
                bail!(
                    "{} would no longer sign as {dropped}: repeat the request with --signs \
                     {dropped} too",
                    known.operator_id
                );
            }
        }
        Ok(())
    }

    pub(super) fn check_signers(&self, command: &v1::SignedCommand) -> Result<()> {
        let Some(operators) = &self.operators else {
            return Ok(());
        };
        for signature in &command.signatures {
            let is_signer = |known: &&v1::OperatorKey| {
                known.operator_id == signature.operator_id
                    && known.public_key == signature.public_key
            };
            let is_registrar = operators.iter().find(is_signer).is_some_and(|operator| {
                operator
                    .roles()
                    .any(|role| role == v1::OperatorRole::Registrar)
            });
            ensure!(
                is_registrar,
                "{} is not a registrar with this key, so nothing was changed",
                signature.operator_id
            );
        }
        Ok(())
    }
}
