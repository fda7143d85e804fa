//! The ways in which one name may be written in a log.

use proofline_privacy::{EventFilter, PseudonymKey, Redactor};

/// A name as the filter writes it now, and as earlier keys and releases wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spellings {
    clear: String,
    /// The current one first. Empty if the name needs no filtering, or there is no key.
    pseudonymous: Vec<String>,
}

impl Spellings {
    /// Returns the spellings of an id, such as a subject or a session id. `keys` start with the
    /// current one.
    pub fn for_id(redactor: &Redactor, keys: &[PseudonymKey], id: &str) -> Self {
        Self::build(redactor, keys, id, |filter| filter.id(id).into_owned())
    }

    /// Returns the spellings of any other text, such as a resource's URI.
    pub fn for_text(redactor: &Redactor, keys: &[PseudonymKey], text: &str) -> Self {
        Self::build(redactor, keys, text, |filter| {
            filter.text(text).into_owned()
        })
    }

    fn build(
        redactor: &Redactor,
        keys: &[PseudonymKey],
        clear: &str,
        spell: impl Fn(&EventFilter) -> String,
    ) -> Self {
        let mut spellings = Self {
            clear: clear.to_owned(),
            pseudonymous: Vec::new(),
        };
        for key in keys {
            let filter = EventFilter::new(redactor, key.clone());
            spellings.add(spell(&filter));
            spellings.add(filter.case_sensitive(clear).into_owned());
        }
        spellings
    }

    /// Adds the pseudonyms that imports give to this user of an issuer.
    pub fn with_imported(mut self, keys: &[PseudonymKey], issuer: &str) -> Self {
        for key in keys {
            self.add(key.subject(issuer, &self.clear));
        }
        self
    }

    /// Returns the name as it was given.
    pub fn clear(&self) -> &str {
        &self.clear
    }

    /// Returns the name as the filter writes it now.
    pub fn current(&self) -> &str {
        self.pseudonymous.first().unwrap_or(&self.clear)
    }

    /// Returns the spellings that hide the name, the current one first.
    pub fn pseudonymous(&self) -> &[String] {
        &self.pseudonymous
    }

    /// Returns every spelling: the current one first, and the clear one last.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        self.pseudonymous
            .iter()
            .chain([&self.clear])
            .map(String::as_str)
    }

    fn add(&mut self, spelling: String) {
        if spelling != self.clear && !self.pseudonymous.contains(&spelling) {
            self.pseudonymous.push(spelling);
        }
    }
}
