//! The records of AWS CloudTrail.

mod resources;

use proofline_proto::v1::{ActionVerb, OutcomeStatus};
use proofline_verifier::model::targets::is_token_id;

use self::resources::ApiCall;
use crate::{
    fields::Fields,
    record::{AuditRecord, Format, Identity, IssuedCredential, RecordError, Request, Stage},
};

/// For records without `readOnly`.
const READS: [&str; 10] = [
    "Get", "List", "Describe", "Head", "Lookup", "Search", "Query", "Scan", "BatchGet", "Select",
];
const DELETIONS: [&str; 4] = ["Delete", "BatchDelete", "Terminate", "Purge"];
const REFUSALS: [&str; 9] = [
    "Denied",
    "Unauthorized",
    "NotAuthorized",
    "Forbidden",
    "ExpiredToken",
    "InvalidIdentityToken",
    "InvalidClientTokenId",
    "SignatureDoesNotMatch",
    "AuthFailure",
];

/// The notifications of S3 and Kinesis look alike, but their source begins with `aws:`.
pub(crate) fn is_record(record: Fields<'_>) -> bool {
    let is_call =
        record.has("eventName") && (record.has("eventSource") || record.has("userIdentity"));
    let is_notification = record
        .text("eventSource")
        .is_some_and(|it| it.starts_with("aws:"));
    (is_call && !is_notification) || record.has("insightDetails")
}

pub(crate) fn read(record: Fields<'_>) -> Result<AuditRecord, RecordError> {
    if record.has("insightDetails") {
        return Ok(AuditRecord::Skipped("summaries of other records"));
    }

    let service = record
        .text("eventSource")
        .ok_or(RecordError::Field("eventSource"))?;
    let operation = record
        .text("eventName")
        .ok_or(RecordError::Field("eventName"))?;

    // Without it, this is a summary of a record, which does not say how the call ended.
    let user = record.object("userIdentity")?;
    if user.0.is_null() && !is_service_event(record) {
        return Err(RecordError::Field("userIdentity"));
    }

    let mut call = ApiCall {
        record,
        service,
        operation,
        verb: verb(record, operation),
        status: status(record),
    };
    let issued = issued(&call);
    if issued.is_some() {
        // AWS calls it a read to get a credential.
        call.verb = ActionVerb::ResourceWrite;
    }

    // A caller from outside the account has no key here. Its own account logs the call as well.
    let key = user
        .text("accessKeyId")
        .filter(|it| !it.starts_with("HIDDEN_"));
    let is_outsider = matches!(
        user.text("type"),
        Some("WebIdentityUser" | "SAMLUser" | "AWSAccount")
    );
    let is_login = issued.is_some() && is_outsider && key.is_none();

    // In any other exchange the caller chooses the source identity, as it does the session's name.
    let token = record.text("responseElements.sourceIdentity");
    let token = token.filter(|id| operation == "AssumeRoleWithWebIdentity" && is_token_id(id));

    Ok(AuditRecord::Request(Box::new(Request {
        ended_unix_ns: None,
        format: Format::CloudTrail,
        id: record
            .first_text(&["eventID", "requestID"])
            .unwrap_or("")
            .to_owned(),
        unix_ns: record
            .unix_ns(&["eventTime"])
            .ok_or(RecordError::Field("eventTime"))?,
        stage: Stage::Only,
        identity: identity(user),
        credential: token.or(key).map(str::to_owned),
        impersonated: None,
        operation: operation.to_owned(),
        status: call.status,
        accesses: if is_login {
            Vec::new()
        } else {
            call.accesses()
        },
        region: record.text("awsRegion").unwrap_or("").to_owned(),
        issued,
        noise: is_of_aws(record).then_some("the platform's own requests"),
    })))
}

fn is_service_event(record: Fields<'_>) -> bool {
    record.text("eventType") == Some("AwsServiceEvent")
}

fn is_of_aws(record: Fields<'_>) -> bool {
    let user = record.at("userIdentity");
    let role = user.text("sessionContext.sessionIssuer.arn");

    match user.text("type") {
        Some("AWSService") => true,
        None => user.has("invokedBy") || is_service_event(record),
        // Only its service can assume such a role.
        Some(_) => role.is_some_and(|arn| arn.contains(":role/aws-service-role/")),
    }
}

fn identity(user: Fields<'_>) -> Option<Identity> {
    let service = match user.text("type") {
        Some("AssumedRole") => {
            let without_session = || Some(user.text("arn")?.rsplit_once('/')?.0);
            user.text("sessionContext.sessionIssuer.arn")
                .or_else(without_session)
        }
        Some("Role" | "Root") => user.text("arn"),
        Some("AWSAccount") => user.text("accountId"),
        Some("AWSService") | None => user.text("invokedBy"),
        Some(_) => None,
    };
    let name = user.first_text(&[
        "arn",
        "principalId",
        "onBehalfOf.userId",
        "userName",
        "accountId",
    ]);

    service
        .map(|it| Identity::Service(it.to_owned()))
        .or(name.map(|it| Identity::User(it.to_owned())))
}

fn verb(record: Fields<'_>, operation: &str) -> ActionVerb {
    if is_dry_run(record) {
        return ActionVerb::ResourceRead;
    }

    let begins = |words: &[&str]| words.iter().any(|word| operation.starts_with(word));
    match record.flag("readOnly").unwrap_or_else(|| begins(&READS)) {
        true => ActionVerb::ResourceRead,
        false if begins(&DELETIONS) => ActionVerb::ResourceDelete,
        false => ActionVerb::ResourceWrite,
    }
}

/// S3 logs any parameter of a query as a text, so only a Boolean shows that the service knew it.
fn is_dry_run(record: Fields<'_>) -> bool {
    let code = record.text("errorCode");
    record.at("requestParameters.dryRun").0.as_bool() == Some(true)
        || code.is_some_and(|it| it.contains("DryRunOperation"))
}

fn status(record: Fields<'_>) -> OutcomeStatus {
    match record.text("errorCode") {
        Some(code) if REFUSALS.iter().any(|it| code.contains(it)) => OutcomeStatus::Denied,
        _ if record.text("responseElements.ConsoleLogin") == Some("Failure") => {
            OutcomeStatus::Denied
        }
        None if record.text("errorMessage").is_none() => OutcomeStatus::Succeeded,
        _ => OutcomeStatus::Failed,
    }
}

/// Takes only the id and the expiry: the same response may hold the session's token.
fn issued(call: &ApiCall<'_>) -> Option<IssuedCredential> {
    let record = call.record;
    let response = record.at("responseElements");
    let id = response.first_text(&["credentials.accessKeyId", "accessKey.accessKeyId"])?;

    Some(IssuedCredential {
        id: id.to_owned(),
        source: record
            .text("requestParameters.roleArn")
            .map_or_else(|| call.api(), str::to_owned),
        expires_unix_ns: response.unix_ns(&["credentials.expiration"]),
    })
}
