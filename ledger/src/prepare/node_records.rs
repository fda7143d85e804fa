//! Checks what the nodes themselves propose: deliveries, state commitments and records of reads.

use proofline_proto::{logs, v1};
use prost::Message;

use super::{PreparedAccess, PreparedCommitment, PreparedDelivery, limit};
use crate::index::query::{check_question, tenant_query_problem};
use crate::limits::{ACCESS_QUESTION_BYTES_MAX, ACCESS_TEXT_BYTES_MAX, DELIVERY_ERROR_BYTES_MAX};
use crate::model::refusal::Refusal;
use crate::signed::{self, SignatureCheck};

impl PreparedDelivery {
    /// Parses a node's delivery result and checks its signature.
    ///
    /// # Errors
    /// [`Refusal`] when it is malformed or not authentic.
    pub fn new(delivery: v1::OutletDelivery, origin: &str) -> Result<Self, Refusal> {
        let is_code = |code: &str| {
            code.is_empty()
                || (code.len() <= DELIVERY_ERROR_BYTES_MAX
                    && crate::model::event::is_identifier(code))
        };
        let is_id = delivery.jti.len() == 32
            && delivery
                .jti
                .bytes()
                .all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
        if !crate::model::event::is_outlet_name(&delivery.outlet_id)
            || !is_id
            || !is_code(&delivery.error)
        {
            return Err(Refusal::Malformed(
                "the delivery names no outlet or no message, or its error is no code",
            ));
        }

        if delivery.result() == v1::DeliveryResult::Unspecified {
            return Err(Refusal::Malformed("the delivery has no result"));
        }

        match signed::check(
            &delivery.public_key,
            &signed::outlet_delivery(origin, &delivery),
            &delivery.signature,
        ) {
            SignatureCheck::Authentic => Ok(Self {
                log: logs::number(origin),
                delivery,
            }),
            SignatureCheck::Forged => Err(Refusal::Forged {
                origin: origin.to_owned(),
            }),
        }
    }
}

impl PreparedCommitment {
    /// Validates the form of a leader's state commitment.
    ///
    /// # Errors
    /// [`Refusal`] when it is malformed.
    pub fn new(commitment: v1::StateCommitment) -> Result<Self, Refusal> {
        if commitment.map_root.len() != 32 || commitment.state_digest.len() != 32 {
            return Err(Refusal::Malformed(
                "the state commitment has a hash that is not 32 bytes",
            ));
        }
        Ok(Self { commitment })
    }
}

impl PreparedAccess {
    /// Parses a node's access record and checks its signature.
    ///
    /// # Errors
    /// [`Refusal`] when it is malformed or not authentic.
    pub fn new(access: v1::AccessRecorded, origin: &str) -> Result<Self, Refusal> {
        limit(
            "bytes of the reader's name",
            access.reader.len(),
            ACCESS_TEXT_BYTES_MAX,
        )?;
        limit(
            "bytes of the purpose",
            access.purpose.len(),
            ACCESS_TEXT_BYTES_MAX,
        )?;
        limit(
            "bytes of the question",
            access.question.len(),
            ACCESS_QUESTION_BYTES_MAX,
        )?;

        if !crate::model::event::is_identifier(&access.reader)
            || access.purpose.chars().any(char::is_control)
        {
            return Err(Refusal::Malformed(
                "the access names no reader, or its purpose has control characters",
            ));
        }

        let is_question = match access.kind() {
            v1::AccessKind::Lineage | v1::AccessKind::EvidenceExport => {
                is_canonical_question(&access.question)
            }
            v1::AccessKind::PayloadRead => access.question.len() == 32,
            v1::AccessKind::LogRead => access.question.is_empty(),
            v1::AccessKind::Membership => {
                is_canonical::<v1::ChangeMembershipRequest>(&access.question)
            }
            v1::AccessKind::PayloadBatchRead => {
                !access.question.is_empty()
                    && is_canonical::<v1::PayloadSelection>(&access.question)
            }
            v1::AccessKind::PayloadSearch => {
                !access.question.is_empty() && is_canonical::<v1::SearchScope>(&access.question)
            }
            v1::AccessKind::TenantRecord => v1::TenantQuery::decode(access.question.as_slice())
                .is_ok_and(|query| {
                    query.encode_to_vec() == access.question
                        && tenant_query_problem(&query).is_none()
                }),
            v1::AccessKind::Attestation => v1::Attestation::decode(access.question.as_slice())
                .is_ok_and(|attestation| {
                    attestation.encode_to_vec() == access.question
                        && proofline_proto::logs::note_size(&attestation.checkpoint).is_some()
                }),
            v1::AccessKind::Unspecified => false,
        };
        if !is_question {
            return Err(Refusal::Malformed(
                "the access has no kind, or its question is not what that kind asks",
            ));
        }

        match signed::check(
            &access.public_key,
            &signed::access(origin, &access),
            &access.signature,
        ) {
            SignatureCheck::Authentic => Ok(Self {
                log: logs::number(origin),
                access,
            }),
            SignatureCheck::Forged => Err(Refusal::Forged {
                origin: origin.to_owned(),
            }),
        }
    }
}

fn is_canonical<M: Message + Default>(bytes: &[u8]) -> bool {
    M::decode(bytes).is_ok_and(|message| message.encode_to_vec() == bytes)
}

fn is_canonical_question(bytes: &[u8]) -> bool {
    v1::LineageQuestion::decode(bytes).is_ok_and(|question| {
        question.encode_to_vec() == bytes && check_question(&question).is_ok()
    })
}
