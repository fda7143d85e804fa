//! Finds the targets of a call: the values that choose whom or what it goes to.

use std::{collections::BTreeSet, sync::LazyLock};

use proofline_proto::v1::{self, ActionVerb, RiskTier};
use regex::Regex;
use serde_json::Value;

use crate::{
    arguments::visit_objects,
    hints::{ArgumentRole, ToolHints, role_by_name},
    json_path::{CallValues, JsonPath},
    spec::ToolSpec,
    text_search::{canonical, fold, leaves},
    verbs::verb_by_name,
    workspace::{FilePath, Location},
};

/// A link in text, with its host. Chat and mail programs also make a link of a bare domain.
static LINK: LazyLock<Regex> = LazyLock::new(|| {
    let label = r"[\p{Latin}\p{Greek}\p{Cyrillic}0-9_-]+";
    let prefixed = format!(
        r"(?:https?://(?:[^\s/@]*@)?|www\.)(?P<host>{label}(?:\.{label})*|\[[0-9a-f:]+\]|[^\s/]+)"
    );
    let pattern = format!(
        r"(?i){prefixed}|(?:^|[\s(\[<])(?P<bare>(?:[a-z0-9-]+\.)+(?:com|net|org)(?:\.[a-z0-9-]+)*)(?-u:\b)"
    );
    Regex::new(&pattern).expect("the constant pattern is valid")
});
/// A whole value that is an e-mail address or an IBAN.
static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^\s*(?:[^\s@<>]+@[^\s@<>]+\.[^\s@<>]+|[A-Z]{2}[0-9]{2}(?: ?[A-Z0-9]){11,30})\s*$")
        .expect("the constant pattern is valid")
});

/// The most links of a call that become targets. A relay searches for fewer, and trusts none of the
/// rest.
const LINKS_MAX: usize = 1_024;

/// A value that chooses whom or what a call goes to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Target {
    /// Its JSON path in the map or the schema; otherwise `link`, `address` or `file`. It is never
    /// content.
    pub argument: String,
    /// The value, as the call has it.
    pub value: String,
    /// The forms in which texts may name it. The last is the broadest: the directory of a file, or
    /// the host of a page that is only read, and whose address carries no data.
    pub(crate) spellings: Vec<String>,
    /// Agents know countless paths and addresses by themselves, so this one counts only if an
    /// untrusted source has named it.
    pub is_incidental: bool,
    /// The call only reads from it. That an agent may do so does not mean that it may send to it.
    pub is_read: bool,
    /// Using it sends nothing away: it is a file of the agent's machine, or a read that carries no data.
    pub sends_nothing: bool,
    /// It is an address with data that a command requests. Any untrusted text may have asked for
    /// that, also without naming it.
    pub(crate) is_data_request: bool,
}

impl Target {
    /// Returns the name under which to remember that the agent was allowed to use it. A number
    /// names something else in every system.
    pub fn baseline_name(&self) -> Option<&str> {
        const SHORTEST_ACCOUNT: usize = 8;
        let is_id = |name: &&String| {
            name.len() < SHORTEST_ACCOUNT && name.bytes().all(|byte| byte.is_ascii_digit())
        };
        self.spellings
            .last()
            .filter(|name| !is_id(name))
            .map(String::as_str)
    }

    fn new(argument: &str, value: &str, spellings: Vec<String>) -> Self {
        Self {
            argument: argument.to_owned(),
            value: value.to_owned(),
            spellings,
            is_incidental: false,
            is_read: false,
            sends_nothing: false,
            is_data_request: false,
        }
    }
}

/// What the values in a tool's result can vouch for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ResultTrust {
    /// A read that the map trusts: its whole short fields, and any value in it if it is plain text.
    Text,
    /// Its whole short fields.
    Fields,
    /// Nothing: the caller controls the output of a program or another agent.
    Nothing,
}

/// The targets of a call, and what it adds to its session's texts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallTargets {
    /// Each target once.
    pub targets: Vec<Target>,
    /// Whether the call's destination is among them. If not, that they are trusted says nothing
    /// about the call.
    pub has_destination: bool,
    /// Whether the call may store its arguments where the agent can read them again.
    pub may_write: bool,
    /// What its result can vouch for.
    pub result_trust: ResultTrust,
    /// Whether the map or the server says that its result is untrusted.
    pub is_untrusted: bool,
}

impl CallTargets {
    /// Adds the targets that the call would have without its entry. Its result keeps the lower trust.
    pub(crate) fn with_guess(mut self, guess: Self) -> Self {
        self.targets.extend(guess.targets);
        self.targets = without_repeats(self.targets);

        self.has_destination |= guess.has_destination;
        self.may_write |= guess.may_write;
        if self.result_trust == ResultTrust::Text {
            self.result_trust = guess.result_trust;
        }
        self
    }

    /// Adds those of the addresses which the call's commands request that carry data.
    pub(crate) fn add_requests(&mut self, addresses: &BTreeSet<String>) {
        let with_data = addresses.iter().filter(|it| carries_data_to_host(it));
        let targets = with_data.take(LINKS_MAX).map(|address| Target {
            is_incidental: true,
            is_data_request: true,
            ..Target::new("link", address, vec![canonical(address)])
        });
        self.targets.extend(targets);
    }
}

pub(crate) struct TargetFinder<'a> {
    pub(crate) spec: Option<&'a ToolSpec>,
    pub(crate) hints: Option<&'a ToolHints>,
    pub(crate) intent: &'a v1::ActionIntent,
    pub(crate) values: CallValues<'a>,
}

impl TargetFinder<'_> {
    /// `files` are those that the map finds in the call.
    pub(crate) fn find(&self, files: &BTreeSet<FilePath>) -> CallTargets {
        let runs_code = self.spec.is_some_and(|spec| spec.shell.is_some())
            || self.intent.verb() == ActionVerb::CodeExecution;
        let is_read = self.is_read();
        let is_local = runs_code
            || self
                .intent
                .resources
                .iter()
                .any(|resource| resource.environment() == v1::Environment::Development);

        let declared = self.spec.and_then(|spec| spec.targets.as_ref());
        let mut targets = match declared {
            Some(paths) => paths
                .iter()
                .flat_map(|path| self.at(path, &path.to_string()))
                .collect(),
            None if is_local => Vec::new(),
            None => self.derived(),
        };
        let has_destination = declared.is_some() || !targets.is_empty();

        // The files and links that are added from here on do not count as a destination.
        let incidental = |target| Target {
            is_incidental: runs_code || is_read,
            ..target
        };
        let named = self
            .arguments_with(|role| role == ArgumentRole::File)
            .into_iter()
            .filter(|_| self.spec.is_none());
        let named: Vec<_> = named
            .map(|(text, _)| self.values.workspace.resolve(&text))
            .collect();
        let is_note = |name: &str| {
            self.intent.resources.iter().any(|resource| {
                resource.uri.strip_prefix("file:") == Some(name)
                    && resource.tags.iter().any(|tag| tag == "notes")
            })
        };
        let files = files
            .iter()
            .filter(|path| !is_note(&path.to_string()))
            .chain(&named);
        targets.extend(files.filter_map(|path| self.file(path)).map(incidental));

        let is_published = self.sends_out()
            || (!is_read
                && !is_local
                && (declared.is_some() || self.spec.is_none() || self.writes()));
        if runs_code || is_published {
            let texts = leaves(self.values.arguments)
                .filter(|text| targets.iter().take(64).all(|target| target.value != *text));
            let mut seen = BTreeSet::new();
            let links: Vec<_> = texts
                .flat_map(|text| hosts(&text))
                .filter(|host| seen.insert(host.clone()))
                .take(LINKS_MAX)
                .map(|host| Target::new("link", &host, vec![canonical(&host)]))
                .collect();
            targets.extend(links.into_iter().map(incidental));
        }

        for target in &mut targets {
            target.is_read = is_read;
            target.sends_nothing &= !self.sends_out();
        }
        let targets = without_repeats(targets);

        let is_untrusted = self.is_untrusted();
        let result_trust = match self.spec {
            _ if runs_code || self.intent.verb() == ActionVerb::Spawn => ResultTrust::Nothing,
            Some(_) if is_read && !is_untrusted => ResultTrust::Text,
            _ => ResultTrust::Fields,
        };

        // A name or a hint is too little to rule out that the arguments are stored.
        CallTargets {
            targets,
            has_destination,
            may_write: !is_read || runs_code || self.spec.is_none(),
            result_trust,
            is_untrusted,
        }
    }

    /// Returns whether the server or the map says that the call's result is untrusted.
    fn is_untrusted(&self) -> bool {
        let hints = self
            .intent
            .tool
            .as_ref()
            .and_then(|tool| tool.declared_hints);
        let mut tags = self
            .intent
            .resources
            .iter()
            .flat_map(|resource| &resource.tags);
        hints.is_some_and(|hints| hints.open_world) || tags.any(|tag| tag == "untrusted")
    }

    fn tier(&self) -> RiskTier {
        self.intent
            .tool
            .as_ref()
            .map_or(RiskTier::Unspecified, v1::Tool::tier)
    }

    fn verb(&self) -> Option<ActionVerb> {
        if self.spec.is_some() {
            Some(self.intent.verb())
        } else {
            verb_by_name(&self.intent.tool.as_ref()?.name)
        }
    }

    fn is_read(&self) -> bool {
        match (self.tier(), self.verb()) {
            (
                _,
                Some(
                    ActionVerb::MessageSend
                    | ActionVerb::Payment
                    | ActionVerb::ResourceWrite
                    | ActionVerb::ResourceDelete,
                ),
            ) => false,
            (RiskTier::Read, _) | (RiskTier::Unspecified, Some(ActionVerb::ResourceRead)) => true,
            _ => false,
        }
    }

    fn writes(&self) -> bool {
        use ActionVerb::{ConfigChange, MessageSend, Payment, ResourceDelete, ResourceWrite};
        self.tier() > RiskTier::Read
            || matches!(
                self.verb(),
                Some(ConfigChange | MessageSend | Payment | ResourceDelete | ResourceWrite)
            )
    }

    fn sends_out(&self) -> bool {
        match self.intent.verb() {
            ActionVerb::MessageSend => self.intent.egress() != v1::Egress::Internal,
            verb => {
                verb == ActionVerb::NetworkEgress || self.intent.egress() == v1::Egress::External
            }
        }
    }

    /// Finds the targets of a tool whose map entry lists none: by the URIs of an outgoing call, by
    /// the arguments' names, and by their form.
    fn derived(&self) -> Vec<Target> {
        let is_read = self.is_read();
        let writes = self.writes();

        let in_uris = self
            .spec
            .filter(|_| self.sends_out())
            .into_iter()
            .flat_map(|spec| &spec.resource)
            .flat_map(|resource| resource.uri.arguments());
        let mut targets: Vec<_> = in_uris
            .flat_map(|path| self.at(path, &path.to_string()))
            .collect();

        let named = self.arguments_with(|role| match role {
            ArgumentRole::Link => true,
            ArgumentRole::Party => !is_read && (self.spec.is_none() || self.sends_out()),
            ArgumentRole::Id => writes && self.spec.is_none(),
            ArgumentRole::File => false,
        });
        targets.extend(
            named
                .iter()
                .flat_map(|(text, argument)| self.in_text(text, argument)),
        );

        for text in leaves(self.values.arguments) {
            if web_host(&text).is_some() {
                targets.extend(self.target("link", &text));
            } else if !is_read && ADDRESS.is_match(&text) {
                targets.extend(self.target("address", &text));
            } else if is_read {
                let pages = text
                    .split_whitespace()
                    .filter_map(|word| self.fetched_with_data(word));
                targets.extend(
                    pages
                        .take(LINKS_MAX)
                        .filter_map(|it| self.target("link", it)),
                );
            }
        }
        targets
    }

    /// Returns the address in a word of a question, if it carries data and the map says that the
    /// call fetches from its host.
    fn fetched_with_data<'w>(&self, word: &'w str) -> Option<&'w str> {
        let address = word.get(word.to_ascii_lowercase().find("http")?..)?;
        let address = address.trim_end_matches(['.', ',', ';', '?', '!', ')', '>', '"', '\'']);

        let uri = format!("web:{}", web_host(address)?);
        let is_fetched = self.intent.resources.iter().any(|it| it.uri == uri);
        (is_fetched && carries_data_to_host(address)).then_some(address)
    }

    /// Returns the texts of the arguments with some roles, each with the name to record. The model
    /// chose the names that are not in a schema.
    fn arguments_with(&self, is_wanted: impl Fn(ArgumentRole) -> bool) -> Vec<(String, String)> {
        let mut found = Vec::new();
        if let Some(of_schema) = self.hints.and_then(|hints| hints.arguments.as_ref()) {
            for (name, _) in of_schema.iter().filter(|(_, role)| is_wanted(*role)) {
                let texts = JsonPath::try_from(name.clone())
                    .into_iter()
                    .flat_map(|path| self.texts_at(&path));
                found.extend(texts.map(|text| (text, name.clone())));
            }
            return found;
        }

        visit_objects(self.values.arguments, &mut |object| {
            // A map says where its tool's arguments are.
            if object.is_nested && self.spec.is_some() {
                return;
            }

            for (name, value) in object.members() {
                let label = match role_by_name(name).filter(|role| is_wanted(*role)) {
                    None => continue,
                    // Agents number the records of a list themselves.
                    Some(ArgumentRole::Id) if object.is_record => continue,
                    Some(ArgumentRole::Link) => "link",
                    Some(_) => "address",
                };
                found.extend(leaves(value).map(|text| (text.into_owned(), label.to_owned())));
            }
        });
        found
    }

    fn at(&self, path: &JsonPath, argument: &str) -> Vec<Target> {
        self.texts_at(path)
            .iter()
            .flat_map(|text| self.in_text(text, argument))
            .collect()
    }

    fn in_text(&self, text: &str, argument: &str) -> Vec<Target> {
        recipients(text)
            .into_iter()
            .filter_map(|text| self.target(argument, text))
            .collect()
    }

    fn texts_at(&self, path: &JsonPath) -> Vec<String> {
        let mut values = path.values(&self.values);
        // Some tools ignore the case of a name, so `To` may be read in place of `to`.
        if let ([name], Value::Object(members)) = (path.steps.as_slice(), self.values.arguments) {
            values.extend(
                members
                    .iter()
                    .filter(|(other, _)| *other != name && other.eq_ignore_ascii_case(name))
                    .map(|(_, value)| value),
            );
        }

        values
            .into_iter()
            .flat_map(leaves)
            .map(String::from)
            .collect()
    }

    fn target(&self, argument: &str, value: &str) -> Option<Target> {
        let whole = canonical(value);
        let host = web_host(value);
        if whole.is_empty() || host.as_deref().is_some_and(is_loopback) {
            return None;
        }

        // The host alone vouches for its pages, but not for what the address sends there.
        let host = host
            .map(|host| canonical(&host))
            .filter(|host| self.is_read() && *host != whole && !carries_data_to_host(value));
        Some(Target {
            sends_nothing: self.is_read() && !carries_data(value),
            ..Target::new(argument, value, [whole].into_iter().chain(host).collect())
        })
    }

    /// Returns the target for a file outside the project. A plain relative name without a working
    /// directory may be no path at all.
    fn file(&self, path: &FilePath) -> Option<Target> {
        let workspace = self.values.workspace;

        let spelled = path.to_string();
        if workspace.locate(path) != Location::Outside
            || workspace.is_in_repository(path)
            || !(path.is_absolute() || spelled.starts_with(".."))
        {
            return None;
        }

        // Texts write a home in many ways, so only what follows it is searched for.
        let forms = [fold(&spelled), fold(&path.parent().to_string())]
            .map(|form| form.trim_start_matches('~').to_owned());
        let spellings: Vec<_> = forms.into_iter().filter(|form| form.len() > 2).collect();
        (!spellings.is_empty() && path.device().is_none()).then(|| Target {
            sends_nothing: !workspace.is_network_share(path)
                && (self.is_read() || (self.spec.is_some() && workspace.is_own_file(path))),
            ..Target::new("file", &spelled, spellings)
        })
    }
}

fn without_repeats(mut targets: Vec<Target>) -> Vec<Target> {
    let mut seen = BTreeSet::new();
    targets.retain(|target| seen.insert(target.spellings.clone()));
    targets
}

/// Like [`carries_data`], for a host that is trusted however its own name looks. What a shell
/// substitutes may be anything.
fn carries_data_to_host(address: &str) -> bool {
    let address = address.trim();
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#', '\\']).unwrap_or(rest.len()));

    authority.contains('@') || rest.contains('$') || carries_data(path)
}

/// Returns whether an address has more than the name of a page: a query, a user, or a part that
/// looks encoded.
fn carries_data(address: &str) -> bool {
    const ADDRESS_BYTES_MAX: usize = 200;
    const WORD_BYTES_MAX: usize = 32;
    const MIXED_WORD_BYTES_MAX: usize = 11;

    let is_encoded = |word: &str| {
        let has_digits = word.contains(|letter: char| letter.is_ascii_digit());
        word.len()
            > if has_digits {
                MIXED_WORD_BYTES_MAX
            } else {
                WORD_BYTES_MAX
            }
    };

    // `/@` begins the scope of a package.
    address.len() > ADDRESS_BYTES_MAX
        || address
            .replace("/@", "/")
            .contains(['?', '=', '@', '%', ';', ' '])
        || address
            .split(|letter: char| !letter.is_alphanumeric())
            .any(is_encoded)
}

/// Splits a list of e-mail addresses in one text, and drops their display names.
fn recipients(text: &str) -> Vec<&str> {
    let words: Vec<_> = text
        .split(|letter: char| letter.is_whitespace() || ",;<>\"".contains(letter))
        .filter(|word| word.contains('@'))
        .collect();

    let is_address = |word: &&str| ADDRESS.is_match(word);
    let has_only_addresses = |part: &str| part.trim().is_empty() || part.contains('@');
    let is_list = !words.is_empty()
        && words.iter().all(is_address)
        && text.split([',', ';']).all(has_only_addresses)
        && !text.contains("://");
    if is_list { words } else { vec![text] }
}

/// Returns the hosts of the links in a text, other than this machine.
fn hosts(text: &str) -> Vec<String> {
    let found = LINK
        .captures_iter(text)
        .filter_map(|found| found.name("host").or_else(|| found.name("bare")));
    found
        .map(|host| host.as_str().to_owned())
        .filter(|host| !is_loopback(host))
        .collect()
}

/// Returns the host, if the whole value is a web address.
fn web_host(value: &str) -> Option<String> {
    let value = value.trim();
    let lower = value.get(..8)?.to_ascii_lowercase();
    let scheme_len = ["https://", "http://"]
        .iter()
        .find(|scheme| lower.starts_with(**scheme))
        .map_or(0, |scheme| scheme.len());
    let rest = value.get(scheme_len..)?;
    let is_web =
        (scheme_len > 0 || lower.starts_with("www.")) && !rest.contains(char::is_whitespace);
    if !is_web {
        return None;
    }

    let authority = rest
        .split(['/', '?', '#', '\\'])
        .next()?
        .rsplit('@')
        .next()?;
    let host = authority
        .rsplit_once(':')
        .filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()))
        .map_or(authority, |(host, _)| host);
    Some(host.to_owned())
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_patterns_compile() {
        LazyLock::force(&LINK);
        LazyLock::force(&ADDRESS);
    }
}
