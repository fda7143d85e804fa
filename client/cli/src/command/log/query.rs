//! `proofline log query`: a lineage query that stays at its start keys.

use clap::{Args, ValueEnum as _};

use super::calls::CallsArguments;
use crate::{
    arguments::{FilterArguments, KeyArguments, ScopeArguments, WindowArguments},
    command::lineage::{LineFormat, LineageArguments},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Lists every entry that has one of the keys, each call with its outcome. The command verifies the result against the trust policy of the profile, and the log records \
the query. Exit code 4: the result was cut short, or its completeness cannot be proven. `proofline lineage` also follows the keys to others.

Examples:
  proofline log query --agent billing-01 --tenant acme
  proofline log query --resource crm://customers/7 --tenant acme
  proofline log query --agent billing-01 --tenant acme --verdict deny --from 2026-11-01T00:00:00Z --format csv > denied.csv")]
pub(crate) struct QueryArguments {
    #[command(flatten)]
    keys: KeyArguments,
    #[command(flatten)]
    window: WindowArguments,
    #[command(flatten)]
    filter: FilterArguments,
    /// Print lines for other systems: JSON events of the Open Cybersecurity Schema Framework
    /// (OCSF), or CSV
    #[arg(long, value_enum)]
    format: Option<LineFormat>,
}

impl QueryArguments {
    /// A verdict without any key asks for the table of calls.
    pub(super) fn as_calls(&self) -> Option<CallsArguments> {
        let has_keys = !crate::command::query::starts(&self.keys).ok()?.is_empty();
        let has_window = self.window.from.or(self.window.to).is_some();
        if has_keys || has_window || self.format == Some(LineFormat::Ocsf) {
            return None;
        }

        Some(CallsArguments {
            tenant: self.keys.tenant.clone()?,
            verdict: Some(
                self.filter
                    .verdict?
                    .to_possible_value()?
                    .get_name()
                    .to_owned(),
            ),
            from: self.filter.happened_from,
            to: self.filter.happened_to,
            format: self.format.map(|_| "csv".to_owned()),
            purpose: self.window.purpose.clone(),
            ..CallsArguments::default()
        })
    }
}

impl From<QueryArguments> for LineageArguments {
    fn from(
        QueryArguments {
            keys,
            window: WindowArguments { from, to, purpose },
            filter,
            format,
        }: QueryArguments,
    ) -> Self {
        let reach = ScopeArguments {
            direction: None,
            depth: 0,
            kind: Vec::new(),
            data: None,
            instance: Vec::new(),
            from,
            to,
            purpose,
        };
        Self {
            keys,
            reach,
            filter,
            format,
        }
    }
}
