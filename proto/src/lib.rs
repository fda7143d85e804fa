//! The Proofline API: message types, error reasons, and, with the `grpc` feature, the client and
//! server stubs.
//!
//! This crate holds no decision logic. `docs/reference/formats.md` specifies what the messages mean
//! and which bytes are hashed and signed. The types are generated from this crate's `.proto` files.

mod approver;
pub mod built_in;
pub mod canonical;
pub mod content;
pub mod cut;
mod event;
pub mod feature;
pub mod fields;
mod filter_mark;
pub mod later;
pub mod logs;
pub mod nested;
mod operator_decision;
pub mod outline;
pub mod packed;
mod passkey;
mod reason;
pub mod relayed;
pub mod risk;
pub mod test_limits;
mod token;
pub mod units;
pub mod wire;

/// Generated code, exempt from lints.
#[allow(clippy::all, clippy::pedantic, clippy::restriction, unreachable_pub)]
#[rustfmt::skip]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/commands.rs"));
    include!(concat!(env!("OUT_DIR"), "/canonical.rs"));
    include!(concat!(env!("OUT_DIR"), "/labels.rs"));

    pub mod proofline {
        pub mod v1 {
            include!(concat!(env!("OUT_DIR"), "/proofline.v1.rs"));
        }
        pub mod peer {
            pub mod v1 {
                include!(concat!(env!("OUT_DIR"), "/proofline.peer.v1.rs"));
            }
        }
    }
}

/// Messages between the nodes of one cluster.
pub use generated::proofline::peer::v1 as peer;
/// Events, entries, proofs and the public services.
pub use generated::proofline::v1;
pub use reason::Reason;

/// The public API as a serialised `FileDescriptorSet`, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

impl v1::ValueOrigin {
    /// Returns whether a value of this origin may choose a target. An unknown origin may not.
    pub const fn is_trusted(self) -> bool {
        match self {
            Self::Prompt | Self::TrustedResult | Self::ResultField | Self::UsedBefore => true,
            Self::Unspecified | Self::UntrustedText | Self::Nowhere => false,
        }
    }
}

/// The resource of an access which says that its outcome's records could not be counted.
/// Returns whether a subject has the form that the privacy filter gives an address.
pub fn is_pseudonym(subject: &str) -> bool {
    subject
        .strip_prefix("p-")
        .is_some_and(|rest| rest.len() == 24 && rest.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The tag of a resource that stands for a value which a tool map cannot read.
pub const UNREADABLE_TAG: &str = "unreadable";

pub const UNKNOWN_RECORDS: &str = "unreadable:records";

impl v1::ActionOutcome {
    /// Returns whether the call succeeded, and its tool map could not count the records.
    pub fn has_unknown_records(&self) -> bool {
        let mut resources = self.accesses.iter().filter_map(|it| it.resource.as_ref());
        self.status() == v1::OutcomeStatus::Succeeded
            && resources.any(|resource| resource.uri == UNKNOWN_RECORDS)
    }
}

impl v1::Rejection {
    /// Returns whether the log lacks the rejected event. It has the first event with a duplicate's
    /// id, and a call that was described from a stale memory or by stale maps is proposed again.
    pub fn is_gap(&self) -> bool {
        !matches!(
            self.reason(),
            v1::RejectionReason::Duplicate
                | v1::RejectionReason::StaleMemory
                | v1::RejectionReason::StaleToolMaps
        )
    }
}

impl v1::Principal {
    /// Returns the name by which queries and containments know a person: the issuer, a space and
    /// the subject, or the subject alone.
    pub fn key(&self) -> String {
        if self.issuer.is_empty() {
            self.subject.clone()
        } else {
            format!("{} {}", self.issuer, self.subject)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::v1;

    #[test]
    fn label_strips_the_enum_prefix() {
        assert_eq!(v1::Verdict::RequireApproval.label(), "REQUIRE_APPROVAL");
        assert_eq!(
            v1::ContainmentAction::RevokeSession.label(),
            "REVOKE_SESSION"
        );
        assert_eq!(v1::OperatorRole::Unspecified.label(), "UNSPECIFIED");
    }
}
