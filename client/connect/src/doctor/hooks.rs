//! The checks of an agent's settings: which hooks they have, and whether these can block a call.

use super::{Check, HOOKS, faults, layers::Layers, sources::Owner};
use crate::{agent::own_name, hook::Hook, settings::destinations};

/// Returns the hook before a call, and what is wrong with the settings.
pub(super) fn check(layers: &Layers) -> (Option<Hook>, Vec<Check>) {
    let agent = layers.agent;
    let reconnect = format!("Run `{} connect {}`", own_name(), agent.name());
    let Some(installed) = layers.find(agent.before_call()) else {
        let detail = format!(
            "Neither the user's nor the managed settings have a `{}` hook of Proofline. \
             {reconnect}",
            agent.before_call()
        );
        return (None, vec![Check::failed(HOOKS, detail)]);
    };

    let file = installed.layer.file.display();
    let remedy = match installed.layer.owner {
        Owner::Administrator => faults::reprint(agent.name()),
        Owner::User | Owner::Project => reconnect.clone(),
    };
    let in_file = faults::agent_faults(agent, installed.group, installed.handler)
        .into_iter()
        .map(|fault| format!("The hook in {file} {fault}. {remedy}"));
    let mut checks: Vec<_> = in_file
        .chain(layers.switched_off(&installed))
        .map(|detail| Check::failed(HOOKS, detail))
        .collect();
    if checks.is_empty() {
        checks.push(Check::passed(
            HOOKS,
            format!("Installed in {file}; no known setting or variable switches it off"),
        ));
    }

    for event in agent
        .events()
        .iter()
        .filter(|event| layers.find(event).is_none())
    {
        let gap = if agent.blocking_events().contains(event) {
            "the commands that it would stop run"
        } else {
            "the record is incomplete"
        };
        checks.push(Check::warning(
            HOOKS,
            format!("There is no `{event}` hook, so {gap}. {reconnect}"),
        ));
    }

    if matches!(&installed.hook, Hook::Http { url, .. } if !url.contains("/v1/hooks/")) {
        checks.push(Check::warning(
            "Token",
            format!(
                "It is in the hook's address, which the model reads when the hook fails. \
                 {reconnect}"
            ),
        ));
    }

    if destinations(agent).iter().all(|path| {
        layers
            .setting(path)
            .is_none_or(|(value, _)| value == "none")
    }) {
        checks.push(Check::warning(
            "Telemetry",
            "Not configured, so model calls are not recorded, and runs without hooks go \
             unnoticed",
        ));
    }

    (Some(installed.hook), checks)
}

#[cfg(test)]
mod tests;
