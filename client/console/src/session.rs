//! Browser sessions. Each owns its views and downloads, so no address leads to those of another.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use anyhow::Result;
use tokio::sync::watch;

use crate::{
    reader::{Reader, locked, random_id},
    view::ViewHandle,
};

const VIEWS_MAX: usize = 16;
/// A node runs three concurrent queries per reader, so a new page cancels the unfinished views that
/// have been unwatched for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(2);
const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);
/// What the views that nobody watches may hold together, in all sessions. An entry takes about 5
/// KiB.
const IDLE_ENTRIES_MAX: usize = 20_000;
/// A session's newest view is kept this long whatever its size, so that its browser can begin to
/// watch it.
const CONNECT_WITHIN: Duration = Duration::from_secs(30);
/// A further sign-in ends the person's oldest.
const SESSIONS_PER_PERSON_MAX: usize = 8;

pub(crate) struct Session {
    pub(crate) reader: Arc<Reader>,
    /// By the wall clock, which also runs while a laptop sleeps.
    expires: SystemTime,
    views: Mutex<Vec<Arc<ViewHandle>>>,
    has_ended: watch::Sender<bool>,
}

impl Session {
    pub(crate) fn view(&self, id: &str) -> Option<Arc<ViewHandle>> {
        locked(&self.views)
            .iter()
            .find(|view| view.visit.view == id)
            .cloned()
    }

    pub(crate) fn keep(&self, view: ViewHandle) -> Arc<ViewHandle> {
        let view = Arc::new(view);
        let mut views = locked(&self.views);
        views.retain(|kept| {
            kept.status.borrow().is_loaded || kept.unwatched_for() < ABANDONED_AFTER
        });
        views.sort_by_cached_key(|kept| kept.unwatched_for());
        views.truncate(VIEWS_MAX - 1);
        views.push(Arc::clone(&view));
        view
    }

    /// Returns when the session has expired, or its person has signed out.
    pub(crate) async fn ended(&self) {
        let mut has_ended = self.has_ended.subscribe();
        let left = self
            .expires
            .duration_since(SystemTime::now())
            .unwrap_or_default();
        drop(tokio::time::timeout(left, has_ended.wait_for(|has_ended| *has_ended)).await);
    }

    fn is_open(&self) -> bool {
        self.expires > SystemTime::now() && !*self.has_ended.borrow()
    }

    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// Returns whether its person may read no tenant.
    pub(crate) fn only_confirms(&self) -> bool {
        let person = self.reader.person.as_ref();
        person.is_some_and(|person| person.access.tenant_ids.is_empty())
    }

    fn subject(&self) -> Option<&str> {
        self.reader
            .person
            .as_ref()
            .map(|person| person.access.subject.as_str())
    }
}

/// The open sessions, by the hashes of their cookies.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<blake3::Hash, Arc<Session>>>);

impl Sessions {
    /// Opens a session, and returns the value of its cookie.
    pub(crate) fn open(&self, reader: Reader, lifetime: Duration) -> Result<String> {
        let cookie = random_id()?;
        let expires = SystemTime::now() + lifetime;
        let session = Session {
            reader: Arc::new(reader),
            expires,
            views: Mutex::default(),
            has_ended: watch::Sender::new(false),
        };

        let mut all = locked(&self.0);
        let own: Vec<_> = all
            .values()
            .filter(|other| {
                other.is_open() && other.subject().is_some() && other.subject() == session.subject()
            })
            .collect();
        if own.len() >= SESSIONS_PER_PERSON_MAX
            && let Some(oldest) = own.iter().min_by_key(|other| other.expires)
        {
            oldest.end();
        }

        all.insert(blake3::hash(cookie.as_bytes()), Arc::new(session));
        Ok(cookie)
    }

    pub(crate) fn find(&self, cookie: &str) -> Option<Arc<Session>> {
        locked(&self.0)
            .get(&blake3::hash(cookie.as_bytes()))
            .filter(|session| session.is_open())
            .cloned()
    }

    /// Frees the sessions that have ended, and the views that nobody has watched for longest. A
    /// page loads such a view again.
    pub(crate) fn sweep(&self) {
        let mut sessions = locked(&self.0);
        sessions.retain(|_, session| session.is_open());

        let mut idle = Vec::new();
        for session in sessions.values() {
            let views = locked(&session.views);
            for (age, view) in views.iter().rev().enumerate() {
                let unwatched = view.unwatched_for();
                let grace = if age == 0 {
                    CONNECT_WITHIN
                } else {
                    Duration::ZERO
                };
                if unwatched > grace {
                    idle.push((unwatched, session, Arc::clone(view)));
                }
            }
        }

        idle.sort_by_key(|(unwatched, ..)| *unwatched);
        let mut kept = 0;
        for (unwatched, session, view) in idle {
            let entries = view.status.borrow().entries;
            if unwatched < FORGOTTEN_AFTER && kept + entries <= IDLE_ENTRIES_MAX {
                kept += entries;
            } else {
                locked(&session.views).retain(|other| !Arc::ptr_eq(other, &view));
            }
        }
    }
}
