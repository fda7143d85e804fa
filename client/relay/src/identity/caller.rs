//! An authenticated caller, and the agents and subjects that it may name.

use std::{future, sync::Arc};

use proofline_proto::v1;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::{
    config::CallerConfig,
    protocol::response::{ApiError, ErrorCode},
};

pub(super) const ANY: &str = "*";
/// The tool maps of editors.
pub(crate) const EDITORS: [&str; 2] = ["cursor", "vscode"];

/// An authenticated caller.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(super) config: Arc<CallerConfig>,
    /// Cancelled once its table is removed or changed.
    pub(super) revoked: CancellationToken,
    /// Ends its name and the ids of its agents, if its table admits more than one identity.
    suffix: String,
    /// When its token expires.
    expiry: Option<Instant>,
    /// What its token says of its agent's workload, instance and deployment.
    verified: Arc<v1::Agent>,
    /// The tool map of the agent whose hook makes the request.
    hook_map: Option<&'static str>,
}

/// The transport that a request arrived on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestOrigin {
    /// Over TCP: only a token identifies the caller.
    Network,
    /// Over the Unix socket, from this user.
    User(u32),
}

impl RequestOrigin {
    /// Returns the error for a request from this origin that failed authentication.
    pub(crate) fn unknown_caller(self) -> ApiError {
        let how = match self {
            Self::Network => "the request has no token: send `Authorization: Bearer TOKEN`, or \
                              set PROOFLINE_TOKEN_FILE for the client library"
                .to_owned(),
            Self::User(user) => format!(
                "the request has no token, and no [[caller]] of the configuration is the user \
                 {user}"
            ),
        };
        ApiError::new(ErrorCode::UnknownCaller, how)
    }
}

impl Caller {
    pub(super) fn new(config: CallerConfig) -> Self {
        Self {
            config: Arc::new(config),
            revoked: CancellationToken::new(),
            suffix: String::new(),
            expiry: None,
            verified: Arc::default(),
            hook_map: None,
        }
    }

    /// Returns one of the identities that this table admits. All that the relay and the ledger keep
    /// for a caller or an agent is its own, because its names end in `suffix`.
    pub(super) fn for_identity(
        &self,
        subject: String,
        agent: v1::Agent,
        suffix: String,
        expiry: Instant,
    ) -> Self {
        let config = CallerConfig {
            name: format!("{}{suffix}", self.config.name),
            subjects: vec![subject],
            ..(*self.config).clone()
        };
        Self {
            config: Arc::new(config),
            suffix,
            expiry: Some(expiry),
            verified: Arc::new(agent),
            ..self.clone()
        }
    }

    pub(crate) fn with_hook_map(self, name: &'static str) -> Self {
        Self {
            hook_map: Some(name),
            ..self
        }
    }

    pub(crate) fn hook_map(&self) -> Option<&'static str> {
        self.hook_map
    }

    /// Completes once the caller has been removed or changed, or its token has expired.
    pub(crate) fn revoked(&self) -> impl Future<Output = ()> + Send + use<> {
        let (revoked, expiry) = (self.revoked.clone(), self.expiry);
        let expired = async move {
            match expiry {
                Some(expiry) => sleep_until(expiry).await,
                None => future::pending().await,
            }
        };

        async move {
            revoked.run_until_cancelled(expired).await;
        }
    }

    /// Runs a long request, unless the caller is removed or changed first. It may outlast its
    /// token, so that a wait for an approval is not cut short.
    pub(crate) async fn until_revoked<T>(
        &self,
        request: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        let ended = self.revoked.run_until_cancelled(request).await;
        ended.ok_or_else(|| {
            ApiError::new(
                ErrorCode::UnknownCaller,
                "the caller was removed or changed during the request",
            )
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    pub(crate) fn tenant(&self) -> &str {
        &self.config.tenant
    }

    /// Returns the agent that is meant, if this caller may name it.
    pub(crate) fn agent(&self, named: Option<&str>) -> Result<v1::Agent, ApiError> {
        // One table serves all coding agents of its people, so each is named after its product.
        let product = self
            .hook_map
            .filter(|product| !self.suffix.is_empty() && has(&self.config.agents, product));
        let plain = named.map(|id| id.strip_suffix(&self.suffix).unwrap_or(id));
        let id = allowed(plain.or(product), &self.config.agents)
            .ok_or_else(|| self.forbidden("agent", named))?;

        // An editor runs the hooks of Claude Code, and so has the same caller.
        let editor = self.hook_map.filter(|name| EDITORS.contains(name));
        Ok(v1::Agent {
            agent_id: id + &self.suffix,
            framework: editor.unwrap_or_default().to_owned(),
            ..(*self.verified).clone()
        })
    }

    /// Returns the ids of the agents that its configuration lists.
    pub(crate) fn agent_ids(&self) -> impl Iterator<Item = String> {
        let listed = self.config.agents.iter();
        listed.map(|id| format!("{id}{}", self.suffix))
    }

    /// Returns the person who is meant, if this caller may name them.
    pub(crate) fn initiator(&self, named: Option<&str>) -> Result<v1::Principal, ApiError> {
        let subject = allowed(named, &self.config.subjects)
            .ok_or_else(|| self.forbidden("subject", named))?;
        Ok(self.principal(subject))
    }

    /// Returns a person whom this caller was allowed to name before.
    pub(crate) fn principal(&self, subject: String) -> v1::Principal {
        let kind = if self.is_workload() {
            v1::PrincipalKind::Service
        } else {
            v1::PrincipalKind::Human
        };
        v1::Principal {
            kind: kind.into(),
            issuer: self.config.issuer.clone(),
            subject,
            ..Default::default()
        }
    }

    /// Returns the purposes to which its sessions are limited; empty if they are not.
    pub(crate) fn purposes(&self) -> &[String] {
        if self.config.purposes.is_empty() {
            self.config.purpose.as_slice()
        } else {
            &self.config.purposes
        }
    }

    pub(crate) fn default_purpose(&self) -> Option<&str> {
        self.config.purpose.as_deref()
    }

    /// Checks that a session of this caller may have a purpose, or none.
    pub(crate) fn check_purpose(&self, purpose: Option<&str>) -> Result<(), ApiError> {
        if self.purposes().is_empty()
            || purpose.is_some_and(|purpose| has(self.purposes(), purpose))
        {
            return Ok(());
        }

        let found = purpose.map_or_else(
            || "this session has none".to_owned(),
            |purpose| format!("{purpose:?} is not among them"),
        );
        let purposes = self.purposes().join(", ");
        Err(ApiError::forbidden(
            "purpose",
            format!(
                "sessions of caller {:?} need one of the purposes {purposes}, and {found}",
                self.config.name
            ),
        ))
    }

    /// Returns the agent of a caller that may name no other.
    pub(crate) fn only_agent(&self) -> Option<&str> {
        match self.config.agents.as_slice() {
            [only] if only != ANY => Some(only),
            _ => None,
        }
    }

    /// Returns the person for requests that name none.
    pub(crate) fn default_subject(&self) -> Option<&str> {
        self.config
            .subjects
            .first()
            .map(String::as_str)
            .filter(|subject| *subject != ANY)
    }

    pub(crate) fn subjects(&self) -> &[String] {
        &self.config.subjects
    }

    pub(crate) fn suffix(&self) -> &str {
        &self.suffix
    }

    /// Returns whether its only subject is that of a token which the relay has verified.
    pub(crate) fn has_verified_subject(&self) -> bool {
        self.expiry.is_some()
    }

    pub(crate) fn is_workload(&self) -> bool {
        self.config.is_workload()
    }

    pub(crate) fn issuer(&self) -> &str {
        &self.config.issuer
    }

    pub(crate) fn agents(&self) -> &[String] {
        &self.config.agents
    }

    fn forbidden(&self, field: &'static str, named: Option<&str>) -> ApiError {
        match named {
            Some(named) => ApiError::forbidden(
                field,
                format!(
                    "caller {:?} may not name the {field} {named:?}",
                    self.config.name
                ),
            ),
            None => ApiError::invalid(
                field,
                format!(
                    "the {field} is missing, and the configuration of caller {:?} has no default",
                    self.config.name
                ),
            ),
        }
    }
}

/// Tells whether a list has a name, or stands for all.
pub(crate) fn has(list: &[String], named: &str) -> bool {
    list.iter().any(|entry| entry == ANY || entry == named)
}

/// Returns the name if the list has it. Without a name, returns the list's first entry.
fn allowed(named: Option<&str>, list: &[String]) -> Option<String> {
    match named {
        Some(named) => has(list, named).then(|| named.to_owned()),
        None => list.first().filter(|first| *first != ANY).cloned(),
    }
}
