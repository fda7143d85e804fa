//! Redacts e-mail addresses: telemetry is full of them, and they must not enter an append-only log.

use std::path::Path;

use anyhow::{Context as _, Result};
use proofline_client::{IfExists, write_file};
use proofline_proto::v1;
use proofline_tools::Pseudonyms;
use prost::Message as _;
use serde_json::Value;

const AT_IN_URI: &str = "%40";

/// Replaces e-mail addresses with pseudonyms. The same address always gets the same pseudonym.
#[derive(Debug)]
pub(crate) struct EmailRedactor(Pseudonyms);

impl EmailRedactor {
    /// Reads the key of the pseudonyms, or makes one.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let place = || path.display().to_string();
        if !path.exists() {
            let mut key = [0; 32];
            getrandom::fill(&mut key).context("the system has no random numbers")?;
            write_file(path, hex::encode(key).as_bytes(), IfExists::Kept).with_context(place)?;
        }
        let text = std::fs::read_to_string(path).with_context(place)?;
        let key =
            hex::decode(text.trim()).ok().and_then(|key| key.try_into().ok()).with_context(|| format!("{} is not a key file", place()))?;
        Ok(Self(Pseudonyms::Keyed(Box::new(key))))
    }

    /// Redacts the addresses in all strings of an event.
    pub(crate) fn redact(&self, event: v1::Event) -> Result<v1::Event> {
        let bytes = event.encode_to_vec();
        if !bytes.contains(&b'@') && !bytes.windows(AT_IN_URI.len()).any(|it| it == AT_IN_URI.as_bytes()) {
            return Ok(event);
        }
        let mut form = proofline_forms::to_json("Event", &event)?;
        self.redact_json(&mut form);
        Ok(proofline_forms::from_json("Event", &form)?)
    }

    fn redact_json(&self, form: &mut Value) {
        match form {
            Value::String(text) if text.contains('@') || text.contains(AT_IN_URI) => *text = self.redact_text(text),
            Value::Array(items) => items.iter_mut().for_each(|it| self.redact_json(it)),
            Value::Object(members) => members.values_mut().for_each(|it| self.redact_json(it)),
            _ => (),
        }
    }

    fn redact_text(&self, text: &str) -> String {
        let ends = |it: char| !it.is_alphanumeric() && !"._%+-@".contains(it);
        let hidden = |part: &str| {
            let word = part.trim_end_matches(ends);
            let plain = word.replace(AT_IN_URI, "@");
            if is_address(&plain) { part.replacen(word, &self.0.subject("", &plain), 1) } else { part.to_owned() }
        };
        text.split_inclusive(ends).map(hidden).collect()
    }
}

fn is_address(word: &str) -> bool {
    word.split_once('@').is_some_and(|(name, host)| !name.is_empty() && host.trim_matches('.').contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_anywhere_becomes_the_same_pseudonym() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pseudonym.key");
        let hide = |event: &v1::Event| EmailRedactor::open(&path).unwrap().redact(event.clone()).unwrap();
        let intent = |uri: &str| v1::ActionIntent {
            resources: vec![v1::Resource { uri: uri.to_owned(), ..Default::default() }],
            ..Default::default()
        };
        let event = |subject: &str, uri: &str| v1::Event {
            event_id: vec![b'@'; 16],
            attribution: Some(v1::Attribution {
                initiator: Some(v1::Principal { subject: subject.to_owned(), ..Default::default() }),
                ..Default::default()
            }),
            body: Some(v1::event::Body::ActionIntent(intent(uri))),
            ..Default::default()
        };
        let hidden = hide(&event("dana@acme.example", "mailto:dana@acme.example?cc=kim@acme.example, file@home"));
        let subject = hidden.attribution.clone().unwrap().initiator.unwrap().subject;
        assert!(subject.starts_with("p-"), "{subject}");
        let text = format!("{hidden:?}");
        assert!(!text.contains("acme.example") && text.contains("file@home"), "{text}");
        assert_eq!(text.matches(&subject).count(), 2, "also after the key was read again");
        let in_uri = |user: &str| v1::Event { event_id: vec![0; 16], ..event("00u1", &format!("crm://users/{user}")) };
        assert_eq!(hide(&in_uri("dana%40acme.example")), in_uri(&subject));
        let without = event("00u1", "https://acme.example/@kim");
        assert_eq!(hide(&without), without);
    }
}
