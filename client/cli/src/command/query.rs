//! Builds queries from arguments.

use anyhow::Result;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{Control, EntryKey};
use proofline_views::{Connection, lineage::Window};

use crate::{
    arguments::{DirectionName, KeyArguments, ScopeArguments},
    exit::UsageError,
};

/// Returns the walk that starts from the given keys. `data` is the default of `--data`.
pub(super) async fn from_keys(
    keys: &KeyArguments,
    reach: &ScopeArguments,
    data: v1::DataLinks,
    connection: &Connection,
) -> Result<v1::WalkQuery> {
    if reach
        .instance
        .iter()
        .any(|id| !id.trim_matches('/').contains('/'))
    {
        return Err(UsageError("--instance takes an agent, a slash and the instance").into());
    }
    let instances = starts(&KeyArguments {
        agent: reach.instance.clone(),
        tenant: keys.tenant.clone(),
        ..KeyArguments::default()
    })?;

    let mut starts = starts(keys)?;
    for key in &mut starts {
        let name = keys
            .names
            .resolve(&key.tenant_id, key.dimension(), &key.value, connection);
        key.value = name.await?.into_key()?;
    }
    if starts.is_empty() && instances.is_empty() {
        return Err(UsageError(
            "nothing to start from: give --session, --agent, --resource or another key. `proofline log \
             calls` needs none",
        )
        .into());
    }
    Ok(v1::WalkQuery {
        question: Some(question(starts, reach)),
        data: reach.data.map_or(data, |name| name.links()).into(),
        instances,
        ..Default::default()
    })
}

/// Returns the query for every entry of a window.
pub(super) fn from_window(reach: &ScopeArguments) -> v1::LineageQuestion {
    v1::LineageQuestion {
        direction: 0,
        depth: 0,
        kinds: Vec::new(),
        ..question(Vec::new(), reach)
    }
}

pub(crate) fn starts(keys: &KeyArguments) -> Result<Vec<v1::Key>> {
    let named = [
        (Dimension::Session, &keys.session),
        (Dimension::Agent, &keys.agent),
        (Dimension::Principal, &keys.principal),
        (Dimension::Resource, &keys.resource),
        (Dimension::Tool, &keys.tool),
        (Dimension::Server, &keys.server),
        (Dimension::System, &keys.system),
        (Dimension::Credential, &keys.credential),
        (Dimension::Collector, &keys.collector),
        (Dimension::Rule, &keys.rule),
    ];
    let mut starts = Vec::new();
    for (dimension, values) in named {
        for value in values {
            let tenant_id = match (&keys.tenant, dimension) {
                (_, Dimension::Collector) => String::new(),
                (Some(tenant), _) => tenant.clone(),
                (None, _) => {
                    return Err(UsageError("give --tenant, or set PROOFLINE_TENANT").into());
                }
            };
            starts.push(
                EntryKey {
                    dimension,
                    tenant_id,
                    value: value.clone(),
                }
                .to_message(),
            );
        }
    }
    Ok(starts)
}

fn question(starts: Vec<v1::Key>, reach: &ScopeArguments) -> v1::LineageQuestion {
    let window = Window {
        from: reach.from,
        to: reach.to,
        ..Window::default()
    };
    let kinds = reach
        .kind
        .iter()
        .map(|kind| kind.dimension().into())
        .collect();
    v1::LineageQuestion {
        kinds,
        ..window.query(
            starts,
            reach
                .direction
                .map_or(v1::LineageDirection::Both, DirectionName::direction),
            reach.depth,
        )
    }
}

/// Describes a query.
pub(super) fn in_words(query: &v1::LineageQuestion, control: Option<&Control>) -> String {
    let control = control.map_or_else(String::new, |control| {
        format!("for control {} ({}): ", control.id, control.source)
    });
    let starts: Vec<_> = query
        .starts
        .iter()
        .filter_map(EntryKey::parse)
        .map(|key| key.to_string())
        .collect();
    let what = if starts.is_empty() {
        "every entry".to_owned()
    } else {
        starts.join(", ")
    };

    let way = match query.direction() {
        v1::LineageDirection::Unspecified => String::new(),
        way if query.depth == proofline_verifier::DEPTH_MAX => {
            format!(", {} to any depth", way.label().to_ascii_lowercase())
        }
        way => format!(
            ", {} {} steps",
            way.label().to_ascii_lowercase(),
            query.depth
        ),
    };
    let end = |name: &str, index: u64, unix_ns: u64| match (index, unix_ns) {
        (0, 0) => String::new(),
        (index, 0) => format!(", {name} entry {index}"),
        (_, unix_ns) => format!(", {name} {}", proofline_verifier::format_rfc3339(unix_ns)),
    };

    format!(
        "{control}{what}{way}{}{}",
        end("from", query.from_index, query.from_unix_ns),
        end("before", query.to_index, query.to_unix_ns)
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn reports_use_pack_rule_descriptions() {
        let packs = [
            include_str!("../../../rules/proofline.cedar"),
            include_str!("../../../rules/coding-agents.cedar"),
        ];
        for rule in packs
            .into_iter()
            .chain([include_str!("../../../rules/airline.cedar")])
            .flat_map(|pack| pack.split("@id(\"").skip(1))
        {
            let (id, rest) = rule.split_once('"').unwrap();
            let (_, words) = rest.split_once("@description(\"").unwrap();
            assert_eq!(
                proofline_verifier::rule_description(id),
                words.split('"').next(),
                "{id}"
            );
        }
    }
}
