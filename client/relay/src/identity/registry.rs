//! Authenticates callers. Tokens are stored as digests, so timing does not reveal how much of a
//! token was right.

use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt as _, path::Path, sync::Arc};

use anyhow::{Context as _, Result, anyhow, ensure};
use parking_lot::{Mutex, RwLock};
use proofline_connect::Token;
use sha2::{Digest as _, Sha256};

use super::{
    caller::{Caller, RequestOrigin},
    claims::{ClaimsTable, ClaimsTables},
};
use crate::{
    config::{CallerConfig, Config},
    protocol::response::{ApiError, ErrorCode},
};

/// A shorter token can be guessed.
const TOKEN_BYTES_MIN: usize = 20;
pub(crate) const USERS_FILE: &str = "/etc/passwd";

/// The configured callers, by token and by Unix user.
#[derive(Debug, Default)]
pub(crate) struct CallerRegistry {
    credentials: RwLock<Credentials>,
    /// Why callers are disabled.
    faults: Mutex<Vec<String>>,
    /// Why the configuration file is not wholly in force.
    reload_error: Mutex<Option<String>>,
}

#[derive(Debug, Default)]
struct Credentials {
    /// Looked up by the digest: how long that takes says nothing of the token.
    by_token: BTreeMap<[u8; 32], (Caller, TokenScope)>,
    by_user: BTreeMap<u32, Caller>,
    by_name: BTreeMap<String, CallerEntry>,
    by_claims: Arc<ClaimsTables>,
}

/// A table that is in force.
#[derive(Clone, Debug)]
struct CallerEntry {
    caller: Caller,
    keys: CallerKeys,
    claims: Option<Arc<ClaimsTable>>,
}

/// What identifies one caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CallerKeys {
    token_digests: Vec<([u8; 32], TokenScope)>,
    user: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TokenScope {
    All,
    Telemetry,
}

impl CallerRegistry {
    pub(crate) fn new(config: &Config) -> Self {
        let registry = Self::default();
        registry.update(config, &config.callers, config.unreadable_callers.clone());
        registry
    }

    /// Makes `callers` the only ones. A faulty one is disabled, and its fault joins `faults`. What
    /// a caller has under way ends unless its table and its credentials are unchanged. `running` is
    /// the configuration with which the relay started.
    pub(crate) fn update(
        &self,
        running: &Config,
        callers: &[CallerConfig],
        mut faults: Vec<String>,
    ) {
        let previous = self.credentials.read().by_name.clone();

        let mut next = Credentials::default();
        for config in callers {
            let added = match running.caller_error(config) {
                Some(error) => Err(anyhow!(error)),
                None => next.add(config, previous.get(&config.name)),
            };
            if let Err(error) = added {
                faults.push(format!("caller {:?} is disabled: {error:#}", config.name));
            }
        }

        // The first table that admits a token counts.
        let in_order = callers
            .iter()
            .filter_map(|config| next.by_name.get(&config.name));
        let tables = in_order.filter_map(|registered| registered.claims.clone());
        next.by_claims = Arc::new(ClaimsTables::new(tables.collect()));

        let is_kept = |old: &Caller| {
            next.by_name
                .get(old.name())
                .is_some_and(|new| Arc::ptr_eq(&new.caller.config, &old.config))
        };
        let callers = previous.values().map(|old| &old.caller);
        let removed: Vec<_> = callers.filter(|old| !is_kept(old)).collect();
        *self.credentials.write() = next;
        for caller in removed {
            caller.revoked.cancel();
        }

        let mut known = self.faults.lock();
        faults
            .iter()
            .filter(|fault| !known.contains(fault))
            .for_each(|fault| tracing::error!("{fault}"));
        *known = faults;
    }

    /// Authenticates a request. A token takes precedence over the Unix user.
    pub(crate) fn find(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<Caller, ApiError> {
        match self.authenticate(authorization, origin)? {
            (caller, TokenScope::All) => Ok(caller),
            (_, TokenScope::Telemetry) => Err(ApiError::new(
                ErrorCode::UnknownCaller,
                "this token can only send telemetry",
            )),
        }
    }

    /// Like [`Self::find`], and also accepts a token for telemetry.
    pub(crate) fn find_exporter(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<Caller, ApiError> {
        self.authenticate(authorization, origin)
            .map(|(caller, _)| caller)
    }

    fn authenticate(
        &self,
        authorization: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<(Caller, TokenScope), ApiError> {
        let known = self.credentials.read();

        let found = match (authorization, origin) {
            (Some(header), _) => {
                let caller = bearer(header).and_then(|token| {
                    let digest = <[u8; 32]>::from(Sha256::digest(token));
                    known.by_token.get(&digest)
                });

                let message = "the token is unknown: send `Bearer`, then the content of the \
                               `token_file` of a [[caller]]";
                return caller
                    .cloned()
                    .ok_or_else(|| ApiError::new(ErrorCode::UnknownCaller, message));
            }
            (None, RequestOrigin::User(user)) => known.by_user.get(&user),
            (None, RequestOrigin::Network) => None,
        };

        found
            .map(|caller| (caller.clone(), TokenScope::All))
            .ok_or_else(|| origin.unknown_caller())
    }

    /// Returns the tables that admit callers by the claims in their tokens.
    pub(crate) fn by_claims(&self) -> Arc<ClaimsTables> {
        let known = self.credentials.read();
        Arc::clone(&known.by_claims)
    }

    /// Returns why callers are disabled.
    pub(crate) fn faults(&self) -> Vec<String> {
        self.faults.lock().clone()
    }

    pub(crate) fn reload_error(&self) -> Option<String> {
        self.reload_error.lock().clone()
    }

    pub(crate) fn set_reload_error(&self, error: Option<String>) {
        *self.reload_error.lock() = error;
    }
}

impl Credentials {
    /// Adds a caller with all its credentials, or with none.
    fn add(&mut self, config: &CallerConfig, previous: Option<&CallerEntry>) -> Result<()> {
        ensure!(
            !self.by_name.contains_key(&config.name),
            "an earlier caller has the same name"
        );
        let keys = CallerKeys::read(config)?;
        ensure!(
            keys.token_digests
                .iter()
                .all(|(digest, _)| !self.by_token.contains_key(digest)),
            "an earlier caller has the same token"
        );
        ensure!(
            keys.user
                .is_none_or(|user| !self.by_user.contains_key(&user)),
            "an earlier caller has the same user"
        );

        let unchanged =
            previous.filter(|previous| *previous.caller.config == *config && previous.keys == keys);
        let registered = match unchanged {
            Some(unchanged) => unchanged.clone(),
            None => {
                let caller = Caller::new(config.clone());
                let claims = ClaimsTable::from_template(&caller)?.map(Arc::new);
                CallerEntry {
                    caller,
                    keys,
                    claims,
                }
            }
        };

        let CallerEntry { caller, keys, .. } = &registered;
        self.by_token.extend(
            keys.token_digests
                .iter()
                .map(|(digest, scope)| (*digest, (caller.clone(), *scope))),
        );
        self.by_user
            .extend(keys.user.map(|user| (user, caller.clone())));
        self.by_name.insert(config.name.clone(), registered);
        Ok(())
    }
}

impl CallerKeys {
    fn read(config: &CallerConfig) -> Result<Self> {
        let mut keys = Self::default();
        if let Some(file) = &config.token_file {
            // Reading a pipe could block all later reloads.
            ensure!(
                file.is_file(),
                "{} is missing, or is not a file",
                file.display()
            );
            let token = Token::from(token(file).with_context(|| file.display().to_string())?);
            keys.token_digests.extend([
                (token.sha256(), TokenScope::All),
                (token.for_telemetry().sha256(), TokenScope::Telemetry),
            ]);
        }

        for (text, scope) in [
            (&config.token_sha256, TokenScope::All),
            (&config.telemetry_token_sha256, TokenScope::Telemetry),
        ] {
            if let Some(text) = text {
                keys.token_digests
                    .push((hex::FromHex::from_hex(text)?, scope));
            }
        }

        if let Some(user) = &config.user {
            keys.user = Some(
                user_id(user)
                    .with_context(|| format!("there is no user {user:?} on this machine"))?,
            );
        }
        Ok(keys)
    }
}

/// Returns the token in an `Authorization` header.
pub(crate) fn bearer(header: &str) -> Option<&str> {
    let (scheme, token) = header.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

pub(crate) fn token(file: &Path) -> Result<String> {
    let mode = fs::metadata(file)?.permissions().mode();
    ensure!(mode & 0o077 == 0, "other users can read it: run chmod 600");

    let token = proofline_client::read_text(file)?.trim().to_owned();
    ensure!(
        token.len() >= TOKEN_BYTES_MIN,
        "the token is shorter than {TOKEN_BYTES_MIN} characters: make one with `openssl rand -hex \
         32`"
    );
    Ok(token)
}

/// Looks a user up in the machine's own list.
fn user_id(user: &str) -> Option<u32> {
    let id_in_line = |line: &str| {
        let mut fields = line.split(':');
        (fields.next() == Some(user))
            .then(|| fields.nth(1)?.parse().ok())
            .flatten()
    };

    user.parse().ok().or_else(|| {
        fs::read_to_string(USERS_FILE)
            .ok()?
            .lines()
            .find_map(id_in_line)
    })
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    fn configured(token: Option<&Path>, agents: &[&str]) -> CallerConfig {
        CallerConfig {
            name: "billing".to_owned(),
            tenant: "acme".to_owned(),
            token_file: token.map(Path::to_owned),
            user: Some("0".to_owned()),
            agents: agents.iter().map(|it| (*it).to_owned()).collect(),
            subjects: vec!["00u1".to_owned()],
            ..CallerConfig::default()
        }
    }

    fn running() -> Config {
        Config::parse(
            Path::new("relay.toml"),
            "data_dir = 'd'\nlisten.socket = 's'\n[[tenant]]\nid = 'acme'\nprofile = 'p'",
        )
        .unwrap()
    }

    fn with_token(name: &str) -> CallerConfig {
        CallerConfig {
            name: name.to_owned(),
            user: None,
            token_sha256: Some(hex::encode(Sha256::digest(name))),
            ..configured(None, &["a"])
        }
    }

    #[test]
    fn faulty_caller_disables_only_itself() {
        let good = CallerConfig {
            user: Some("0".to_owned()),
            ..with_token("good")
        };
        let faulty = [
            CallerConfig {
                token_file: Some("missing".into()),
                user: Some("7".to_owned()),
                ..with_token("faulty")
            },
            CallerConfig {
                tenant: "other".to_owned(),
                ..with_token("faulty")
            },
            CallerConfig {
                name: "good".to_owned(),
                ..with_token("faulty")
            },
            CallerConfig {
                user: good.user.clone(),
                ..with_token("faulty")
            },
            CallerConfig {
                user: Some("no such user".to_owned()),
                ..with_token("faulty")
            },
            CallerConfig {
                telemetry_token_sha256: good.token_sha256.clone(),
                ..with_token("faulty")
            },
            CallerConfig {
                telemetry_token_sha256: Some("secret".to_owned()),
                ..with_token("faulty")
            },
        ];

        for faulty in faulty {
            let callers = CallerRegistry::new(&Config {
                callers: vec![good.clone(), faulty, with_token("later")],
                ..running()
            });
            let is_known = |token: &str| {
                callers
                    .find(Some(&format!("Bearer {token}")), RequestOrigin::Network)
                    .is_ok()
            };

            assert_eq!(
                ["good", "faulty", "later"].map(is_known),
                [true, false, true],
                "{:?}",
                callers.faults()
            );
            assert_error(callers.find(None, RequestOrigin::User(7)), "UnknownCaller");
            assert!(
                matches!(&callers.faults()[..], [fault] if !fault.contains("secret")),
                "{:?}",
                callers.faults()
            );
        }
    }

    #[test]
    fn only_a_removed_or_changed_caller_is_revoked() {
        let names = ["kept", "removed", "changed"];
        let callers = CallerRegistry::new(&Config {
            callers: names.map(with_token).into(),
            ..running()
        });
        let before = names.map(|name| {
            callers
                .find(Some(&format!("Bearer {name}")), RequestOrigin::Network)
                .unwrap()
        });

        let changed = CallerConfig {
            agents: vec!["b".to_owned()],
            ..with_token("changed")
        };
        callers.update(&running(), &[with_token("kept"), changed], Vec::new());

        assert_eq!(
            before.map(|caller| caller.revoked.is_cancelled()),
            [false, true, true]
        );
    }

    #[test]
    fn caller_is_identified_by_token_or_user() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("token");
        fs::write(&file, "0123456789abcdef0123\n").unwrap();
        let callers = || {
            CallerRegistry::new(&Config {
                callers: vec![configured(Some(&file), &["a"])],
                ..running()
            })
        };
        assert!(callers().faults()[0].contains("other users can read it"));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        let callers = callers();
        assert!(
            callers
                .find(Some("Bearer 0123456789abcdef0123"), RequestOrigin::Network)
                .is_ok()
        );
        assert!(callers.find(None, RequestOrigin::User(0)).is_ok());
        let of_telemetry = format!(
            "Bearer {}",
            Token::from("0123456789abcdef0123".to_owned())
                .for_telemetry()
                .secret()
        );
        assert!(
            callers
                .find_exporter(Some(&of_telemetry), RequestOrigin::Network)
                .is_ok()
        );
        for (header, origin) in [
            (Some(of_telemetry.as_str()), RequestOrigin::Network),
            (Some("Bearer 0123456789abcdef012"), RequestOrigin::User(0)),
            (Some(""), RequestOrigin::Network),
            (None, RequestOrigin::Network),
            (None, RequestOrigin::User(7)),
        ] {
            assert_error(callers.find(header, origin), "UnknownCaller");
        }
    }

    #[test]
    fn caller_names_only_permitted_identities() {
        let caller = |agents: &[&str]| Caller::new(configured(None, agents));
        assert_eq!(caller(&["a", "b"]).agent(None).unwrap().agent_id, "a");
        assert_eq!(caller(&["a", "b"]).agent(Some("b")).unwrap().agent_id, "b");
        assert_error(caller(&["a"]).agent(Some("b")), "NotYours");
        assert!(caller(&["*"]).agent(Some("b")).is_ok());
        assert_error(caller(&["*"]).agent(None), "agent is missing");
        assert_error(caller(&["a"]).initiator(Some("00u2")), "NotYours");
    }
}
