"""Completes events, commits them to their content, and checks the ledger's limits."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from blake3 import blake3
from google.protobuf.message import Message

from proofline.v1 import event_pb2
from proofline.v1.event_pb2 import ActionOutcome, Event
from proofline.v1.filter_pb2 import FilterContent, FilterItem

from ._errors import InvalidEvent
from ._signing import Signer

PROMPT = "prompt"
ARGUMENTS = "gen_ai.tool.call.arguments"
RESULT = "gen_ai.tool.call.result"

Content = Mapping[str, str | bytes]
"""Erasable payloads by name, such as `{PROMPT: "Refund customer 7"}`."""

EVENT_ID_BYTES = 16
EVENT_BYTES_MAX = 60_000
EVENT_LIST_MAX = 64
ID_BYTES_MAX = 256
BATCH_EVENTS_MAX = 4_096
BATCH_BYTES_MAX = 4 << 20
PAYLOAD_BYTES_MAX = 1 << 20
OWNERS_MAX = 64

_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_BODY_FIELDS = {
    body.message_type: body.name
    for body in Event.DESCRIPTOR.oneofs_by_name["body"].fields
}


@dataclass(frozen=True)
class Session:
    """Builds the events of one run of an agent for one person."""

    id: str
    agent: str
    subject: str
    """The person's id at `issuer`. It is permanent, and only an address is hidden."""
    issuer: str = ""

    def event(self, body: Message, *, event_id: bytes = b"") -> Event:
        """Returns an event with a body such as `ActionIntent`. You may add to it."""
        name = _BODY_FIELDS.get(getattr(body, "DESCRIPTOR", None))
        if name is None:
            raise InvalidEvent(f"{type(body).__name__} is not the body of an event")
        if not isinstance(event_id, bytes):
            raise InvalidEvent("event_id must be bytes, such as uuid.UUID(text).bytes")
        for key, text in vars(self).items():
            _encode(f"Session.{key}", text)

        event = Event(event_id=event_id)
        event.session.session_id = self.id
        event.attribution.agent.agent_id = self.agent
        event.attribution.initiator.kind = event_pb2.PRINCIPAL_KIND_HUMAN
        event.attribution.initiator.issuer = self.issuer
        event.attribution.initiator.subject = self.subject
        getattr(event, name).CopyFrom(body)
        return event


@dataclass(frozen=True)
class Payload:
    digest: bytes
    salt: bytes = field(repr=False)
    content: bytes = field(repr=False)


@dataclass(frozen=True)
class Draft:
    """A complete event within the ledger's limits, and the payloads it commits to."""

    event: Event
    payloads: Sequence[Payload] = ()
    arguments: str | bytes | None = field(default=None, repr=False)
    """Of an intent, unredacted: the tool maps need them for its outcome."""
    unreadable: str = ""
    """What the tool maps cannot read in them."""
    stated: Event | None = field(default=None, repr=False)
    """Of a proposal: what its caller gave, to be read again after an approval."""


def complete(event: Event) -> Event:
    """Fills in an event's id and time. Changes `event`."""
    event.event_id = event.event_id or new_event_id()
    event.observed_unix_ns = event.observed_unix_ns or time.time_ns()
    _check_required(event)
    return event


def filter_item(event: Event, content: Content) -> FilterItem:
    """Returns a complete event and its content, as the filter takes them."""
    item = FilterItem(event=event.SerializeToString())
    for name, value in content.items():
        item.content.add(data=_check_content(event, name, value), name=name)
    return item


def make_draft(
    filtered: FilterItem, content: Content, signer: Signer, *related: Event
) -> Draft:
    """Commits a filtered event to what the filter has left of `content`.

    Whoever owns what the related events name also owns the content.
    """
    event = Event.FromString(filtered.event)
    payloads = []
    for redacted in filtered.content:
        key_ref = _owners_ref(event, *related)
        payloads.append(
            _commit(event, redacted, content[redacted.name], key_ref, signer)
        )

    check_limits(event)
    return Draft(event, payloads, content.get(ARGUMENTS), filtered.unreadable)


def check_batch(drafts: Sequence[Draft]) -> None:
    if not 1 <= len(drafts) <= BATCH_EVENTS_MAX:
        raise InvalidEvent(
            f"a batch has 1 to {BATCH_EVENTS_MAX:,} events, not {len(drafts):,}"
        )

    size = sum(draft.event.ByteSize() for draft in drafts)
    if size > BATCH_BYTES_MAX:
        raise InvalidEvent(
            f"the batch has {size:,} bytes, and the limit is {BATCH_BYTES_MAX:,}: "
            "split it"
        )


def copy_event(event: Event) -> Event:
    if not isinstance(event, Event):
        raise InvalidEvent(
            f"expected an Event, not {type(event).__name__}: see Session.event"
        )

    copy = Event()
    copy.CopyFrom(event)
    return copy


def repeat_intent(stated: Event) -> Event:
    """Returns the same action as a new event, to use an approval."""
    event = copy_event(stated)
    event.event_id = new_event_id()
    event.observed_unix_ns = time.time_ns()
    event.deduplicate = False
    return event


def outcome_event(intent: Event, outcome: ActionOutcome) -> Event:
    """Returns the event that reports on an intent, in its session."""
    event = copy_event(intent)
    event.action_outcome.CopyFrom(outcome)
    event.action_outcome.intent_event_id = intent.event_id
    for name in (
        "event_id",
        "observed_unix_ns",
        "payloads",
        "provenance",
        "collector_memory",
        "token_request",
        "tool_maps_digest",
    ):
        event.ClearField(name)
    event.deduplicate = False
    return complete(event)


def as_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def new_event_id() -> bytes:
    """Returns a UUIDv7."""
    uuid = bytearray((time.time_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(10))
    uuid[6] = 0x70 | uuid[6] & 0x0F
    uuid[8] = 0x80 | uuid[8] & 0x3F
    return bytes(uuid)


def _check_content(event: Event, name: str, value: str | bytes) -> bytes:
    label = f"content {name!r}"
    content = value if isinstance(value, bytes) else _encode(label, value)
    _encode(f"the name of {label}", name)
    if len(content) > PAYLOAD_BYTES_MAX:
        raise InvalidEvent(
            f"{label} has {len(content):,} bytes, and the limit is "
            f"{PAYLOAD_BYTES_MAX:,}"
        )
    if not event.attribution.initiator.subject:
        raise InvalidEvent(
            f"{label} needs attribution.initiator, or it could never be erased"
        )
    if name == ARGUMENTS and event.action_intent.action_digest:
        raise InvalidEvent(f"give {label} or action_intent.action_digest, not both")
    return content


def _commit(
    event: Event,
    redacted: FilterContent,
    given: str | bytes,
    key_ref: str,
    signer: Signer,
) -> Payload:
    is_arguments = redacted.name == ARGUMENTS and event.HasField("action_intent")
    salt = os.urandom(32)
    if is_arguments:
        salt = signer.arguments_salt(event.session.session_id, as_bytes(given))
    digest = blake3(redacted.data, key=salt).digest()

    # An approval covers the intent, and through this salt the unredacted arguments.
    if is_arguments:
        event.action_intent.action_digest = digest

    event.payloads.add(
        name=redacted.name,
        algorithm=event_pb2.COMMITMENT_ALGORITHM_BLAKE3_KEYED,
        digest=digest,
        size_bytes=len(redacted.data),
        media_type="text/plain" if isinstance(given, str) else "",
        key_ref=key_ref,
    )
    return Payload(digest, salt, redacted.data)


def _owners_ref(*events: Event) -> str:
    """Names the owners of the events' resources, so their erasure takes the content."""
    resources: list[event_pb2.Resource] = []
    for event in events:
        resources += event.action_intent.resources
        resources += (access.resource for access in event.action_outcome.accesses)

    owners = {
        tag.removeprefix("owner:").replace("%", "%25").replace(" ", "%20")
        for resource in resources
        for tag in resource.tags
        if tag.startswith("owner:")
    }
    if len(owners) > OWNERS_MAX:
        raise InvalidEvent(
            f"the resources' tags name {len(owners)} owners, and content can be "
            f"erased for at most {OWNERS_MAX}"
        )
    return "owners:" + " ".join(sorted(owners)) if owners else ""


def _encode(label: str, text: object) -> bytes:
    if not isinstance(text, str):
        raise InvalidEvent(f"{label} must be text, not {type(text).__name__}")
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        raise InvalidEvent(
            f"{label} is not valid Unicode: it has a surrogate at offset {error.start}"
        ) from None


def _check_required(event: Event) -> None:
    if len(event.event_id) != EVENT_ID_BYTES:
        raise InvalidEvent(
            f"event_id must have {EVENT_ID_BYTES} bytes, not {len(event.event_id)}"
        )
    if event.WhichOneof("body") is None:
        raise InvalidEvent("the event has no body")
    if not event.tenant_id:
        raise InvalidEvent("set tenant_id, or collector.tenant in the profile")

    identifiers = {
        "tenant_id": event.tenant_id,
        "session.session_id": event.session.session_id,
        "session.parent_session_id": event.session.parent_session_id,
        "attribution.agent.agent_id": event.attribution.agent.agent_id,
        "attribution.initiator.issuer": event.attribution.initiator.issuer,
        "attribution.initiator.subject": event.attribution.initiator.subject,
    }
    for path, text in identifiers.items():
        if len(text.encode()) > ID_BYTES_MAX or _CONTROL.search(text):
            raise InvalidEvent(
                f"{path} must have at most {ID_BYTES_MAX} bytes, "
                "and no control character"
            )


def check_limits(event: Event) -> None:
    sizes = dict(_field_sizes(event, ""))
    size = event.ByteSize()
    if size > EVENT_BYTES_MAX:
        largest = max(sizes, key=sizes.__getitem__)
        raise InvalidEvent(
            f"the event has {size:,} bytes, and the limit is {EVENT_BYTES_MAX:,}. Its "
            f"largest field is {largest}, with {sizes[largest]:,}: attach it as content"
        )


def _field_sizes(value: Any, path: str) -> Iterator[tuple[str, int]]:
    """Yields the path and size of each string. Refuses a list that is too long."""
    if isinstance(value, (str, bytes)):
        yield path, len(value.encode() if isinstance(value, str) else value)
    elif isinstance(value, Message):
        for descriptor, member in value.ListFields():
            yield from _field_sizes(member, f"{path}.{descriptor.name}".lstrip("."))
    elif not isinstance(value, int):
        yield from _list_sizes(value, path)


def _list_sizes(values: Iterable[Any], path: str) -> Iterator[tuple[str, int]]:
    members = list(values)
    if len(members) > EVENT_LIST_MAX:
        raise InvalidEvent(
            f"{path} has {len(members):,} values, and the limit is {EVENT_LIST_MAX}"
        )

    for offset, member in enumerate(members):
        yield from _field_sizes(member, f"{path}[{offset}]")
