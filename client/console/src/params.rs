//! The parameters of a URL query string or a form.

use std::fmt;

use anyhow::{Context as _, Result, anyhow};

/// An empty field counts as absent: forms send those too.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct QueryParams(pub(crate) Vec<(String, String)>);

impl QueryParams {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(
            form_urlencoded::parse(encoded)
                .into_owned()
                .filter(|(_, value)| !value.is_empty())
                .collect(),
        )
    }

    pub(crate) fn single(name: &str, value: impl fmt::Display) -> Self {
        Self::default().and(name, value)
    }

    pub(crate) fn and(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.0.extend(
            Some((name.to_owned(), value.to_string())).filter(|(_, value)| !value.is_empty()),
        );
        self
    }

    pub(crate) fn without(&self, names: &[&str]) -> Self {
        Self(
            self.0
                .iter()
                .filter(|(name, _)| !names.contains(&name.as_str()))
                .cloned()
                .collect(),
        )
    }

    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        self.0
            .iter()
            .filter(|(of, _)| of == name)
            .map(|(_, value)| value.clone())
            .collect()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(of, _)| of == name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    pub(crate) fn needed(&self, name: &str) -> Result<&str> {
        self.get(name)
            .with_context(|| format!("the field \"{name}\" is missing"))
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>> {
        self.get(name)
            .map(|text| {
                text.trim()
                    .parse()
                    .map_err(|_| anyhow!("the field \"{name}\" must be a whole number"))
            })
            .transpose()
    }

    /// Looks a value up among named choices, ignoring case.
    pub(crate) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let find = |text: &str| {
            choices
                .iter()
                .find(|(choice, _)| choice.eq_ignore_ascii_case(text))
                .map(|(_, value)| *value)
        };
        self.get(name)
            .map(|text| {
                find(text).with_context(|| format!("the field \"{name}\" has an unknown value"))
            })
            .transpose()
    }

    /// Parses a time into Unix nanoseconds. A time without a zone is in UTC.
    pub(crate) fn time(&self, name: &str) -> Result<Option<u64>> {
        self.get(name)
            .map(|text| {
                proofline_views::clock::parse_time(text).with_context(|| {
                    format!("the field \"{name}\" must be a time, such as 2026-07-01T02:00")
                })
            })
            .transpose()
    }

    /// Returns a time in RFC 3339, also one that is given as `24h`. Empty if there is none.
    pub(crate) fn fixed_time(&self, name: &str) -> String {
        let time = self.time(name).ok().flatten();
        time.map(proofline_verifier::format_rfc3339)
            .unwrap_or_default()
    }

    /// Reads the end of a period. An empty period is refused, because it would look like a quiet one.
    pub(crate) fn end_time(&self) -> Result<Option<u64>> {
        let to = self.time("to")?;
        if let Some((to, from)) = to.zip(self.time("from")?) {
            anyhow::ensure!(
                to > from,
                "the field \"to\" must be after the field \"from\""
            );
        }
        Ok(to)
    }
}

impl fmt::Display for QueryParams {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(
            &form_urlencoded::Serializer::new(String::new())
                .extend_pairs(&self.0)
                .finish(),
        )
    }
}

/// Returns the address if it is a local path, else `/`. Prevents open redirects.
pub(crate) fn local(address: &str) -> &str {
    let page = address
        .split('?')
        .next()
        .and_then(|path| path.strip_prefix('/'));
    let stays = page.is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_lowercase()))
        && address.bytes().all(|byte| byte.is_ascii_graphic());
    if stays { address } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_urls_are_kept() {
        for away in [
            "//a.example",
            "/\\a.example",
            "https://a.example/",
            "/\t/a.example",
            "/entry?a\r\nb: c",
            "",
        ] {
            assert_eq!(local(away), "/");
        }
        assert_eq!(
            local("/incident?ledger=a.example/log&entry=7"),
            "/incident?ledger=a.example/log&entry=7"
        );
    }
}
