//! The list of all JSON documents, by versioned name.

use std::collections::BTreeMap;

use schemars::{Schema, generate::SchemaSettings};
use serde_json::{Value, json};

use crate::{
    action, agent, approval, checkpoint, cluster, collector, containment, entry, incident,
    json::Document,
    lineage, outlet, registry,
    report::{self, admin, agents, evidence, ingest},
    retention, review, rules, search, session,
};

macro_rules! documents {
    ($($name:literal => $document:ty,)*) => {
        $(impl Document for $document {
            const SCHEMA: &'static str = $name;
        })*

        /// Returns the JSON Schema (draft 2020-12) of every document that `proofline --output json`
        /// prints, by its versioned name.
        pub fn schemas() -> BTreeMap<&'static str, Schema> {
            BTreeMap::from([$(($name, schema_of::<$document>())),*])
        }
    };
}

documents! {
    "proofline.access/v1" => crate::access::AccessList,
    "proofline.access-removal/v1" => crate::access::Removal,
    "proofline.access-review/v1" => review::AccessReport,
    "proofline.admitted/v1" => admin::AdmissionReport,
    "proofline.agents/v1" => agent::AgentList,
    "proofline.append/v1" => ingest::AppendResult,
    "proofline.approval/v1" => approval::Approval,
    "proofline.approvals/v1" => approval::ApprovalList,
    "proofline.archive/v1" => evidence::ArchiveResult,
    "proofline.archive-check/v1" => evidence::ArchiveVerification,
    "proofline.attribution-coverage/v1" => review::CoverageReport,
    "proofline.audit/v1" => evidence::AuditPack,
    "proofline.authority/v1" => review::AuthorityReport,
    "proofline.backup/v1" => evidence::BackupResult,
    "proofline.backup-archive/v1" => evidence::BackupExport,
    "proofline.backup-check/v1" => evidence::BackupVerification,
    "proofline.blast-radius/v1" => lineage::BlastRadius,
    "proofline.ca/v1" => admin::CaReport,
    "proofline.calls/v1" => crate::calls::CallTable,
    "proofline.checkpoint/v1" => checkpoint::NewestCheckpoint,
    "proofline.clock-acceptance/v1" => admin::ClockAcceptance,
    "proofline.collector-completeness/v1" => review::CollectorReport,
    "proofline.collector-head/v1" => collector::LaneHead,
    "proofline.collectors/v1" => collector::CollectorList,
    "proofline.command/v1" => admin::CommandResult,
    "proofline.commitment/v1" => ingest::PayloadCommitment,
    "proofline.completions/v1" => report::CompletionScript,
    "proofline.connect/v1" => agents::ConnectReport,
    "proofline.containment/v1" => admin::NewContainment,
    "proofline.containment-change/v1" => containment::ContainmentChange,
    "proofline.containment-effect/v1" => containment::EffectReport,
    "proofline.containments/v1" => containment::ContainmentList,
    "proofline.content-reads/v1" => review::ContentReads,
    "proofline.controls/v1" => evidence::ControlList,
    "proofline.decision/v1" => evidence::DecisionCheck,
    "proofline.deliveries/v1" => outlet::DeliveryList,
    "proofline.doctor/v1" => agents::DoctorReport,
    "proofline.entry/v1" => entry::DecodedEntry,
    "proofline.erasure/v1" => retention::Erasure,
    "proofline.error/v1" => report::ErrorReport,
    "proofline.evidence/v1" => evidence::EvidenceExport,
    "proofline.explanation/v1" => review::ActionExplanation,
    "proofline.genesis/v1" => admin::GenesisReport,
    "proofline.holds/v1" => retention::HoldList,
    "proofline.import/v1" => ingest::ImportResult,
    "proofline.incident-scope/v1" => incident::IncidentScope,
    "proofline.incidents/v1" => incident::IncidentList,
    "proofline.join/v1" => admin::JoinRequestReport,
    "proofline.joined/v1" => admin::JoinReport,
    "proofline.key/v1" => admin::KeyReport,
    "proofline.lineage/v1" => lineage::LineageLine,
    "proofline.logs/v1" => cluster::logs::LogList,
    "proofline.membership/v1" => admin::MembershipReport,
    "proofline.operators/v1" => registry::OperatorList,
    "proofline.outcome/v1" => ingest::OutcomeReport,
    "proofline.outlet-key/v1" => admin::OutletKeyReport,
    "proofline.outlets/v1" => outlet::OutletList,
    "proofline.payload-read/v1" => ingest::PayloadDownload,
    "proofline.payloads-put/v1" => ingest::PayloadUploads,
    "proofline.person-data/v1" => retention::PersonData,
    "proofline.policy/v1" => admin::PolicyReport,
    "proofline.propose/v1" => ingest::ProposalReport,
    "proofline.prove/v1" => evidence::ProofExport,
    "proofline.purpose-proposal/v1" => review::PurposeProposal,
    "proofline.purposes/v1" => registry::PurposeList,
    "proofline.replay/v1" => evidence::ReplayReport,
    "proofline.retention/v1" => retention::Retention,
    "proofline.roles/v1" => registry::RoleList,
    "proofline.rule/v1" => rules::RuleDetail,
    "proofline.rule-check/v1" => report::rules::RuleCheck,
    "proofline.rule-explanation/v1" => report::rules::CallExplanation,
    "proofline.rule-limits/v1" => rules::learning::LearnedLimits,
    "proofline.rule-observations/v1" => rules::observed::Observations,
    "proofline.rule-schema/v1" => report::rules::RuleSchema,
    "proofline.rule-simulation/v1" => rules::simulation::SimulationResult,
    "proofline.rule-test/v1" => report::rules::RuleTest,
    "proofline.rules/v1" => rules::ActivatedRules,
    "proofline.search/v1" => search::SearchResult,
    "proofline.servers/v1" => registry::ServerList,
    "proofline.session/v1" => session::SessionDetail,
    "proofline.sessions/v1" => session::SessionList,
    "proofline.signed-command/v1" => admin::SignedCommandDocument,
    "proofline.status/v1" => cluster::ClusterStatus,
    "proofline.successor/v1" => admin::SuccessorReport,
    "proofline.tail-files/v1" => evidence::FileExport,
    "proofline.tenant-keys/v1" => admin::TenantKeyReport,
    "proofline.token-key/v1" => admin::TokenKeyReport,
    "proofline.token-keys/v1" => crate::token_key::TokenKeyList,
    "proofline.tool-map-draft/v1" => report::rules::ToolMapDraft,
    "proofline.tools/v1" => registry::ToolList,
    "proofline.unasked/v1" => review::UnexplainedAccesses,
    "proofline.unmapped-tools/v1" => rules::trial::UnmappedTools,
    "proofline.unresolved/v1" => action::UnresolvedIntents,
    "proofline.verify/v1" => evidence::Verification,
}

/// Derives a document's schema, and adds the member `schema` that [`Document::to_json`] adds.
fn schema_of<D: Document>() -> Schema {
    let mut schema = SchemaSettings::draft2020_12()
        .for_serialize()
        .into_generator()
        .into_root_schema_for::<D>();

    let root = schema.ensure_object();
    root.insert("title".to_owned(), D::SCHEMA.into());
    root.insert("type".to_owned(), "object".into());
    if let Value::Object(properties) = root.entry("properties").or_insert_with(|| json!({})) {
        properties.insert("schema".to_owned(), json!({ "const": D::SCHEMA }));
    }
    if let Value::Array(required) = root.entry("required").or_insert_with(|| json!([])) {
        required.push("schema".into());
    }
    schema
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Writes a schema as a type, without its descriptions: `{name: string, optional?: [Decimal]}`.
    fn shape(schema: &Value) -> String {
        let list = |name: &str| schema[name].as_array().into_iter().flatten();
        let either = |mut shapes: Vec<String>| {
            shapes.dedup();
            shapes.join(" | ")
        };
        let mut parts = Vec::new();
        parts.extend(
            schema["$ref"]
                .as_str()
                .map(|path| path.trim_start_matches("#/$defs/").to_owned()),
        );
        if let Some(properties) = schema["properties"].as_object() {
            let mark = |name: &str| {
                if list("required").any(|it| it == name) {
                    ""
                } else {
                    "?"
                }
            };
            let members: Vec<_> = properties
                .iter()
                .map(|(name, it)| format!("{name}{}: {}", mark(name), shape(it)))
                .collect();
            parts.push(format!("{{{}}}", members.join(", ")));
        }
        parts.extend(
            schema
                .get("items")
                .map(|items| format!("[{}]", shape(items))),
        );
        parts.extend(
            schema
                .get("additionalProperties")
                .filter(|it| it.is_object())
                .map(|values| format!("{{*: {}}}", shape(values))),
        );
        parts.extend(schema.get("const").map(Value::to_string));
        parts.push(either(list("enum").map(Value::to_string).collect()));
        parts.push(either(
            list("anyOf").chain(list("oneOf")).map(shape).collect(),
        ));
        parts.extend(list("allOf").map(shape));
        parts.retain(|part| !part.is_empty());
        match &schema["type"] {
            _ if !parts.is_empty() => parts.join(" & "),
            Value::String(name) => name.clone(),
            Value::Array(names) => either(
                names
                    .iter()
                    .map(|name| name.as_str().unwrap().to_owned())
                    .collect(),
            ),
            _ => "any".to_owned(),
        }
    }

    /// Scripts rely on these shapes. Accept a change of the snapshot only if it adds a member or a
    /// document. Protobuf messages appear by name, since the tests of the released contract cover
    /// their fields.
    #[test]
    fn document_schemas_are_unchanged() {
        let (mut documents, mut definitions) = (Vec::new(), BTreeSet::new());
        for schema in schemas().into_values().map(Schema::to_value) {
            documents.push(shape(&schema));
            let own = schema["$defs"]
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(name, _)| !name.starts_with("v1."));
            definitions
                .extend(own.map(|(name, definition)| format!("{name} = {}", shape(definition))));
        }
        insta::assert_snapshot!(format!(
            "{}\n\n{}",
            documents.join("\n"),
            Vec::from_iter(definitions).join("\n")
        ));
    }
}
