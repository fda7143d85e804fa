"""What the log really has, read with `proofline` and not through the collector."""

from local_cluster import event_of

LOG_SPAN = 10**12


def read_sessions(cluster):
    """Returns each session's events by index: `prompt`, `intent`, or a status."""
    sessions = {}
    for entry in cluster.entries("--collector=gateway"):
        assert "equivocation" not in entry, "a position was signed twice"
        if "event" in entry:
            event = event_of(entry)
            events = sessions.setdefault(event["session"]["session_id"], {})
            events[int(entry["index"])] = describe(event)
    return {name: dict(sorted(events.items())) for name, events in sessions.items()}


def recorded(cluster, driver):
    return list(read_sessions(cluster).get(driver.session, {}).values())


def describe(event):
    if "action_outcome" in event:
        return event["action_outcome"]["status"]
    return "intent" if "action_intent" in event else "prompt"
