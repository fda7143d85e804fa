//! Whose pages these are: the user of a personal console, or a person who has signed in to a shared
//! one.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anyhow::Result;
use bytes::Bytes;
use proofline_proto::v1;
use proofline_views::{self as views, Connection, registry::ProfileRoles};

use crate::params::QueryParams;

const ROLES_CACHE_TTL: Duration = Duration::from_mins(1);
const FLASHES_MAX: usize = 16;

/// A person, as the identity provider and the console's groups describe them.
#[derive(Clone, Debug)]
pub(crate) struct Person {
    pub(crate) access: v1::NamedReader,
    /// The same person with the tenants of all their groups, for their own calls alone.
    pub(crate) own_calls: v1::NamedReader,
    /// Shown to the person alone.
    pub(crate) name: String,
}

pub(crate) struct Reader {
    /// `None` in a personal console.
    pub(crate) person: Option<Person>,
    /// It names the person, so the nodes record them and limit each call to their tenants.
    pub(crate) connection: Connection,
    roles: Mutex<Option<(Instant, ProfileRoles)>>,
    flashes: Mutex<VecDeque<(String, Flash)>>,
}

/// Data that a form passes to the next page. The URL carries only its id, so a link cannot inject a
/// message.
#[derive(Clone, Default)]
pub(crate) struct Flash {
    /// A verified success, or what went wrong.
    pub(crate) message: Option<Result<String, String>>,
    /// The user's input, to refill the form for a retry.
    pub(crate) typed: QueryParams,
    pub(crate) file: Option<Bytes>,
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn random_id() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(hex::encode(bytes))
}

impl Reader {
    pub(crate) fn new(console: &Connection, person: Option<Person>) -> Self {
        let mut connection = console.clone();
        if let Some(person) = &person {
            connection.client = connection.client.naming(&person.access);
        }
        Self {
            person,
            connection,
            roles: Mutex::default(),
            flashes: Mutex::default(),
        }
    }

    /// A node records a named person when it answers this, so a shared console shows nothing
    /// without a recent answer.
    pub(crate) async fn roles(&self) -> Result<ProfileRoles> {
        let known = locked(&self.roles).clone();
        let fetch = async || {
            Ok(
                views::registry::own_roles(&self.connection.with_short_timeout())
                    .await?
                    .value,
            )
        };
        let roles: Result<ProfileRoles> = match known {
            Some((loaded_at, roles))
                if loaded_at.elapsed() < ROLES_CACHE_TTL && !roles.tenants.is_empty() =>
            {
                return Ok(roles);
            }
            Some((_, roles)) if self.person.is_none() => fetch().await.or(Ok(roles)),
            Some(_) | None => fetch().await,
        };
        roles.inspect(|roles| *locked(&self.roles) = Some((Instant::now(), roles.clone())))
    }

    /// Stores a flash, and returns its id.
    pub(crate) fn keep(&self, flash: Flash) -> Result<String> {
        let id = random_id()?;
        let mut flashes = locked(&self.flashes);
        flashes.push_front((id.clone(), flash));
        flashes.truncate(FLASHES_MAX);
        Ok(id)
    }

    pub(crate) fn flash(&self, id: &str) -> Flash {
        locked(&self.flashes)
            .iter()
            .find(|(flash_id, _)| flash_id == id)
            .map(|(_, flash)| flash.clone())
            .unwrap_or_default()
    }
}
