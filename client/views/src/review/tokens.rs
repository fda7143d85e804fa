//! The access tokens of one agent by their scopes, and what targets did with them.

use std::collections::{BTreeMap, BTreeSet};

use proofline_verifier::{LogEntry, model::call};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    json::Decimal,
    targets::{AccessClass, TargetReport},
};

/// One scope of one audience. A request counts for every scope of its token.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct ScopeUse {
    pub audience: String,
    pub scope: String,
    /// The tokens that were issued with it. 0 if only the tool maps offer it.
    pub tokens: Decimal,
    /// The requests that a target served, by verb.
    pub served: BTreeMap<String, Decimal>,
    /// The requests that a target refused, by verb.
    pub refused: BTreeMap<String, Decimal>,
    /// The resources of the served requests.
    pub resources: BTreeSet<String>,
    /// Whether no target has served a request with it. Null if the targets' logs are missing or
    /// incomplete.
    pub unused: Option<bool>,
}

/// `offered` has the audiences and scopes that the tool maps give the agent.
pub(super) fn scope_uses(
    entries: impl Iterator<Item = LogEntry>,
    offered: impl Iterator<Item = (String, String)>,
    targets: Option<&TargetReport>,
) -> Vec<ScopeUse> {
    let mut uses = BTreeMap::from_iter(offered.map(|key| (key, ScopeUse::default())));

    // A repeated request gets its first token again.
    let mut tokens = BTreeMap::new();
    for entry in entries {
        if let Some((grant, request)) = call::token(&entry) {
            let scopes = request
                .scopes
                .iter()
                .map(|scope| (request.audience.clone(), scope.clone()));
            tokens.insert(
                grant.token_id.clone(),
                (call::first_report(&entry), BTreeSet::from_iter(scopes)),
            );
        }
    }
    let mut of_calls = BTreeMap::<_, BTreeSet<_>>::new();
    for (call, scopes) in tokens.values() {
        of_calls.entry(*call).or_default().extend(scopes.clone());
        for key in scopes {
            uses.entry(key.clone()).or_default().tokens.0 += 1;
        }
    }

    for access in targets.iter().flat_map(|it| &it.accesses) {
        // A credential that a target gave for a token leads to the call, and not to one of its tokens.
        let of_token = tokens.get(&access.credential_id).map(|(_, scopes)| scopes);
        let scopes = of_token.or_else(|| of_calls.get(&access.call_index?.0));
        for key in scopes.into_iter().flatten() {
            let usage = uses.entry(key.clone()).or_default();
            let requests = if access.class == AccessClass::Refused {
                &mut usage.refused
            } else {
                usage.resources.insert(access.resource.clone());
                &mut usage.served
            };
            requests.entry(access.verb.clone()).or_default().0 += 1;
        }
    }

    let is_complete = targets.is_some_and(|it| it.gap.is_none());
    let finish = |((audience, scope), usage): (_, ScopeUse)| ScopeUse {
        unused: (is_complete || usage.tokens.0 == 0 || !usage.served.is_empty())
            .then_some(usage.served.is_empty()),
        audience,
        scope,
        ..usage
    };
    uses.into_iter().map(finish).collect()
}
