//! Outlet lookups that include uncommitted writes, and the compatibility check for escalation.

use std::collections::BTreeMap;

use proofline_proto::v1;
use v1::outlet::Kind;

use crate::limits::OUTLETS_MAX;
use crate::model::refusal::Refusal;
use crate::storage::key;
use crate::storage::row::{OutletRow, decode};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Returns one outlet, including uncommitted writes.
pub(crate) fn find(writes: &WriteSet<'_>, id: &str) -> Result<Option<OutletRow>, StoreFault> {
    writes.read(Table::Outlets, &key::text(id))
}

/// Returns all outlets by id, including uncommitted writes.
pub(crate) fn all(writes: &WriteSet<'_>) -> Result<BTreeMap<String, OutletRow>, StoreFault> {
    let rows = writes.whole(Table::Outlets, 2 * OUTLETS_MAX)?.into_iter();
    let rows = rows.map(|(key, value)| decode::<OutletRow>(Table::Outlets, &key, &value));
    Ok(rows
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .map(|row| (row.id().to_owned(), row))
        .collect())
}

/// Returns whether `target` may be sent what `from` could not deliver.
pub(crate) fn can_take(target: &v1::Outlet, from: &v1::Outlet) -> bool {
    let can_express = match (&target.kind, &from.kind) {
        (Some(Kind::Webhook(_)), _) => true,
        (Some(Kind::SharedSignals(target)), Some(Kind::SharedSignals(from))) => {
            target.subject_form == from.subject_form
        }
        (Some(Kind::SharedSignals(_)), Some(Kind::Webhook(_)) | None) | (None, _) => false,
    };
    can_express
        && target.escalations_only
        && (target.tenant_id == "*" || target.tenant_id == from.tenant_id)
}

pub(crate) fn unknown(id: &str) -> Refusal {
    Refusal::UnknownSubject {
        what: "outlet",
        name: id.to_owned(),
    }
}

impl OutletRow {
    pub(crate) fn id(&self) -> &str {
        self.outlet.as_ref().map_or("", |outlet| &outlet.outlet_id)
    }
}
