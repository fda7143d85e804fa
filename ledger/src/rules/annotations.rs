//! Parses the annotations of a rule.

use cedar_policy::Policy;
use proofline_proto::{feature::Feature, v1};

use super::fault::RuleFault;
use crate::limits::QUORUM_MAX;

/// The annotations that a rule may have.
const ANNOTATIONS: [&str; 8] = [
    "id",
    "containment",
    "severity",
    "on_error",
    "asi",
    "mode",
    "description",
    "with_identities",
];
/// The annotation that [`Feature::Confirmations`] adds.
pub(super) const APPROVER: &str = "approver";

/// The consequence of a match, mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consequence {
    /// A finding, nothing else.
    Alert,
    /// The user must re-authenticate.
    StepUp,
    /// Another person must approve the exact action.
    RequireApproval,
    /// The event is denied.
    Deny,
    /// Denied, and the session is contained until it is released.
    SuspendSession,
    /// Denied, and the session is contained.
    RevokeSession,
    /// Denied, and the credential is contained.
    RevokeCredential,
    /// Denied, and the agent is contained.
    QuarantineAgent,
    /// Denied, and the MCP server is contained.
    BlockServer,
}

impl Consequence {
    const ALL: [(&'static str, Self); 9] = [
        ("alert", Self::Alert),
        ("step_up", Self::StepUp),
        ("require_approval", Self::RequireApproval),
        ("deny", Self::Deny),
        ("suspend_session", Self::SuspendSession),
        ("revoke_session", Self::RevokeSession),
        ("revoke_credential", Self::RevokeCredential),
        ("quarantine_agent", Self::QuarantineAgent),
        ("block_server", Self::BlockServer),
    ];

    fn parse(text: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .find(|(name, _)| *name == text)
            .map(|(_, consequence)| *consequence)
    }

    /// Returns the name that the annotation has.
    pub fn name(self) -> &'static str {
        Self::ALL
            .iter()
            .find(|(_, consequence)| *consequence == self)
            .map_or("", |(name, _)| name)
    }

    pub(crate) fn denies(self) -> bool {
        self >= Self::Deny
    }

    /// Returns the containment that follows, if one does.
    pub(crate) fn containment(self) -> Option<v1::ContainmentAction> {
        match self {
            Self::Alert | Self::StepUp | Self::RequireApproval | Self::Deny => None,
            Self::SuspendSession => Some(v1::ContainmentAction::SuspendSession),
            Self::RevokeSession => Some(v1::ContainmentAction::RevokeSession),
            Self::RevokeCredential => Some(v1::ContainmentAction::RevokeCredential),
            Self::QuarantineAgent => Some(v1::ContainmentAction::QuarantineAgent),
            Self::BlockServer => Some(v1::ContainmentAction::BlockServer),
        }
    }
}

/// Whether a rule is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Its consequence applies.
    Enforce,
    /// It only produces a finding.
    Observe,
}

/// Who may let a call run that a rule holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Approver {
    /// Only a responder who is not the person that the call is made for.
    SecondPerson,
    /// That person too, by a confirmation.
    Initiator,
    /// Only enough people of a group, apart from that person.
    Group(v1::ApproverQuorum),
}

impl Approver {
    /// Reads `@approver`: one of the two words, `GROUP`, or `COUNT of GROUP`.
    pub(super) fn from_policy(policy: &Policy, version: u32) -> Result<Self, RuleFault> {
        let holds = annotation(policy, "containment") == Some(Consequence::RequireApproval.name());
        let Some(value) = annotation(policy, APPROVER) else {
            return Ok(Self::SecondPerson);
        };
        let bad_value = |allowed: &str| RuleFault::BadValue {
            name: APPROVER,
            value: value.to_owned(),
            allowed: allowed.to_owned(),
        };

        let (count, group) = value.split_once(" of ").unwrap_or(("1", value));
        match count.parse() {
            _ if value == "second_person" => Ok(Self::SecondPerson),
            _ if value == "initiator" && holds => Ok(Self::Initiator),
            _ if !Feature::ApproverGroups.is_in(version) => Err(bad_value(
                "second_person, or initiator with require_approval. A group needs apply version 7",
            )),
            Ok(count @ 1..=QUORUM_MAX) if holds && is_group_name(group) => {
                let group = group.to_owned();
                Ok(Self::Group(v1::ApproverQuorum { group, count }))
            }
            Ok(_) | Err(_) => Err(bad_value(
                "second_person; or with require_approval: initiator, a group in lower case such as \
                 \"finance\", or 1 to 9 of its people, such as \"2 of finance\"",
            )),
        }
    }
}

/// Returns whether a group of approvers may have a name.
pub(crate) fn is_group_name(name: &str) -> bool {
    is_rule_id(name)
        && !name.bytes().any(|byte| byte.is_ascii_uppercase())
        && !["initiator", "second_person", "responder"].contains(&name)
}

/// A rule's metadata, from its annotations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// `@id`, recorded in every finding.
    pub id: String,
    /// `@containment`.
    pub consequence: Consequence,
    /// `@severity`.
    pub severity: v1::Severity,
    /// `@on_error`.
    pub(super) stated_on_error: Option<Consequence>,
    /// `@mode`.
    pub mode: Mode,
    /// `@asi`: entries of the OWASP list, comma-separated.
    pub asi: String,
    /// `@description`.
    pub description: String,
    /// `@with_identities`: containing a session also contains the credentials and agent instances
    /// that it uses.
    pub with_identities: bool,
    /// `@approver`, if that names a group.
    pub quorum: Option<v1::ApproverQuorum>,
}

impl Rule {
    /// Returns whether a match stops a call, if the rule is enforced.
    pub fn stops(&self) -> bool {
        self.consequence != Consequence::Alert
    }

    /// Returns the people whose approval it needs now.
    pub fn enforced_quorum(&self) -> Option<&v1::ApproverQuorum> {
        self.quorum.as_ref().filter(|_| self.mode == Mode::Enforce)
    }

    /// Returns the consequence of an evaluation error in a log of this apply version. By default
    /// it is that of a match, but only a critical rule contains anything.
    pub fn on_error(&self, version: u32) -> Consequence {
        match self.stated_on_error {
            Some(stated) => stated,
            None if self.severity == v1::Severity::Critical => self.consequence,
            None if Feature::ErrorsStop.is_in(version) => self.consequence.min(Consequence::Deny),
            None => Consequence::Alert,
        }
    }

    /// Reads the annotations of a policy. An invalid value is replaced by a placeholder until the
    /// end, so that all faults are reported at once.
    pub(super) fn read(policy: &Policy, version: u32) -> Result<Self, Vec<RuleFault>> {
        let mut faults = Vec::new();
        for (name, _) in policy.annotations() {
            let is_known = ANNOTATIONS.contains(&name)
                || (name == APPROVER && Feature::Confirmations.is_in(version));
            if !is_known {
                faults.push(RuleFault::UnknownAnnotation(name.to_owned()));
            }
        }
        faults.sort_by_key(ToString::to_string);

        let id = annotation(policy, "id").unwrap_or_default().to_owned();
        if !is_rule_id(&id) {
            faults.push(RuleFault::BadId(id.clone()));
        }

        let mut read = |name: &'static str| {
            let text = annotation(policy, name)?;
            let parsed = Consequence::parse(text);
            if parsed.is_none() {
                faults.push(RuleFault::BadValue {
                    name,
                    value: text.to_owned(),
                    allowed: Self::consequences(),
                });
            }
            Some(parsed.unwrap_or(Consequence::Alert))
        };
        let consequence = read("containment");
        let on_error = read("on_error");
        if consequence.is_none() {
            faults.push(RuleFault::MissingAnnotation("containment"));
        }

        let severity = severity(policy, &mut faults);
        let mode = match annotation(policy, "mode") {
            None | Some("enforce") => Mode::Enforce,
            Some("observe") => Mode::Observe,
            Some(other) => {
                faults.push(RuleFault::BadValue {
                    name: "mode",
                    value: other.to_owned(),
                    allowed: "enforce, observe".to_owned(),
                });
                Mode::Enforce
            }
        };
        let with_identities = match annotation(policy, "with_identities") {
            None | Some("false") => false,
            Some("true") => true,
            Some(other) => {
                faults.push(RuleFault::BadValue {
                    name: "with_identities",
                    value: other.to_owned(),
                    allowed: "true, false".to_owned(),
                });
                false
            }
        };

        let quorum = match Approver::from_policy(policy, version) {
            Ok(Approver::Group(quorum)) => Some(quorum),
            Ok(Approver::Initiator | Approver::SecondPerson) => None,
            Err(fault) => {
                faults.extend(Feature::Confirmations.is_in(version).then_some(fault));
                None
            }
        };

        if !faults.is_empty() {
            return Err(faults);
        }

        let text = |name| annotation(policy, name).unwrap_or_default().to_owned();
        Ok(Self {
            id,
            consequence: consequence.unwrap_or(Consequence::Alert),
            severity,
            stated_on_error: on_error,
            mode,
            asi: text("asi"),
            description: text("description"),
            with_identities,
            quorum,
        })
    }

    fn consequences() -> String {
        Consequence::ALL.map(|(name, _)| name).join(", ")
    }
}

/// Returns the value of an annotation. `Policy::annotation` would run Cedar's parser on the name.
pub(super) fn annotation<'a>(policy: &'a Policy, name: &str) -> Option<&'a str> {
    let mut annotations = policy.annotations();
    annotations.find_map(|(key, value)| (key == name).then_some(value))
}

fn severity(policy: &Policy, faults: &mut Vec<RuleFault>) -> v1::Severity {
    match annotation(policy, "severity") {
        Some("info") => v1::Severity::Info,
        Some("low") => v1::Severity::Low,
        Some("medium") => v1::Severity::Medium,
        Some("high") => v1::Severity::High,
        Some("critical") => v1::Severity::Critical,
        Some(other) => {
            let allowed = "info, low, medium, high, critical".to_owned();
            faults.push(RuleFault::BadValue {
                name: "severity",
                value: other.to_owned(),
                allowed,
            });
            v1::Severity::Unspecified
        }
        None => {
            faults.push(RuleFault::MissingAnnotation("severity"));
            v1::Severity::Unspecified
        }
    }
}

/// Ids sort as they read, and cannot be confused with built-in findings, whose ids have a slash.
pub(super) fn is_rule_id(id: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    !id.is_empty() && id.len() <= 64 && id.bytes().all(is_allowed)
}
