//! Looks for standing credentials, with which an agent's shell needs no access token.

use proofline_text::text_file::read_text;
use std::{env, io::ErrorKind, path::PathBuf};

use super::Check;
use crate::agent::home;

const NAME: &str = "Secrets";

const FILES: [&str; 7] = [
    ".aws/credentials",
    ".aws/sso/cache",
    ".azure/msal_token_cache.json",
    ".config/gcloud/credentials.db",
    ".config/gcloud/application_default_credentials.json",
    ".kube/cache/oidc-login",
    ".vault-token",
];
const VARIABLES: [&str; 4] = [
    "AWS_SECRET_ACCESS_KEY",
    "AZURE_CLIENT_SECRET",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "VAULT_TOKEN",
];
/// The keys with which a kubeconfig gives a user a credential, apart from a `command`.
const KUBECONFIG_KEYS: [&str; 6] = [
    "auth-provider",
    "client-key",
    "client-key-data",
    "password",
    "token",
    "tokenFile",
];

pub(super) fn check(audiences: &[String]) -> Check {
    let tokens = format!("The shell gets tokens for {}", audiences.join(", "));
    let home = match home() {
        Ok(home) => home,
        Err(error) => return Check::warning(NAME, format!("Not checked: {error:#}")),
    };

    let files = FILES.iter().map(|name| home.join(name));
    let paths = files
        .filter(|path| path.exists())
        .chain(kubeconfigs().into_iter().filter(may_have_credential));
    let variables = VARIABLES.iter().filter(|it| env::var_os(it).is_some());
    let found: Vec<_> = paths
        .map(|path| path.display().to_string())
        .chain(variables.map(|name| format!("${name}")))
        .collect();

    if found.is_empty() {
        let detail = format!("{tokens}. The usual places have no standing credential");
        return Check::passed(NAME, detail);
    }
    let detail = format!(
        "{tokens}, but can do without them: {}. Remove these, or hide them with the agent's sandbox",
        found.join(", ")
    );
    Check::warning(NAME, detail)
}

/// Returns the files that `KUBECONFIG` names, and the usual one, which stays in reach all the same.
pub(crate) fn kubeconfigs() -> Vec<PathBuf> {
    let named = env::var_os("KUBECONFIG").unwrap_or_default();
    let mut configs: Vec<_> = env::split_paths(&named).collect();
    configs.extend(home().map(|home| home.join(".kube/config")));
    configs.sort();
    configs.dedup();
    configs
}

/// A file that this user cannot open is out of the agent's reach too.
fn may_have_credential(kubeconfig: &PathBuf) -> bool {
    match read_text(kubeconfig) {
        Ok(text) => has_credential(&text),
        Err(error) => !matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::PermissionDenied
        ),
    }
}

/// Reads the keys of YAML and of JSON alike.
fn has_credential(kubeconfig: &str) -> bool {
    let members = kubeconfig.split(['\n', ',', '{']);
    members
        .filter_map(|it| it.split_once(':'))
        .any(|(key, value)| {
            let key = key.trim_matches(|it: char| it.is_whitespace() || "-\"'".contains(it));
            KUBECONFIG_KEYS.contains(&key)
                || (key == "command" && !value.contains("proofline-guard"))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_guards_plugin_is_no_standing_credential() {
        for (user, expected) in [
            ("user:\n  exec:\n    command: /bin/proofline-guard", false),
            ("user: {}\n# token: old", false),
            ("user:\r\n  token: abc\r\n", true),
            ("user:\n  client-key-data: abc", true),
            ("user: { exec: { args: [eks], command: aws } }", true),
            (r#"{"user":{"tokenFile":"/run/token"}}"#, true),
        ] {
            assert_eq!(has_credential(user), expected, "{user}");
        }
    }
}
