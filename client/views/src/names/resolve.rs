//! Completes a name as tables show it: a subject without its issuer, or a tool without its server.
//!
//! Always true: a name that the log has is never replaced, a match only adds a prefix, and several
//! matches are an error.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use proofline_proto::v1::{self, Dimension};

use super::{candidates, issuers::initiators};
use crate::{connection::Connection, error::could_not_check};

/// Whether a name may be completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchMode {
    Completing,
    Exact,
}

/// What a typed name stands for. An unknown name stands for itself.
#[derive(Clone, Debug)]
pub struct ResolvedName {
    pub dimension: Dimension,
    /// One name, unless a directory of people gives several.
    pub values: Vec<String>,
    /// It is the beginning of resources.
    pub is_prefix: bool,
    /// Names the match, or the near names that are left out. Not escaped.
    pub note: Option<String>,
}

impl MatchMode {
    /// Converts a flag such as `--exact`.
    pub fn exact_if(flag: bool) -> Self {
        if flag { Self::Exact } else { Self::Completing }
    }
}

impl ResolvedName {
    /// Chooses among the known names that a typed one may stand for.
    pub fn choose(
        dimension: Dimension,
        typed: &str,
        mut known: BTreeSet<String>,
        matching: MatchMode,
    ) -> Result<Self> {
        let is_exact = known.remove(typed) || matching == MatchMode::Exact;
        let listed: Vec<_> = known.iter().map(|name| format!("\"{name}\"")).collect();
        let listed = listed.join(", ");

        let (values, note) = match known.len() {
            0 => (vec![typed.to_owned()], None),
            _ if is_exact => (
                vec![typed.to_owned()],
                Some(format!("this covers exactly \"{typed}\", and not {listed}")),
            ),
            1 => (
                Vec::from_iter(known),
                Some(format!("\"{typed}\" is taken as {listed}")),
            ),
            _ => bail!("\"{typed}\" is ambiguous: give one of {listed}"),
        };
        Ok(Self {
            dimension,
            values,
            is_prefix: false,
            note,
        })
    }

    /// Returns the name where only one key will do.
    pub fn into_key(self) -> Result<String> {
        match self.values.as_slice() {
            [prefix] if self.is_prefix => bail!(
                "no resource is called \"{prefix}*\". Only the table of calls takes a prefix: see `proofline log calls`"
            ),
            [only] => Ok(only.clone()),
            all => bail!("the name is ambiguous: give one of {}", all.join(", ")),
        }
    }
}

/// Resolves a name by what one node reports. If it cannot say, the name stays as it is, with a note.
pub async fn resolve(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    matching: MatchMode,
    connection: &Connection,
) -> Result<ResolvedName> {
    // A pasted name often has a blank at its end.
    let is_padded = typed.trim() != typed && matching == MatchMode::Completing;
    let typed = if is_padded && !super::is_recorded(tenant, dimension, typed, connection).await {
        typed.trim()
    } else {
        typed
    };

    let as_typed = ResolvedName::choose(dimension, typed, BTreeSet::new(), matching)?;
    let prefix = typed
        .strip_suffix('*')
        .filter(|_| dimension == Dimension::Resource && matching == MatchMode::Completing);
    let may_be_partial = match dimension {
        Dimension::Principal => split_person(typed).0.is_empty(),
        Dimension::Tool => true,
        _ => prefix.is_some(),
    };
    if !may_be_partial {
        return Ok(as_typed);
    }

    let known = known_names(tenant, dimension, typed, &connection.with_short_timeout()).await;

    // A containment that was signed in advance must not hide the person whom it missed.
    if let Ok(KnownNames { all, initiators }) = &known
        && matching == MatchMode::Completing
        && all.contains(typed)
        && !initiators.contains(typed)
        && let Some(other) = initiators.first()
    {
        bail!(
            "\"{typed}\" is in the log, but began no session: give the issuer, as in \"{other}\", or --exact"
        );
    }

    match (known.map(|it| it.all), prefix) {
        (Ok(known), Some(_)) if known.contains(typed) => Ok(ResolvedName {
            note: Some(format!(
                "a resource is called \"{typed}\", so that is no prefix"
            )),
            ..as_typed
        }),
        (Ok(_), Some(prefix)) => Ok(ResolvedName {
            values: vec![prefix.to_owned()],
            is_prefix: true,
            ..as_typed
        }),
        (Ok(known), None) => ResolvedName::choose(dimension, typed, known, matching),
        (Err(error), _) => Ok(ResolvedName {
            note: Some(could_not_check(
                "what else the name may stand for, so it is taken as typed",
                &error,
            )),
            ..as_typed
        }),
    }
}

/// Splits a person into issuer and subject. A subject may have spaces, so an issuer must be a URI.
pub fn split_person(typed: &str) -> (&str, &str) {
    let parts = typed
        .split_once(' ')
        .filter(|(issuer, _)| issuer.contains("://") || issuer.starts_with("urn:"));
    parts.unwrap_or(("", typed))
}

struct KnownNames {
    all: BTreeSet<String>,
    /// The people among them who began a session.
    initiators: BTreeSet<String>,
}

/// Returns the typed name and its completions, as far as entries have them.
async fn known_names(
    tenant: &str,
    dimension: Dimension,
    typed: &str,
    connection: &Connection,
) -> Result<KnownNames> {
    let mut spellings = candidates(tenant, dimension, typed, connection)?.unwrap_or_default();
    spellings.push(typed.to_owned());
    connection.catch_up().await;

    let mut known = BTreeSet::new();
    let mut prefixes = vec![String::new()];
    match dimension {
        Dimension::Tool => prefixes.extend(
            connection
                .servers(tenant)
                .await?
                .iter()
                .map(|it| format!("{}/", it.server_id)),
        ),
        Dimension::Principal => {
            let people = initiators(tenant, &spellings, connection)
                .await?
                .into_iter();
            known.extend(people.map(|it| {
                v1::Principal {
                    subject: typed.to_owned(),
                    ..it
                }
                .key()
            }));
        }
        _ => (),
    }

    let key = |value| v1::Key {
        dimension: dimension.into(),
        tenant_id: tenant.to_owned(),
        value,
    };
    let keys: Vec<_> = prefixes
        .iter()
        .flat_map(|prefix| spellings.iter().map(move |it| format!("{prefix}{it}")))
        .map(key)
        .collect();
    let counts = connection.count_keys(&keys, 0).await?;

    let initiators = known.clone();
    for (prefix, counts) in prefixes.iter().zip(counts.chunks(spellings.len())) {
        if counts.iter().any(|count| count.entries > 0) {
            known.insert(format!("{prefix}{typed}"));
        }
    }
    Ok(KnownNames {
        all: known,
        initiators,
    })
}
