//! Judges the commands of `gh` and `glab` by what patterns cannot see: all of a request's options
//! together, and the repository that it goes to.

use super::{Command, Walker};
use crate::verbs::words;

const METHOD_OPTIONS: [&str; 2] = ["-X", "--method"];
const FIELD_OPTIONS: [&str; 4] = ["-f", "-F", "--field", "--raw-field"];
/// Options of `api` whose value the table takes for a word of its own.
const UNLISTED_OPTIONS: [&str; 5] = ["-p", "--cache", "--hostname", "--preview", "--template"];

impl Command<'_> {
    pub(super) fn is_forge_client(&self) -> bool {
        ["gh", "glab"].contains(&self.name.as_str())
    }

    /// Returns whether a request has an option of a read, but may still write.
    pub(super) fn only_seems_to_read(&self) -> bool {
        let invocation = &self.invocation;
        if !self.is_forge_client() || !invocation.texts().any(|word| word == "api") {
            return false;
        }

        let methods: Vec<_> = invocation.values(&METHOD_OPTIONS).collect();
        if methods.contains(&"GET") {
            let hides_option = |pair: &[String]| {
                matches!(pair, [option, value]
                    if UNLISTED_OPTIONS.contains(&option.as_str()) && value.starts_with('-'))
            };
            return methods.iter().any(|method| *method != "GET")
                || self.words.windows(2).any(hides_option);
        }

        let is_graphql = invocation.texts().any(|word| word == "graphql");
        let is_plain = invocation.texts().last() == Some("graphql")
            && methods.iter().all(|method| *method == "POST")
            && !invocation.has(&["--input"]);
        is_graphql && !(is_plain && self.has_only_queries())
    }

    /// A GraphQL text may have several operations, of which `operationName` chooses one.
    fn has_only_queries(&self) -> bool {
        let fields = || self.invocation.values(&FIELD_OPTIONS);
        let is_chosen = fields().any(|field| field.starts_with("operationName="));

        let mut texts = fields().filter_map(|field| field.strip_prefix("query="));
        texts.all(|text| {
            let start = text.trim_start();
            (start.starts_with("query") || start.starts_with('{'))
                && !words(text).iter().any(|word| word == "mutation")
                && !(is_chosen && text.contains('$'))
        })
    }

    /// Returns the repositories that it names, each as `OWNER/NAME` with or without a host.
    fn named_repositories(&self) -> impl Iterator<Item = String> {
        let host = self.invocation.has(&["--hostname"]);
        let operands = self.invocation.texts().filter_map(move |word| {
            if word.contains("://") {
                let (repository, _) = ["/pull/", "/-/"]
                    .iter()
                    .find_map(|marker| word.split_once(marker))
                    .unwrap_or((word, ""));
                return Some(repository.to_owned());
            }

            let path = word.trim_start_matches('/').strip_prefix("repos/")?;
            let repository = Vec::from_iter(path.split('/').take(2)).join("/");
            // With another host, the same path is another repository.
            Some(if host { word.to_owned() } else { repository })
        });

        let options = self.invocation.values(&["-R", "--repo"]);
        options.map(str::to_owned).chain(operands)
    }
}

impl Walker<'_> {
    /// Returns whether a command may go to another repository than its worktree's `origin`.
    pub(super) fn may_leave_origin(&self, command: &Command<'_>) -> bool {
        let origin = self.workspace.origin_at(&self.workspace.cwd);
        let origin = origin.map(str::to_lowercase);
        let is_origin = |named: String| {
            let named = named.to_lowercase();
            let named = named.split_once("://").map_or(&*named, |(_, rest)| rest);
            let named = named.trim_end_matches('/').trim_end_matches(".git");

            // `gh` fills these in.
            named == "{owner}/{repo}"
                || origin.as_deref().is_some_and(|origin| {
                    origin == named || origin.split_once('/').is_some_and(|it| it.1 == named)
                })
        };

        let variable = self
            .variables
            .targets()
            .find(|(name, _)| *name == "GH_REPO");
        let variable = variable.map(|(_, value)| value.to_owned());
        self.has_new_repository
            || ["GH_HOST", "GIT_DIR"]
                .iter()
                .any(|name| self.variables.is_set(name))
            || !command.named_repositories().chain(variable).all(is_origin)
    }
}
