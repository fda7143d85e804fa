//! Reads the members of a record.

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use serde_json::Value;

use crate::record::RecordError;

/// A part of a record, or null if it is absent.
#[derive(Clone, Copy)]
pub(crate) struct Fields<'a>(pub(crate) &'a Value);

impl<'a> Fields<'a> {
    /// Query services change the case of names.
    pub(crate) fn member(self, name: &str) -> Self {
        let mut members = self.0.as_object().into_iter().flatten();
        let in_any_case = || Some(members.find(|(key, _)| key.eq_ignore_ascii_case(name))?.1);
        Self(
            self.0
                .get(name)
                .or_else(in_any_case)
                .unwrap_or(&Value::Null),
        )
    }

    /// Follows a dotted path.
    pub(crate) fn at(self, path: &str) -> Self {
        path.split('.').fold(self, Self::member)
    }

    /// Fails if a member is there and is no object, so that it does not pass for an empty one.
    pub(crate) fn object(self, name: &'static str) -> Result<Self, RecordError> {
        let member = self.member(name);
        (member.0.is_object() || member.0.is_null())
            .then_some(member)
            .ok_or(RecordError::Field(name))
    }

    pub(crate) fn has(self, path: &str) -> bool {
        !self.at(path).0.is_null()
    }

    pub(crate) fn text(self, path: &str) -> Option<&'a str> {
        self.at(path).as_text()
    }

    pub(crate) fn first_text(self, paths: &[&str]) -> Option<&'a str> {
        paths.iter().find_map(|path| self.text(path))
    }

    /// Returns a text that is not empty, also from a list of them.
    pub(crate) fn as_text(self) -> Option<&'a str> {
        self.0
            .get(0)
            .unwrap_or(self.0)
            .as_str()
            .filter(|text| !text.is_empty())
    }

    pub(crate) fn list(self, path: &str) -> impl Iterator<Item = Self> + use<'a> {
        self.at(path).0.as_array().into_iter().flatten().map(Self)
    }

    pub(crate) fn number(self, path: &str) -> Option<u64> {
        self.at(path)
            .0
            .as_u64()
            .or_else(|| self.text(path)?.parse().ok())
    }

    pub(crate) fn flag(self, path: &str) -> Option<bool> {
        self.at(path)
            .0
            .as_bool()
            .or_else(|| self.text(path)?.parse().ok())
    }

    /// Reads the first of these that is a time after 1970. One without a zone is in UTC.
    pub(crate) fn unix_ns(self, paths: &[&str]) -> Option<u64> {
        paths.iter().find_map(|path| {
            let text = self.text(path)?;
            let time = text
                .parse::<Timestamp>()
                .ok()
                .or_else(|| without_zone(text))?;
            u64::try_from(time.as_nanosecond())
                .ok()
                .filter(|ns| *ns > 0)
        })
    }
}

fn without_zone(text: &str) -> Option<Timestamp> {
    // STS writes an expiry as in "Apr 6, 2025, 3:46:56 AM".
    let in_words = |_| DateTime::strptime("%b %d %Y %I:%M:%S %p", text.replace(',', ""));
    TimeZone::UTC
        .to_timestamp(text.parse().or_else(in_words).ok()?)
        .ok()
}
