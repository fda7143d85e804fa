"""What an event links its session to, and its link keys (formats.md sections 6.8, 17.8 and 17.9)."""

from entry_keys import AGENT, CREDENTIAL, LINK, PRINCIPAL, RESOURCE, SESSION, SYSTEM, Keys, joined, part
from formats import message
from protobuf import decode
from verify_tlog_proof import Entry

Key = tuple[int, str, str]

IDENTITY_LINKS = {AGENT: "agent", PRINCIPAL: "principal", CREDENTIAL: "credential"}
OUTCOME_BLOCK = 256
POSITION_BLOCK = 16
TARGET_OBSERVED = 3
RESOURCE_WRITE, RESOURCE_DELETE = 3, 4
WRITING_TIERS = (2, 3, 4)
MEMORY_WRITES, MEMORY_DELETE = (2, 3, 4), 5


class EventLinks:
    """The keys of one event, by their role. A key that the event does not name has an empty value."""

    def __init__(self, entry: Entry) -> None:
        event, decision = entry.event, entry.core["decision"]
        self.index: int = entry.index
        self.event = event
        self.kind: str | None = event["one_of"]
        self.relations = part(decision, "relations") or decode(message("Relations"), b"")
        self.first_report: int = part(decision, "same_call_as") or entry.index
        self.is_of_target: bool = event["vantage"] == TARGET_OBSERVED
        self.is_spawn = self.kind == "sub_agent_spawned"

        self.session = self.key(SESSION, part(event, "session", "session_id"))
        self.parent = self.key(SESSION, part(event, "session", "parent_session_id"))
        self.spawned_by = self.key(SESSION, self.relations["spawned_by"])
        child = part(event, "sub_agent_spawned", "child_session_id")
        self.next = self.key(SESSION, child or part(event, "handed_off", "to_session_id"))

        self.identities: list[Key] = sorted(key for key in Keys(entry).up if key[0] != SESSION)
        self.instance_id: str = part(event, "attribution", "agent", "instance_id")
        self.inherited = self.key(CREDENTIAL, part(decision, "credential_id"))
        issued = part(event, "credential_issued", "credential", "credential_id")
        used = part(event, "credential_used", "credential", "credential_id")
        token = "" if part(decision, "token", "refusal") else part(decision, "token", "token_id")
        self.issued = self.key(CREDENTIAL, issued or token)
        self.used = self.key(CREDENTIAL, used or part(event, "sub_agent_spawned", "child_credential", "credential_id"))
        self.acts_as = {*self.identities, self.inherited, self.used, self.key(CREDENTIAL, issued)}

        self.may_read: list[Key] = []
        self.may_write: list[Key] = []
        self.read_record: Key | None = None
        self.written_record: Key | None = None
        self.add_resources()
        self.add_memory()

    def key(self, dimension: int, value: str) -> Key:
        return dimension, self.event["tenant_id"], value

    def add_resources(self) -> None:
        if intent := self.event["action_intent"]:
            resources = [self.key(RESOURCE, resource["uri"]) for resource in intent["resources"]]
            if intent["verb"] == RESOURCE_WRITE or part(intent, "tool", "tier") in WRITING_TIERS:
                self.may_write += resources
            if intent["verb"] not in (RESOURCE_WRITE, RESOURCE_DELETE):
                self.may_read += resources

        for access in filter(None, [self.event["data_access"], *part(self.event, "action_outcome", "accesses")]):
            resource = self.key(RESOURCE, part(access, "resource", "uri"))
            if access["verb"] == RESOURCE_WRITE:
                self.may_write.append(resource)
            elif access["verb"] != RESOURCE_DELETE:
                self.may_read.append(resource)

    def add_memory(self) -> None:
        access = self.event["memory_access"]
        if not access or access["verb"] == MEMORY_DELETE:
            return

        store, record_id = access["store_id"], access["record_id"]
        record = self.key(RESOURCE, "memory:" + joined(store, record_id)) if record_id else None
        if access["verb"] in MEMORY_WRITES:
            self.written_record = record
            self.may_write.append(self.key(SYSTEM, store))
        elif record:
            self.read_record = record
        else:
            self.may_read.append(self.key(SYSTEM, store))


def link_keys(entry: Entry) -> set[Key]:
    if not entry.event or not part(entry.core["decision"], "relations"):
        return set()
    event = EventLinks(entry)
    relations = event.relations

    named = [("credential", event.used), ("issuer", event.issued), ("inherited", event.inherited)]
    if relations["new_identity"]:
        named += [("session", event.session), ("session", event.parent)]
        named += [(IDENTITY_LINKS[key[0]], key) for key in event.identities]
        named += [("product", event.key(AGENT, key[2].rpartition("~")[0])) for key in event.identities if key[0] == AGENT]
    if event.kind in ("sub_agent_spawned", "handed_off", "credential_issued") or event.issued[2]:
        named += [("session", event.session), ("session", event.next)]
    if event.kind == "action_outcome" and not relations["call_index"]:
        named.append(("unmatched", event.session))
    if event.kind == "memory_access" or event.may_write:
        named.append(("data", event.session))

    keys = {link_key(name, key) for name, key in named if key[2]}
    if relations["call_index"]:
        keys.add(outcomes_key(event.session, relations["call_index"], relations["call_position"]))
    if relations["writer_index"]:
        keys.add(readers_key(entry.event["tenant_id"], relations["writer_index"]))
    return keys


def link_key(name: str, subject: Key) -> Key:
    return LINK, subject[1], f"{name} {subject[2]}"


def outcomes_key(session: Key, first_report: int, position: int | None) -> Key:
    if position is not None:
        return link_key(f"ends {position // POSITION_BLOCK}", session)
    return link_key(f"outcomes {first_report // OUTCOME_BLOCK}", session)


def readers_key(tenant: str, write: int) -> Key:
    return LINK, tenant, f"readers {write}"
