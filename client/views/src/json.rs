//! The building blocks of JSON documents.

use std::borrow::Cow;

use proofline_proto::v1;
use proofline_verifier::{EntryIndex, TreeSize};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer, ser::Error as _};

/// A JSON object that a command prints, under a versioned name in its member `schema`. The list in
/// `schema.rs` implements this.
pub trait Document: Serialize + JsonSchema {
    const SCHEMA: &'static str;

    /// Returns the whole document, with `schema` as its first member.
    fn to_json(&self) -> serde_json::Result<serde_json::Value> {
        serde_json::to_value(self.with_schema())
    }

    /// The same, for a writer.
    fn with_schema(&self) -> impl Serialize {
        #[derive(Serialize)]
        struct Envelope<'a, D: ?Sized> {
            schema: &'static str,
            #[serde(flatten)]
            document: &'a D,
        }
        Envelope {
            schema: Self::SCHEMA,
            document: self,
        }
    }
}

/// A 64-bit number, which JSON carries as a string because many parsers round above 2^53.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub struct Decimal(pub u64);

impl From<u64> for Decimal {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<usize> for Decimal {
    fn from(number: usize) -> Self {
        Self(number as u64)
    }
}

impl From<EntryIndex> for Decimal {
    fn from(index: EntryIndex) -> Self {
        Self(index.0)
    }
}

impl From<TreeSize> for Decimal {
    fn from(size: TreeSize) -> Self {
        Self(size.0)
    }
}

impl Serialize for Decimal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl JsonSchema for Decimal {
    fn schema_name() -> Cow<'static, str> {
        "Decimal".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "description": "An unsigned 64-bit number.", "type": "string", "pattern": "^[0-9]+$" })
    }
}

/// A protobuf message in its JSON form, in which fields with default values are absent.
#[derive(Clone, Debug, Default, PartialEq, derive_more::Deref, derive_more::DerefMut)]
pub struct Proto<M>(pub M);

/// A message of the package `proofline.v1` that documents embed.
pub trait NamedMessage: prost::Message {
    const NAME: &'static str;
}

macro_rules! named_messages {
    ($($name:ident),* $(,)?) => {
        $(impl NamedMessage for v1::$name {
            const NAME: &'static str = stringify!($name);
        })*
    };
}

named_messages!(
    ActionIntent,
    AgentSummary,
    Approval,
    ClusterStatusResponse,
    CollectorSummary,
    Command,
    Commitment,
    ContainmentSummary,
    DeclarePurpose,
    EntryCore,
    EventReceipt,
    Genesis,
    GetCollectorHeadResponse,
    GetErasureResponse,
    HoldSummary,
    IncidentSummary,
    ListedKey,
    MisdatedStretch,
    NodeClock,
    OperatorDecision,
    OperatorKey,
    OperatorSummary,
    OutletStatus,
    PendingDelivery,
    TenantExceptions,
    RecordedDelivery,
    RegisterCollector,
    RegisterTokenKey,
    RegisterPasskey,
    RetentionReport,
    RoleGrant,
    LiveToken,
    ServerSummary,
    SessionSummary,
    ToolSummary,
    UnresolvedIntent,
    WatchContainmentResponse,
);

impl<M> Proto<M> {
    pub fn all(messages: Vec<M>) -> Vec<Self> {
        messages.into_iter().map(Self).collect()
    }
}

impl<M: NamedMessage> Serialize for Proto<M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        proofline_forms::to_json(M::NAME, &self.0)
            .map_err(S::Error::custom)?
            .serialize(serializer)
    }
}

impl<M: NamedMessage> JsonSchema for Proto<M> {
    fn schema_name() -> Cow<'static, str> {
        format!("v1.{}", M::NAME).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        // A message that the descriptors lack cannot be serialized either, so no JSON is valid.
        let Ok(message) = proofline_forms::json_schema(M::NAME) else {
            return false.into();
        };
        generator.definitions_mut().extend(message.definitions);
        message.root.into()
    }
}

/// Lets a view be read like the message that it wraps.
macro_rules! deref_to_message {
    ($view:ty, $field:tt, $message:ty) => {
        impl std::ops::Deref for $view {
            type Target = $message;

            fn deref(&self) -> &$message {
                &self.$field
            }
        }
    };
}
pub(crate) use deref_to_message;

/// Turns protobuf's 0 for "none" into `None`.
pub(crate) fn nonzero(value: u64) -> Option<u64> {
    (value != 0).then_some(value)
}
