//! Checks that activations of rules and of exceptions share.

use proofline_format::unpack_bundle;
use proofline_proto::v1;

use crate::limits::REASON_BYTES_MAX;
use crate::model::refusal::Refusal;
use crate::rules::RuleProblem;

/// Checks what the signers of an activation state beside its rules.
pub(super) fn check_signed_for(simulation_digest: &[u8], reason: &str) -> Result<(), Refusal> {
    if simulation_digest.len() != 32 || reason.is_empty() || reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed(
            "an activation gives the 32-byte digest of a simulation, and a reason of at most \
             1,024 bytes",
        ));
    }
    Ok(())
}

/// Returns the rules of an activation: its own text, or the file of its whole bundle that is no
/// tool map.
pub(super) fn rules_text(own: &str, bundle: Option<&v1::RuleBundle>) -> Result<String, Refusal> {
    let files = bundle
        .map(|bundle| unpack_bundle(&bundle.files, &bundle.deflated))
        .transpose()
        .map_err(|malformed| Refusal::Malformed(malformed.0))?;
    match files
        .into_iter()
        .flatten()
        .find(|it| it.tool_maps.is_empty())
    {
        Some(_) if !own.is_empty() => Err(Refusal::Malformed(
            "the rules are both in the command and in its bundle",
        )),
        Some(file) => Ok(file.text),
        None => Ok(own.to_owned()),
    }
}

pub(super) fn bad_rules(problems: &[RuleProblem]) -> Refusal {
    Refusal::BadRules {
        problems: problems.len(),
        first: problems
            .first()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}
