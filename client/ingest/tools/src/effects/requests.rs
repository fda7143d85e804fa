//! Finds the HTTP requests in inline code, for the common clients of each language.

use std::collections::HashSet;

use super::{
    Walker,
    naming::CommandName,
    network::{host_of, is_local},
};
use crate::{program::Effect, verbs::has};

/// Clients that have a function for each method, such as `requests.delete`.
const CLIENTS_WITH_VERBS: &str = "aiohttp axios Faraday HTTParty httpx LWP requests RestClient";
/// Clients that are only given a method's name.
const OTHER_CLIENTS: &str =
    "curl_init fetch HTTP HTTPConnection HTTPSConnection urllib urllib3 XMLHttpRequest";
/// The same in JavaScript, where code gives a module any name.
const MODULES_WITH_VERBS: &str = "axios got ky needle superagent";
const OTHER_MODULES: &str = "http https node-fetch undici";

impl Walker<'_> {
    /// `code` is `text` with its strings emptied, and `strings` are those.
    pub(super) fn inline_requests(
        &mut self,
        interpreter: &str,
        text: &str,
        code: &str,
        strings: &[&str],
    ) {
        let is_client = |name: &str| has(CLIENTS_WITH_VERBS, name) || has(OTHER_CLIENTS, name);
        let mut modules = strings.iter().map(|it| it.trim_start_matches("node:"));
        let imports_client = (code.contains("require") || code.contains("import"))
            && modules.any(|it| has(MODULES_WITH_VERBS, it) || has(OTHER_MODULES, it));
        if !imports_client && !names(code).any(is_client) {
            return;
        }

        // A template of JavaScript is no string here, so the whole text is searched.
        let pieces = text.split(|it: char| it.is_whitespace() || "\"'`".contains(it));
        let addresses: Vec<_> = pieces
            .filter(|piece| piece.starts_with("http://") || piece.starts_with("https://"))
            .collect();
        let query = if code.contains("params") { "?" } else { "" };
        for address in &addresses {
            self.record_request(&format!("{address}{query}").replace('{', "${"));
        }

        if !sends_deletion(code, strings) {
            return;
        }

        // Without an address in the code, the request may go anywhere.
        let is_remote = |address: &&str| !host_of(address).is_some_and(is_local);
        let remote = addresses.iter().copied().find(is_remote);
        let names_loopback = !addresses.is_empty() || strings.iter().any(|it| is_local(it));
        if remote.is_none() && names_loopback {
            return;
        }

        let mut name = CommandName::new(interpreter);
        name.push("DELETE", Some("DELETE"));
        self.effects.outline.add_word("DELETE");
        if let Some(address) = remote
            && let Some(host) = host_of(address)
        {
            let shown = self.shown_target(address).map(|_| host);
            name.push(host, shown);
            if let Some(host) = shown {
                self.effects.outline.add_target(host);
            }
        }
        self.effects.uses_network = true;
        self.effects
            .add(Effect::Discard, name.uri("command", ""), false);
    }
}

/// A map or a cache has a `delete` too, so only that of a client counts.
fn sends_deletion(code: &str, strings: &[&str]) -> bool {
    let takes_method = names(code).any(|name| has("method open request Request", name));
    let is_method = |string: &&str| {
        *string == "DELETE" || (takes_method && string.eq_ignore_ascii_case("delete"))
    };
    if strings.iter().any(is_method) || code.contains("HTTP::Delete") {
        return true;
    }

    let loads_client = strings.iter().any(|it| has(MODULES_WITH_VERBS, it));
    let mut clients: HashSet<_> = CLIENTS_WITH_VERBS.split(' ').collect();
    for statement in code.split(['\n', ';']) {
        let is_import = statement.contains("require") || statement.contains("import");
        let is_loading = loads_client && is_import;
        if !is_loading && !names(statement).any(|name| clients.contains(name)) {
            continue;
        }

        // What is imported or made from a client is one, but not its response.
        let is_response = [".get(", ".post(", "await "]
            .iter()
            .any(|it| statement.contains(it));
        if is_import && !statement.contains('(') {
            clients.extend(names(statement).filter(|name| !has("as from import", name)));
        } else if is_import || !is_response {
            let assigned = statement
                .split_once('=')
                .and_then(|(left, _)| names(left).next_back());
            let aliases = statement.split(" as ").skip(1);
            clients.extend(
                aliases
                    .filter_map(|rest| names(rest).next())
                    .chain(assigned),
            );
        }

        let mut calls = statement.match_indices("delete(");
        let is_of_client = |(position, _)| {
            let before = statement.split_at(position).0;
            match before
                .strip_suffix('.')
                .or_else(|| before.strip_suffix("->"))
            {
                Some(receiver) => {
                    receiver.ends_with(')')
                        || names(receiver)
                            .next_back()
                            .is_some_and(|it| clients.contains(it))
                }
                None => clients.contains("delete"),
            }
        };
        if calls.any(is_of_client) {
            return true;
        }
    }
    false
}

fn names(code: &str) -> impl DoubleEndedIterator<Item = &str> {
    code.split(|it: char| !it.is_alphanumeric() && it != '_')
        .filter(|name| !name.is_empty())
}
