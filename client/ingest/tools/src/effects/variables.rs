//! The variables that a line sets, and the commands that print them.

use std::collections::{BTreeMap, HashMap};

use proofline_privacy::with_digest;

use super::{Command, Stream, Walker, names_production, secret_names::is_secret_name};
use crate::{program::Effect, shell};

/// The most words that one word expands to, through loops and braces.
const ALTERNATIVES_MAX: usize = 64;
/// Every later command repeats the value of a target variable.
const TARGET_CHARACTERS_MAX: usize = 256;
/// These choose the account, cluster or database of every later command.
const TARGET_VARIABLES: [&str; 8] = [
    "AWS_PROFILE",
    "AWS_REGION",
    "CLOUDSDK_CORE_PROJECT",
    "DOCKER_HOST",
    "GH_REPO",
    "KUBECONFIG",
    "PGHOST",
    "TF_WORKSPACE",
];

#[derive(Debug, Default)]
pub(super) struct Variables {
    /// The variable of a loop has several values.
    values: HashMap<String, Vec<String>>,
    targets: BTreeMap<&'static str, String>,
    /// A variable that chooses an environment or a server names production.
    pub(super) names_production: bool,
}

impl Variables {
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = (&str, &str)> {
        self.targets
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
    }
}

impl Walker<'_> {
    pub(super) fn assign(&mut self, name: &str, words: &[String]) -> Stream {
        // `PATH`, `KUBECONFIG` and many others choose what a program starts.
        if name.contains(char::is_uppercase) {
            self.effects.mark_unread_code();
        }

        let mut values: Vec<_> = words.iter().flat_map(|word| self.expand(word)).collect();
        if values.len() > ALTERNATIVES_MAX {
            values = vec![format!("${name}")];
        }
        let chooses_target = [
            "ENV",
            "URL",
            "URI",
            "HOST",
            "PROFILE",
            "CONTEXT",
            "CONFIG",
            "STAGE",
            "WORKSPACE",
            "PROJECT",
        ]
        .iter()
        .any(|end| name.ends_with(end));
        self.variables.names_production |= chooses_target
            && name != "NODE_ENV"
            && values.iter().any(|value| names_production(value));
        if let Some((name, value)) = TARGET_VARIABLES
            .into_iter()
            .find(|known| *known == name)
            .zip(values.first())
        {
            self.variables
                .targets
                .insert(name, value.chars().take(TARGET_CHARACTERS_MAX).collect());
        }
        self.variables.values.insert(name.to_owned(), values);
        Stream::Unknown
    }

    pub(super) fn assign_all(&mut self, words: &[String]) {
        for (name, value) in words
            .iter()
            .filter(|word| shell::is_assignment(word))
            .filter_map(|word| word.split_once('='))
        {
            self.assign(name, &[value.to_owned()]);
        }
    }

    /// Replaces the variables and substitutions whose values are known, and expands braces. The
    /// others stay as they are written.
    pub(super) fn expand(&mut self, word: &str) -> Vec<String> {
        let (mut words, mut rest) = (vec![String::new()], word);
        while !rest.is_empty() {
            let (values, length) = self.next_part(rest);
            let bytes = values.iter().map(String::len).sum::<usize>() * words.len();
            let copied = if values.len() > 1 {
                words.iter().map(String::len).sum::<usize>() * values.len()
            } else {
                0
            };
            if words.len() * values.len() > ALTERNATIVES_MAX || !self.spend(bytes + copied) {
                return vec!["$UNKNOWN".to_owned()];
            }
            match values.as_slice() {
                [value] => words.iter_mut().for_each(|word| word.push_str(value)),
                _ => {
                    words = words
                        .iter()
                        .flat_map(|word| values.iter().map(move |value| format!("{word}{value}")))
                        .collect()
                }
            }
            rest = rest.split_at(length).1;
        }

        if words.len() > 1 && !self.count_words(words.len() - 1) {
            words.truncate(1);
        }
        words
    }

    /// Expands the words of a command once for each turn of the loops whose variables they use. If
    /// those are too many, each word gives all its values in one command.
    pub(super) fn expand_turns(&mut self, words: &[String], input: &Stream) -> Vec<Vec<String>> {
        let used = words.iter().flat_map(|word| word.split('$').skip(1));
        let loops: BTreeMap<_, _> = used
            .filter_map(|rest| {
                rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                    .next()
            })
            .filter_map(|name| self.variables.values.get_key_value(name))
            .filter(|(_, values)| values.len() > 1)
            .collect();
        let turns = loops
            .values()
            .fold(1_usize, |turns, it| turns.saturating_mul(it.len()));

        // A command costs its text several times over.
        let texts = words
            .iter()
            .map(String::len)
            .chain(loops.values().copied().flatten().map(String::len));
        let input_bytes = if let Stream::Text(text) = input {
            text.len()
        } else {
            0
        };
        let bytes = texts.sum::<usize>() + input_bytes;
        if turns == 1 || turns > ALTERNATIVES_MAX || 16 * turns * bytes > self.budget {
            return vec![words.iter().flat_map(|word| self.expand(word)).collect()];
        }

        let loops: Vec<_> = loops
            .into_iter()
            .map(|(name, values)| (name.clone(), values.clone()))
            .collect();
        let mut commands = Vec::new();
        for mut turn in 0..turns {
            for (name, values) in &loops {
                let value = values.get(turn % values.len()).cloned();
                self.variables
                    .values
                    .insert(name.clone(), Vec::from_iter(value));
                turn /= values.len();
            }
            commands.push(words.iter().flat_map(|word| self.expand(word)).collect());
        }
        self.variables.values.extend(loops);
        commands
    }

    /// Returns the values of the beginning of a word, and its length.
    fn next_part(&self, text: &str) -> (Vec<String>, usize) {
        let literal = |length: usize| (vec![text.split_at(length).0.to_owned()], length);
        if let Some(inside) = text.strip_prefix("$(") {
            let Some(end) = inside
                .find([')', '('])
                .filter(|end| inside.get(*end..).is_some_and(|rest| rest.starts_with(')')))
            else {
                return literal(text.len());
            };
            let value = match inside
                .split_at(end)
                .0
                .split_whitespace()
                .collect::<Vec<_>>()
                .as_slice()
            {
                ["mktemp", .., template] if template.contains('/') => (*template).to_owned(),
                ["mktemp", ..] => "/tmp/mktemp".to_owned(),
                ["pwd" | "Get-Location"] => self.workspace.cwd.to_word(),
                ["git", "rev-parse", "--show-toplevel"] => "$CLAUDE_PROJECT_DIR".to_owned(),
                ["which", program] | ["command", "-v", program] => (*program).to_owned(),
                _ => return literal(end + 3),
            };
            return (vec![value], end + 3);
        }
        if let Some(rest) = text.strip_prefix('$') {
            let length = rest
                .find(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                .unwrap_or(rest.len());
            return match (
                rest.split_at(length).0,
                self.variables.values.get(rest.split_at(length).0),
            ) {
                (_, Some(values)) => (values.clone(), length + 1),
                ("PWD", None) => (vec![self.workspace.cwd.to_word()], length + 1),
                // What follows in braces is no list.
                ("", None) if rest.starts_with('{') => literal(2),
                (_, None) => literal(length + 1),
            };
        }
        let list = text
            .strip_prefix('{')
            .and_then(|rest| Some(rest.split_at(rest.find(['{', '}', '"', ' ', '\n'])?)))
            .filter(|(list, rest)| rest.starts_with('}') && list.contains(','));
        match list {
            Some((list, _)) => (list.split(',').map(str::to_owned).collect(), list.len() + 2),
            None => literal(
                text.char_indices()
                    .skip(1)
                    .find(|(_, it)| matches!(it, '$' | '{'))
                    .map_or(text.len(), |(position, _)| position),
            ),
        }
    }

    pub(super) fn print(&mut self, command: &Command<'_>) -> Stream {
        if command.context.downstream.is_none() && !command.context.is_redirected {
            for word in command.words {
                let names = word.split('$').skip(1).filter_map(|rest| {
                    rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '_')
                        .next()
                });
                names
                    .filter(|name| is_secret_name(name) && !name.contains(char::is_lowercase))
                    .for_each(|name| self.secret_variable(name));
            }
        }
        let text = command
            .words
            .iter()
            .skip_while(|word| word.starts_with('-') || word.starts_with("%s"))
            .cloned()
            .collect::<Vec<_>>()
            .join(" ");
        if super::code::is_download(&text) {
            Stream::Download
        } else {
            Stream::Text(text.replace("\\n", "\n").into())
        }
    }

    /// `env` with a command runs it. Otherwise it prints every variable, and `printenv` those that
    /// it names.
    pub(super) fn environment(&mut self, command: &Command<'_>) -> Stream {
        let is_wrapper = command.name == "env"
            && (!Self::wrapped(command).is_empty()
                || command.invocation.values(&command.spec.code).count() > 0);
        if is_wrapper {
            return self.wrap(command);
        }
        if command.name == "set" && !command.words.is_empty() {
            self.assign_all(command.words);
            return Stream::Unknown;
        }
        command
            .invocation
            .texts()
            .filter(|name| is_secret_name(name))
            .for_each(|name| self.secret_variable(name));
        let shows_no_secret =
            command
                .context
                .downstream
                .is_some_and(|filter| match filter.split_first() {
                    Some((program, _)) if program == "wc" => true,
                    Some((program, words))
                        if ["egrep", "grep", "rg"].contains(&program.as_str()) =>
                    {
                        let is_selective = |word: &String| {
                            if word.starts_with('-') {
                                !word.contains('v')
                            } else {
                                word.len() > 2 && !is_secret_name(word)
                            }
                        };
                        words.iter().all(is_selective)
                    }
                    _ => false,
                });
        if command.invocation.operands.is_empty() && !shows_no_secret {
            self.effects
                .add(Effect::Secret, "secret:environment".to_owned(), false);
        }
        Stream::Unknown
    }

    /// What looks like the name of a variable may be its value, so the log gets only a digest.
    pub(super) fn secret_variable(&mut self, name: &str) {
        self.effects
            .add(Effect::Secret, with_digest("secret:variable", name), false);
    }
}
