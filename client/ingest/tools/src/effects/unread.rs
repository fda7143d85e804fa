//! Commands and code that cannot be read, and who answers for them.
//!
//! Invariant: doubt is the developer's own only while nothing points beyond their machine, or to a
//! command that would be denied.

use super::{
    Context, Walker, names_production,
    network::{host_of, is_local},
};
use crate::{
    program::Effect,
    verbs::{has, risk_by_name},
};

/// More words than these are not searched for a command.
const WORDS_MAX: usize = 256;

/// Words with which programs change other systems, or take encoded code.
const SUSPECT_WORDS: &str = "-ec -enc -encodedcommand apply push runas send upload";

impl Walker<'_> {
    /// Notes something that cannot be read, and that a second person must see.
    pub(super) fn not_understood(&mut self, why: &str) {
        self.unread(why, false);
    }

    pub(super) fn unread(&mut self, why: &str, is_local: bool) {
        self.effects.outline.is_unparsed = true;
        let uri = format!("command:not-understood/{}", why.replace(' ', "-"));
        self.add_doubt(Effect::NotUnderstood, uri, is_local);
    }

    pub(super) fn add_doubt(&mut self, effect: Effect, uri: String, is_local: bool) {
        self.record_owner(&uri, is_local);
        self.effects.add(effect, uri, false);
    }

    pub(super) fn record_owner(&mut self, uri: &str, is_local: bool) {
        if is_local {
            self.effects.own_commands.insert(uri.to_owned());
        } else {
            self.effects.may_be_shared = true;
        }
    }

    /// Guesses at the texts that something unread is given. Returns whether they name nothing remote or vital.
    pub(super) fn seems_local(&mut self, texts: &[impl AsRef<str>]) -> bool {
        let words = texts
            .iter()
            .flat_map(|text| text.as_ref().split_whitespace());
        let words: Vec<_> = words.take(WORDS_MAX + 1).map(str::to_owned).collect();
        if words.len() > WORDS_MAX || self.is_guessing || self.variables.names_production {
            return false;
        }

        let cwd = self.workspace.cwd.clone();
        self.guess(|walker| {
            for (position, word) in words.iter().enumerate() {
                walker.read_file(walker.workspace.resolve(word));

                let (_, rest) = words.split_at(position);
                if walker.is_command(rest) {
                    walker.run(rest, &Context::default());
                }
            }

            for line in texts
                .iter()
                .map(AsRef::as_ref)
                .filter(|text| text.contains(['|', ';', '&', '>']))
            {
                walker.subshell(line, walker.dialect);
            }
        });
        self.workspace.cwd = cwd;

        !words.iter().any(|word| self.is_suspect(word))
    }

    fn is_suspect(&self, word: &str) -> bool {
        let is_address = word.contains("://")
            || word
                .split_once('@')
                .is_some_and(|(user, _)| !user.is_empty());
        let is_verb = !word.contains(['/', '.']) && risk_by_name(word).is_some();
        let path = self.workspace.resolve(word);

        (is_address && !host_of(word).is_some_and(is_local))
            || is_verb
            || has(SUSPECT_WORDS, &word.to_lowercase())
            || names_production(word)
            || (self.workspace.is_vital(&path) && path != self.workspace.cwd)
    }
}
