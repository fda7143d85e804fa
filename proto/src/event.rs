//! Reads the optional parts of an event.

use crate::v1;

impl v1::Event {
    /// Returns the id of the session, which is empty without one.
    pub fn session_id(&self) -> &str {
        self.session.as_ref().map_or("", |it| &it.session_id)
    }

    /// Returns the id of the agent, which is empty without one.
    pub fn agent_id(&self) -> &str {
        self.agent().map_or("", |it| &it.agent_id)
    }

    pub fn agent(&self) -> Option<&v1::Agent> {
        self.attribution.as_ref()?.agent.as_ref()
    }

    pub fn initiator(&self) -> Option<&v1::Principal> {
        self.attribution.as_ref()?.initiator.as_ref()
    }

    pub fn credential(&self) -> Option<&v1::Credential> {
        self.attribution.as_ref()?.credential.as_ref()
    }
}
