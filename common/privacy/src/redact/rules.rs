//! The built-in rules, and the search for them. A rule's pattern is compiled and run only when one
//! of its keywords occurs.

use std::{ops::Range, sync::OnceLock};

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use regex::bytes::Regex;

use super::{
    evidence::Evidence,
    names::{KEYWORDS, NAMES},
    value,
    words::compile,
};

/// Tokens that their issuers made recognizable: kind, keywords, pattern. The secret is the first
/// group, or else the match. `START` is the start of a word, which may follow an escaped line
/// break.
const FORMATS: &[(&str, &str, &str)] = &[
    ("anthropic-key", "sk-ant-", r"sk-ant-[\w-]{20,}"),
    (
        "openai-key",
        "sk-",
        r"START(sk-(?:(?:proj|svcacct|admin|or-v1)-[\w-]{20,}|[A-Za-z0-9]{20,}))",
    ),
    (
        "aws-key",
        "akia asia",
        r"START((?:AKIA|ASIA)[A-Z0-9]{16})\b",
    ),
    (
        "github-token",
        "ghp_ gho_ ghu_ ghs_ ghr_ github_pat_",
        r"gh[pousr]_[A-Za-z0-9]{20,}|github_pat_\w{22,}",
    ),
    (
        "gitlab-token",
        "glpat- glrt- gldt- glptt-",
        r"gl(?:pat|rt|dt|ptt)-[\w-]{20,}(?:\.\w{2}\.\w{9})?",
    ),
    (
        "slack-token",
        "xox xapp-",
        r"(?:xox[abeprs]|xapp)-[0-9][A-Za-z0-9-]{10,}",
    ),
    (
        "webhook",
        "hooks.slack.com",
        r"hooks\.slack\.com/(?:services|workflows|triggers)/(?:[A-Z0-9]+/)+([A-Za-z0-9]{16,})",
    ),
    (
        "webhook",
        "/api/webhooks/",
        r"discord(?:app)?\.com/api/webhooks/[0-9]+/([\w-]{30,})",
    ),
    ("telegram-token", ":aa", r"[0-9]{8}:(AA[\w-]{30,})"),
    (
        "stripe-key",
        "k_live_ k_test_ whsec_",
        r"START([sr]k_(?:live|test)_[A-Za-z0-9]{16,}|whsec_[A-Za-z0-9]{24,})",
    ),
    (
        "google-key",
        "aiza ya29. gocspx-",
        r"AIza[\w-]{35}|ya29\.[\w.-]{20,}|GOCSPX-[\w-]{24,}",
    ),
    ("npm-token", "npm_", r"npm_[A-Za-z0-9]{36,}"),
    ("pypi-token", "pypi-ag", r"pypi-Ag[\w-]{40,}"),
    ("huggingface-token", "hf_", r"START(hf_[A-Za-z0-9]{30,})"),
    ("sendgrid-key", "sg.", r"START(SG\.[\w-]{20,}\.[\w-]{40,})"),
    ("vault-token", "hvs. hvb.", r"START(hv[sb]\.[\w-]{24,})"),
    ("docker-token", "dckr_", r"dckr_[po]at_[\w-]{24,}"),
    ("digitalocean-token", "_v1_", r"do[opr]_v1_[0-9a-f]{64}"),
    (
        "shopify-token",
        "shpat_ shpss_ shpca_",
        r"shp(?:at|ss|ca)_[0-9a-fA-F]{32}",
    ),
    ("databricks-token", "dapi", r"START(dapi[0-9a-f]{32})"),
    (
        "grafana-token",
        "glsa_ glc_",
        r"START(glsa_\w{32,}|glc_[A-Za-z0-9+/=]{32,})",
    ),
    ("atlassian-token", "atatt", r"ATATT[\w=-]{40,}"),
    ("linear-key", "lin_api_", r"lin_api_[A-Za-z0-9]{32,}"),
    ("groq-key", "gsk_", r"START(gsk_[A-Za-z0-9]{40,})"),
    ("tailscale-key", "tskey-", r"tskey-[a-z]+-[A-Za-z0-9-]{20,}"),
    (
        "age-key",
        "age-secret-key-",
        r"AGE-SECRET-KEY-1[A-Z0-9]{50,}",
    ),
    ("jwt", "eyj", r"eyJ[\w-]{8,}\.[\w-]{8,}\.[\w.-]*[\w-]"),
];

/// Text that a secret follows: kind, keywords, pattern. `ARGS` is the rest of one command, up to a
/// space.
const PREFIXES: &[(&str, &str, &str)] = &[
    (
        "token",
        "authorization",
        r#"(?i)authorization\\*["']?\]?[ \t]*[:=,][ \t]*\\*["']?(?:basic|bearer|bot|negotiate|ssws|token|apikey) +"#,
    ),
    (
        "password",
        "mysql mariadb",
        r"\b(?:mysql|mariadb)[a-z-]*ARGS-p",
    ),
    ("password", "sshpass", r"\bsshpass +-p *"),
    (
        "password",
        "login mongo",
        r"\b(?:(?:docker|podman|az|oc|registry) login|mongo(?:sh|dump|restore|export|import)?)ARGS-p +",
    ),
    ("password", "redis-cli", r"\bredis-cliARGS-a +"),
    ("password", "sqlcmd zip", r"\b(?:sqlcmd|zip|unzip)ARGS-P *"),
    ("password", "ldap", r"\bldap[a-z]+ARGS-w +"),
    (
        "password",
        "curl",
        r#"\bcurlARGS(?:-[a-zA-Z]*[uU] *|--(?:proxy-)?user[ =]+)["']?[\w.@%+${}-]*:"#,
    ),
    (
        "password",
        "machine",
        r"\bmachine[ \t]+[\w.-]+\s+login[ \t]+[\w.@+-]+\s+password[ \t]+",
    ),
    (
        "password",
        "identified password",
        r"(?i)\b(?:identified(?: with \w+)? by|(?:with|encrypted|login) password) +\\?'",
    ),
    (
        "secret",
        "aws_se",
        r"\bset +aws_(?:secret_access_key|session_token) +",
    ),
    (
        "secret",
        "secret",
        r"\bgh +secret +setARGS(?:-b|--body)[ =]+",
    ),
    (
        "secret",
        "secret",
        r"\bkeyvault +secret +setARGS--value[ =]+",
    ),
    ("secret", "secret", r"--secret-(?:string|binary)[ =]+"),
];

/// What stands between a name and its value.
const SEPARATOR: &str = r#"(?:\\*["']\]?)?(?:[ \t]*(?::=|=>|[:=])[ \t]*|[ \t]+|>)"#;
/// `name: NAME` and `value:` in YAML, JSON, XML or flags, also with line numbers between them.
const PAIR: &str = concat!(
    r#"(?i)(?:name|key)\\*["']?(?:[ \t]*[:=][ \t]*| +)\\*["']?([\w./-]+)\\*["']?"#,
    r#"(?:[\s,]|\\[nrt])(?:[\s,0-9+:|-]|\\[nrt]|\xE2\x86\x92)*"#,
    r#"(?:--value +|\\*["']?(?:parameter)?value\\*["']?[ \t]*[:=][ \t]*)"#,
);
/// `the password for admin is`, `set the API key to`
const STATEMENT: &str = concat!(
    r"(?i)\b(pass(?:word|phrase|code)|secret|token|(?:api|access|license|secret) key)",
    r"(?: (?:for|of|on|to)(?: [\w.@'-]+){1,3}?)? (?:is|was|to)(?: now)?:? +`?",
);

/// The end of a label: `Access key:`, `**API key (staging):**`, `Token for CI:`
const LABEL: &str = concat!(
    r"(?i)\b(pass(?:word|phrase|code)|secret|token|credentials?|key)",
    r"(?: ?[0-9]| value| \([\w .-]{1,32}\)| (?:for|of)(?: [\w.@-]{1,32}){1,3})?",
    r#"[*`"'\\]{0,3}[ \t]*[:=]\*{0,2}[ \t]*(?:(?:\r?\n|\\n)[ \t]*)?(?:`|\*\*)?"#,
);

/// A secret that a rule found.
#[derive(Clone, Debug)]
pub(super) struct Secret<'r> {
    pub(super) range: Range<usize>,
    pub(super) kind: &'r str,
    pub(super) evidence: Evidence,
}

/// How the secret is found from a match.
#[derive(Clone, Copy, Debug)]
pub(super) enum Extraction {
    Format,
    /// An operator's pattern, with the group that it names.
    Pattern(Option<usize>),
    AfterPrefix,
    AfterName,
    AfterLabel,
    AfterPair,
    AfterStatement,
    AfterBearer,
    QueryValue,
    UriPassword,
    Cookies,
    PrivateKey,
}

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) kind: String,
    pub(super) keywords: Vec<String>,
    pub(super) pattern: String,
    /// Empty until a built-in rule first runs. An operator's rule has it from the start, because
    /// its pattern may be invalid.
    pub(super) regex: OnceLock<Regex>,
    pub(super) extraction: Extraction,
}

#[derive(Debug)]
pub(super) struct RuleSet {
    rules: Vec<Rule>,
    /// `None` if there are too many keywords: then every rule runs.
    keywords: Option<AhoCorasick>,
    /// The index of each keyword's rule.
    rule_of_keyword: Vec<usize>,
}

impl RuleSet {
    pub(super) fn built_in() -> Self {
        let names = format!(r#"(?:{NAMES}|(?i:key))[\w-]*{SEPARATOR}"#);
        let query = r"(?i)[?&#;](?:(?:[a-z-]+[_-])?(?:sig|signature|hmac|jwt)|auth|code|key|(?:j|php)?sess(?:ion)?id)=";
        let others = [
            (
                "private-key",
                "-----begin",
                r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----",
                Extraction::PrivateKey,
            ),
            (
                "password",
                "://",
                r#"://[^\s/?#"'<>\\`]*[:@]"#,
                Extraction::UriPassword,
            ),
            (
                "token",
                "sig= signature= hmac= jwt= auth= code= key= sessid= sessionid=",
                query,
                Extraction::QueryValue,
            ),
            ("secret", KEYWORDS, &names, Extraction::AfterName),
            ("secret", KEYWORDS, LABEL, Extraction::AfterLabel),
            ("secret", KEYWORDS, PAIR, Extraction::AfterPair),
            (
                "secret",
                "pass secret token key",
                STATEMENT,
                Extraction::AfterStatement,
            ),
            (
                "token",
                "bearer",
                r"(?i)\bbearer +",
                Extraction::AfterBearer,
            ),
            (
                "cookie",
                "cookie",
                r#"(?i)\bcookie\\*["']?: *\\*["']?[^\r\n"']*"#,
                Extraction::Cookies,
            ),
            (
                "cookie",
                "curl",
                r#"\bcurlARGS(?:-b|--cookie) +("[^"\n]*|'[^'\n]*|[^\s;]+)"#,
                Extraction::Cookies,
            ),
        ];

        let formats = FORMATS
            .iter()
            .map(|&(kind, keywords, pattern)| (kind, keywords, pattern, Extraction::Format));
        let prefixes = PREFIXES
            .iter()
            .map(|&(kind, keywords, pattern)| (kind, keywords, pattern, Extraction::AfterPrefix));

        let rules =
            formats
                .chain(prefixes)
                .chain(others)
                .map(|(kind, keywords, pattern, extraction)| Rule {
                    kind: kind.to_owned(),
                    keywords: keywords.split(' ').map(str::to_owned).collect(),
                    pattern: pattern
                        .replace("START", r"(?:\b|\\[nrt]|%[0-9A-F]{2})")
                        .replace("ARGS", r"(?: (?:[^\n;|&]|\\\n)*?)?? +"),
                    regex: OnceLock::new(),
                    extraction,
                });
        Self::new(rules.collect())
    }

    pub(super) fn new(rules: Vec<Rule>) -> Self {
        let keywords = || {
            rules
                .iter()
                .enumerate()
                .flat_map(|(index, rule)| rule.keywords.iter().map(move |keyword| (index, keyword)))
        };
        let mut builder = AhoCorasick::builder();
        builder
            .ascii_case_insensitive(true)
            .kind(Some(AhoCorasickKind::DFA));
        Self {
            keywords: builder.build(keywords().map(|(_, keyword)| keyword)).ok(),
            rule_of_keyword: keywords().map(|(index, _)| index).collect(),
            rules,
        }
    }

    pub(super) fn may_match(&self, bytes: &[u8]) -> bool {
        self.keywords
            .as_ref()
            .is_none_or(|keywords| keywords.is_match(bytes))
            || self.rules.iter().any(|rule| rule.keywords.is_empty())
    }

    pub(super) fn find<'r>(&'r self, text: &str, secrets: &mut Vec<Secret<'r>>) {
        if !self.may_match(text.as_bytes()) {
            return;
        }

        let mut should_run: Vec<bool> = self
            .rules
            .iter()
            .map(|rule| rule.keywords.is_empty() || self.keywords.is_none())
            .collect();
        let found_keywords = self
            .keywords
            .iter()
            .flat_map(|keywords| keywords.find_overlapping_iter(text));
        for keyword in found_keywords {
            if let Some(index) = self.rule_of_keyword.get(keyword.pattern().as_usize())
                && let Some(runs) = should_run.get_mut(*index)
            {
                *runs = true;
            }
        }

        for (rule, runs) in self.rules.iter().zip(should_run) {
            if runs {
                rule.find(text, secrets);
            }
        }
    }
}

impl Rule {
    fn find<'r>(&'r self, text: &str, secrets: &mut Vec<Secret<'r>>) {
        let regex = self.regex.get_or_init(|| {
            compile(&self.pattern)
                .expect("only the constant, built-in patterns are compiled this late")
        });
        let mut add = |range: Range<usize>, kind, evidence| {
            // Patterns match bytes, so a match may start or end inside a character.
            let range = text.floor_char_boundary(range.start)..text.ceil_char_boundary(range.end);
            secrets.extend((!range.is_empty()).then_some(Secret {
                range,
                kind,
                evidence,
            }));
        };
        let kind = self.kind.as_str();

        // These rules match the secret itself.
        if let Extraction::Format | Extraction::Pattern(_) = self.extraction {
            for groups in regex.captures_iter(text.as_bytes()) {
                let first = || {
                    groups
                        .iter()
                        .skip(1)
                        .flatten()
                        .find(|group| !group.is_empty())
                        .or(groups.get(0))
                };
                let (secret, evidence) = match self.extraction {
                    Extraction::Pattern(Some(group)) => (groups.get(group), Evidence::Pattern),
                    Extraction::Pattern(None) => (first(), Evidence::Pattern),
                    _ => (first(), Evidence::Format),
                };
                if let Some(secret) = secret {
                    add(secret.range(), kind, evidence);
                }
            }
            return;
        }

        // The others only locate it, and the scanner reads the value.
        let mut scanner = value::Scanner::new(text);
        for found in regex.find_iter(text.as_bytes()).map(|found| found.range()) {
            if scanner.has_passed(found.start) {
                continue;
            }

            // Few rules need a group, and finding one is slower than finding the match.
            let group = || {
                let group = regex
                    .captures(text.as_bytes().get(found.clone())?)?
                    .get(1)?;
                Some(found.start + group.start()..found.start + group.end())
            };
            let name = || text.get(group()?);

            let mut ranges = Vec::new();
            let mut named = None;
            match self.extraction {
                Extraction::AfterPrefix => ranges.extend(scanner.after_prefix(found.end)),
                Extraction::AfterBearer => ranges.extend(scanner.after_bearer(found.end)),
                Extraction::QueryValue => ranges.extend(scanner.query_value(found)),
                Extraction::UriPassword => ranges.extend(scanner.uri_password(found.start)),
                Extraction::Cookies => {
                    ranges.extend(value::cookies(text, group().unwrap_or(found)));
                }
                Extraction::AfterName => named = scanner.after_name(found),
                Extraction::AfterLabel => {
                    named = group().and_then(|noun| scanner.after_label(noun.end, found.end));
                }
                Extraction::AfterPair => {
                    named = name().and_then(|name| scanner.after_pair(name, found.end));
                }
                Extraction::AfterStatement => {
                    named = name().and_then(|noun| scanner.after_statement(noun, found.end));
                }
                Extraction::PrivateKey => {
                    for range in scanner.private_key(found.end) {
                        add(range, kind, Evidence::Format);
                    }
                }
                Extraction::Format | Extraction::Pattern(_) => (),
            }

            for range in ranges {
                add(range, kind, Evidence::Position);
            }
            if let Some(secret) = named {
                add(secret.range, secret.kind, secret.evidence);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_built_in_pattern_compiles() {
        let set = RuleSet::built_in();
        assert!(set.keywords.is_some());
        set.rules
            .iter()
            .for_each(|rule| drop(compile(&rule.pattern).unwrap()));
    }
}
