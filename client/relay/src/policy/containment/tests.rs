use super::*;

fn event(session: &str, parent: &str, agent: &str) -> v1::Event {
    v1::Event {
        tenant_id: "acme".to_owned(),
        session: Some(v1::SessionRef {
            session_id: session.to_owned(),
            parent_session_id: parent.to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            agent: Some(v1::Agent {
                agent_id: agent.to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        }),
        ..Default::default()
    }
}

fn began(containment_id: u64, kind: TargetKind, id: &str) -> v1::Containment {
    let targets = vec![v1::Target {
        kind: kind.into(),
        tenant_id: "acme".to_owned(),
        id: id.to_owned(),
    }];
    v1::Containment {
        change: ContainmentChange::Began.into(),
        containment_id,
        targets,
        ..Default::default()
    }
}

fn free(ancestors: &[&str]) -> v1::ContainmentStatus {
    let ancestors = ancestors.iter().map(|id| (*id).to_owned()).collect();
    v1::ContainmentStatus {
        ancestors,
        agent_id: "worker".to_owned(),
        ..Default::default()
    }
}

/// The session `bad` is contained, and a node has cleared `leaf` below `top`.
fn cleared() -> CacheState {
    let mut state = CacheState {
        is_known: true,
        ..CacheState::default()
    };
    state.change(&began(1, TargetKind::Session, "bad"));
    state.observe(&event("leaf", "top", "worker"));
    let (generation, sessions) = state.begin_request(|_| true);
    state.store(generation, sessions.into_iter().zip([free(&["top"])]));
    assert!(state.rules_out(&event("leaf", "", "worker")));
    state
}

#[test]
fn no_clearance_before_containments_are_loaded() {
    let mut state = CacheState::default();
    state.change(&began(1, TargetKind::Server, "crm"));
    assert!(!state.rules_out(&event("s", "", "worker")));
    state.is_known = true;
    assert!(
        state.rules_out(&event("s", "", "worker")),
        "a blocked server covers no session"
    );
}

#[test]
fn clearance_binds_session_parent_and_agent() {
    let state = cleared();
    assert!(state.rules_out(&event("leaf", "top", "worker")));
    for other in [
        event("new", "", "worker"),
        event("leaf", "bad", "worker"),
        event("leaf", "", "other"),
    ] {
        assert!(!state.rules_out(&other), "{other:?}");
    }
}

#[test]
fn new_containment_voids_clearances() {
    let mut state = cleared();
    let (generation, sessions) = state.begin_request(|_| true);
    state.change(&began(2, TargetKind::Agent, "boss"));
    state.store(generation, sessions.into_iter().zip([free(&["top"])]));
    assert!(!state.rules_out(&event("leaf", "", "worker")));
}

#[test]
fn queued_ancestor_spawn_voids_clearance() {
    let mut state = cleared();
    let (generation, sessions) = state.begin_request(|_| true);
    let spawn = Body::SubAgentSpawned(v1::SubAgentSpawned {
        child_session_id: "top".to_owned(),
        ..Default::default()
    });
    state.observe(&v1::Event {
        body: Some(spawn),
        ..event("bad", "", "boss")
    });
    assert!(!state.rules_out(&event("leaf", "", "worker")));
    state.store(generation, sessions.into_iter().zip([free(&["top"])]));
    assert!(!state.rules_out(&event("leaf", "", "worker")));
}

#[test]
fn first_ancestor_event_voids_clearance() {
    let mut state = cleared();
    state.observe(&event("unrelated", "bad", "worker"));
    assert!(state.rules_out(&event("leaf", "", "worker")));
    state.observe(&event("top", "bad", "worker"));
    assert!(!state.rules_out(&event("leaf", "", "worker")));
}

#[test]
fn most_recently_used_sessions_are_kept() {
    let mut state = CacheState::default();
    for number in 0..5 * SESSIONS_MAX {
        state.touch("busy");
        state.touch(&number.to_string());
    }
    assert!(
        state.sessions.len() <= 2 * SESSIONS_MAX
            && state.sessions.contains_key("busy")
            && !state.sessions.contains_key("0")
    );
}
