//! Timestamp authorities, which attest that a checkpoint existed at some time. RFC 3161.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use proofline_ledger::limits::{ACCESS_QUESTION_BYTES_MAX, ACCESS_TEXT_BYTES_MAX};
use proofline_verifier::{TimestampError, TimestampRequest, TimestampRoots};
use reqwest::Url;
use serde::Deserialize;
use thiserror::Error;

use crate::net::http_client::{HttpClient, HttpError};

const INTERVAL_DEFAULT_S: u64 = 3_600;
/// A report calls entries late if they wait a day for their timestamp.
const INTERVAL_MAX_S: u64 = 12 * 3_600;
const AUTHORITIES_MAX: usize = 8;

/// The table `[timestamps]` of the configuration.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TimestampsEntry {
    /// How often the leader records a timestamp of each authority, and a checkpoint that each
    /// witness has cosigned: 1 to 43,200. Default: 3,600.
    interval_s: Option<u64>,
    /// At most 8, the same on every node.
    #[serde(default)]
    authorities: Vec<AuthorityEntry>,
}

/// A timestamp authority as the configuration names it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AuthorityEntry {
    /// Its name in the log, and in metrics.
    name: String,
    /// Where it takes requests. Its answers are signed, so `http` will do.
    url: String,
    /// Its root certificates, in PEM. The node records only timestamps that they confirm.
    roots: PathBuf,
}

/// An error in the table `[timestamps]`.
#[derive(Debug, Error)]
pub enum TimestampConfigError {
    /// The interval is out of range.
    #[error("interval_s must be 1 to {INTERVAL_MAX_S}")]
    Interval,
    /// There are too many authorities.
    #[error("there are more than {AUTHORITIES_MAX} authorities")]
    TooMany,
    /// A name is invalid, or not unique.
    #[error(
        "each authority needs a name of its own, of 1 to {ACCESS_TEXT_BYTES_MAX} bytes: {0:?} is \
         none"
    )]
    Name(String),
    /// A URL is invalid.
    #[error("the URL of authority {0} must begin with http:// or https://")]
    Url(String),
    /// A file of roots cannot be read.
    #[error("cannot read {0}: {1}")]
    Read(PathBuf, #[source] io::Error),
    /// A file of roots has none.
    #[error("{0}: {1}")]
    Roots(PathBuf, #[source] TimestampError),
}

/// The validated settings.
#[derive(Clone, Debug)]
pub struct TimestampSettings {
    pub(crate) interval: Duration,
    pub(crate) authorities: Vec<Authority>,
}

/// A validated authority.
#[derive(Clone, Debug)]
pub(crate) struct Authority {
    pub(crate) name: String,
    url: Url,
    roots: TimestampRoots,
}

/// Why an authority gave no timestamp.
#[derive(Debug, Error)]
pub(crate) enum StampError {
    #[error(transparent)]
    NoAnswer(#[from] HttpError),
    #[error("it answered with HTTP status {0}")]
    Status(u16),
    #[error("its answer broke off, or has more than {ACCESS_QUESTION_BYTES_MAX} bytes")]
    Body,
    #[error(transparent)]
    Token(#[from] TimestampError),
    #[error("no random number: {0}")]
    Random(getrandom::Error),
}

impl TimestampsEntry {
    /// Checks the table, and reads its files. Relative paths begin at `base`.
    pub(crate) fn load(self, base: &Path) -> Result<TimestampSettings, TimestampConfigError> {
        let interval_s = self.interval_s.unwrap_or(INTERVAL_DEFAULT_S);
        if !(1..=INTERVAL_MAX_S).contains(&interval_s) {
            return Err(TimestampConfigError::Interval);
        }
        if self.authorities.len() > AUTHORITIES_MAX {
            return Err(TimestampConfigError::TooMany);
        }

        let mut names = BTreeSet::new();
        let mut authorities = Vec::new();
        for AuthorityEntry { name, url, roots } in self.authorities {
            let is_name = (1..=ACCESS_TEXT_BYTES_MAX).contains(&name.len())
                && !name.contains(char::is_control);
            if !is_name || !names.insert(name.clone()) {
                return Err(TimestampConfigError::Name(name));
            }

            let url = Url::parse(&url)
                .ok()
                .filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.ok_or_else(|| TimestampConfigError::Url(name.clone()))?;
            authorities.push(Authority {
                name,
                url,
                roots: read_roots(base.join(roots))?,
            });
        }
        Ok(TimestampSettings {
            interval: Duration::from_secs(interval_s),
            authorities,
        })
    }
}

fn read_roots(path: PathBuf) -> Result<TimestampRoots, TimestampConfigError> {
    match proofline_text::text_file::read_evidence(&path) {
        Ok(file) => {
            TimestampRoots::parse(&file).map_err(|error| TimestampConfigError::Roots(path, error))
        }
        Err(error) => Err(TimestampConfigError::Read(path, error)),
    }
}

impl Authority {
    /// Asks for a timestamp of some data, and returns the token once it is verified.
    pub(crate) async fn stamp(
        &self,
        client: &HttpClient,
        data: &[u8],
    ) -> Result<Vec<u8>, StampError> {
        let nonce = getrandom::u64().map_err(StampError::Random)?;
        let request = TimestampRequest { data, nonce };

        let content_type = "application/timestamp-query";
        let response = client
            .post(
                self.url.clone(),
                content_type,
                request.encode(),
                ACCESS_QUESTION_BYTES_MAX,
            )
            .await?;
        match (response.status, response.body) {
            (200, Some(body)) => Ok(request.accept(&body, &self.roots)?),
            (200, None) => Err(StampError::Body),
            (status, _) => Err(StampError::Status(status)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_name_their_problem() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("empty.pem"), "").unwrap();
        let problem = |table: &str| {
            let entry: TimestampsEntry = toml::from_str(table).unwrap();
            entry.load(directory.path()).unwrap_err().to_string()
        };
        let authority = |name: &str, url: &str, roots: &str| {
            problem(&format!(
                "[[authorities]]\nname = '{name}'\nurl = '{url}'\nroots = '{roots}'"
            ))
        };

        assert!(problem("interval_s = 0").contains("1 to 43200"));
        assert!(authority("", "http://tsa.example", "empty.pem").contains("a name of its own"));
        assert!(authority("a", "tsa.example", "empty.pem").contains("must begin with http"));
        assert!(authority("a", "http://tsa.example", "missing.pem").contains("cannot read"));
        assert!(
            authority("a", "http://tsa.example", "empty.pem").contains("expected certificates")
        );
    }
}
