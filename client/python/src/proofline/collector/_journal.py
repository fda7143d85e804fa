"""The journal: everything that a collector has accepted and not yet delivered.

Each method is one SQLite transaction, on disk when it returns. A batch's events stay in
one row from `enqueue` to `acknowledge`, so no crash in between can lose them.
"""

from __future__ import annotations

import os
import sqlite3
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from proofline.v1.api_pb2 import LaneHead
from proofline.v1.entry_pb2 import Batch
from proofline.v1.event_pb2 import VERDICT_ALLOW, Event
from proofline.v1.payload_service_pb2 import UploadedPayload

from ._errors import InvalidEvent, JournalError
from ._events import Draft
from ._results import Receipt
from ._signing import SignedBatch

_VERSION = 1
# No write-ahead log, and secure_delete: uploaded content must not linger in a file.
_SETUP = """
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA journal_mode = TRUNCATE;
PRAGMA synchronous = FULL;
PRAGMA fullfsync = ON;
PRAGMA secure_delete = ON;
PRAGMA foreign_keys = ON;
BEGIN EXCLUSIVE;
CREATE TABLE IF NOT EXISTS lane (
    version INTEGER NOT NULL,
    owner TEXT NOT NULL,
    epoch INTEGER NOT NULL,       -- of the last acknowledged batch
    sequence INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS batches (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    batch BLOB NOT NULL,          -- a Batch; only its events until it is signed
    digest BLOB,                  -- set once it is signed
    is_proposal INTEGER NOT NULL DEFAULT 0,
    failure TEXT                  -- set: it is never sent again
);
CREATE TABLE IF NOT EXISTS payloads (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    batch_id INTEGER REFERENCES batches ON DELETE CASCADE,
    event_offset INTEGER NOT NULL,
    entry INTEGER,                -- replaces batch_id once the event is in the log
    digest BLOB NOT NULL,
    salt BLOB NOT NULL,
    content BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS payloads_by_event ON payloads (batch_id, event_offset);
CREATE TABLE IF NOT EXISTS intents (   -- allowed, and without an outcome
    entry INTEGER PRIMARY KEY,
    event BLOB NOT NULL,
    is_permitted INTEGER NOT NULL DEFAULT 0   -- a caller was told that it may run
);
COMMIT;
"""


@dataclass(frozen=True)
class QueuedBatch:
    id: int
    events: Sequence[bytes]
    signed: SignedBatch | None
    is_proposal: bool


@dataclass(frozen=True)
class OpenIntent:
    index: int
    event: Event
    is_permitted: bool


@dataclass(frozen=True)
class Failure:
    """Something that failed for good while no caller was waiting for it."""

    id: int
    reason: str
    events: Sequence[Event] = field(repr=False)
    content: dict[bytes, bytes] = field(repr=False)
    """What the events commit to, by digest."""


class Journal:
    """One lane's journal, locked against other processes until closed. Thread-safe."""

    def __init__(self, path: Path, owner: str) -> None:
        self._path = path
        self._pid = os.getpid()
        self._mutex = threading.RLock()
        self._awaited: set[int] = set()
        self._db = _connect(path)

        with self._transaction() as db:
            found = db.execute("SELECT version, owner FROM lane").fetchone()
            if found is None:
                db.execute("INSERT INTO lane VALUES (?, ?, 0, 0)", (_VERSION, owner))

        if found not in (None, (_VERSION, owner)):
            self.close()
            raise JournalError(
                f"{path} is a version {found[0]} journal of {found[1]}, not a version "
                f"{_VERSION} journal of {owner}: choose another directory"
            )

    def close(self) -> None:
        with self._mutex:
            self._db.close()

    def enqueue(
        self,
        drafts: Sequence[Draft],
        *,
        is_proposal: bool = False,
        resolves: int | None = None,
    ) -> int:
        """Adds a batch, which is awaited until `release`.

        If it is the outcome of the intent `resolves`, the same write closes that
        intent, so that it gets exactly one.
        """
        batch = Batch(events=[draft.event.SerializeToString() for draft in drafts])
        with self._transaction() as db:
            closed = db.execute("DELETE FROM intents WHERE entry = ?", (resolves,))
            if resolves is not None and closed.rowcount == 0:
                raise InvalidEvent(f"the intent in entry {resolves} has an outcome")

            batch_id = _insert_batch(db, batch, is_proposal=is_proposal)
            db.executemany(
                "INSERT INTO payloads (batch_id, event_offset, digest, salt, content)"
                " VALUES (?, ?, ?, ?, ?)",
                (
                    (batch_id, offset, payload.digest, payload.salt, payload.content)
                    for offset, draft in enumerate(drafts)
                    for payload in draft.payloads
                ),
            )
            self._awaited.add(batch_id)
        return batch_id

    def release(self, batch_id: int) -> None:
        """Notes that the batch's caller has left, so any call may deliver it."""
        self._awaited.discard(batch_id)

    def next_batch(self, own_id: int | None) -> QueuedBatch | None:
        """Returns the signed batch, or the oldest that no other caller waits for."""
        with self._transaction() as db:
            queued = db.execute(
                "SELECT id FROM batches WHERE failure IS NULL"
                " ORDER BY digest IS NULL, id"
            ).fetchall()
            free = (id for (id,) in queued if id == own_id or id not in self._awaited)
            row = db.execute(
                "SELECT id, batch, digest, is_proposal FROM batches WHERE id = ?",
                (next(free, None),),
            ).fetchone()
        if row is None:
            return None

        batch_id, encoded, digest, is_proposal = row
        batch = Batch.FromString(encoded)
        signed = SignedBatch(batch, digest) if digest else None
        return QueuedBatch(batch_id, list(batch.events), signed, bool(is_proposal))

    def store_signed(self, batch_id: int, signed: SignedBatch) -> None:
        """Replaces a batch that is unsigned, or that can never be appended any more."""
        with self._transaction() as db:
            db.execute(
                "UPDATE batches SET batch = ?, digest = ? WHERE id = ?",
                (signed.batch.SerializeToString(), signed.digest, batch_id),
            )

    def acknowledge(
        self, queued: QueuedBatch, receipts: Sequence[Receipt], failure: str = ""
    ) -> None:
        """Removes a batch that is in the log. With `failure`, keeps rejected events."""
        position = receipts[0].position
        with self._transaction() as db:
            db.execute(
                "UPDATE lane SET epoch = ?, sequence = ?",
                (position.epoch, position.sequence),
            )

            # A duplicate's first entry has other salts, so its content is dropped too.
            db.executemany(
                "UPDATE payloads SET entry = ?, batch_id = NULL"
                " WHERE batch_id = ? AND event_offset = ?",
                (
                    (receipt.index, queued.id, offset)
                    for offset, receipt in enumerate(receipts)
                    if not receipt.response.rejection
                ),
            )

            if queued.is_proposal and receipts[0].verdict == VERDICT_ALLOW:
                db.execute(
                    "INSERT INTO intents (entry, event) VALUES (?, ?)",
                    (receipts[0].index, receipts[0].signed_event),
                )

            if failure:
                events = [it.signed_event for it in receipts if it.rejection]
                db.execute(
                    "UPDATE batches SET batch = ?, failure = ? WHERE id = ?",
                    (Batch(events=events).SerializeToString(), failure, queued.id),
                )
            else:
                db.execute("DELETE FROM batches WHERE id = ?", (queued.id,))

    def remove(self, batch_id: int) -> None:
        with self._transaction() as db:
            db.execute("DELETE FROM batches WHERE id = ?", (batch_id,))

    def set_aside(self, batch_id: int, failure: str) -> None:
        with self._transaction() as db:
            db.execute(
                "UPDATE batches SET failure = ? WHERE id = ?", (failure, batch_id)
            )

    def last_acknowledged(self) -> tuple[int, int]:
        """Returns the epoch and sequence of the last batch that got a receipt."""
        with self._transaction() as db:
            epoch, sequence = db.execute("SELECT epoch, sequence FROM lane").fetchone()
        return epoch, sequence

    def rewind(self, head: LaneHead, failure: str) -> None:
        """Records that the ledger has lost the acknowledged batches after `head`."""
        with self._transaction() as db:
            db.execute(
                "UPDATE lane SET epoch = ?, sequence = ?", (head.epoch, head.sequence)
            )
            _insert_batch(db, Batch(), failure=failure)

    def permit(self, index: int) -> None:
        """Notes that a caller is about to learn that its action may run."""
        with self._transaction() as db:
            db.execute("UPDATE intents SET is_permitted = 1 WHERE entry = ?", (index,))

    def open_intents(self) -> list[OpenIntent]:
        with self._transaction() as db:
            rows = db.execute("SELECT entry, event, is_permitted FROM intents")
            return [
                OpenIntent(index, Event.FromString(event), bool(is_permitted))
                for index, event, is_permitted in rows
            ]

    def next_payloads(
        self, count_max: int, bytes_max: int
    ) -> dict[int, UploadedPayload]:
        """Returns the oldest payloads whose events are in the log, by their ids."""
        payloads = {}
        with self._transaction() as db:
            rows = db.execute(
                "SELECT id, entry, digest, salt, content FROM payloads"
                " WHERE entry IS NOT NULL ORDER BY id LIMIT ?",
                (count_max,),
            )
            for payload_id, index, digest, salt, content in rows:
                bytes_max -= len(content)
                if bytes_max < 0:
                    break
                payloads[payload_id] = UploadedPayload(
                    index=index, digest=digest, salt=salt, content=content
                )
            rows.close()
        return payloads

    def remove_payloads(self, ids: Sequence[int], failures: Sequence[str]) -> None:
        with self._transaction() as db:
            db.executemany("DELETE FROM payloads WHERE id = ?", ((id,) for id in ids))
            for failure in failures:
                _insert_batch(db, Batch(), failure=failure)

    def failures(self) -> list[Failure]:
        failures = []
        with self._transaction() as db:
            rows = db.execute(
                "SELECT id, failure, batch FROM batches WHERE failure IS NOT NULL"
            )
            for batch_id, reason, batch in rows.fetchall():
                events = [Event.FromString(it) for it in Batch.FromString(batch).events]
                content = db.execute(
                    "SELECT digest, content FROM payloads WHERE batch_id = ?",
                    (batch_id,),
                )
                failures.append(Failure(batch_id, reason, events, dict(content)))
        return failures

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        # A forked child would sign for the same positions as its parent.
        if os.getpid() != self._pid:
            raise JournalError(
                "a collector cannot be used after a fork: "
                "create one in each process, with a lane of its own"
            )

        try:
            with self._mutex, self._db:
                yield self._db
        except sqlite3.Error as error:
            raise JournalError(f"the journal {self._path}: {error}") from error


def _insert_batch(
    db: sqlite3.Connection,
    batch: Batch,
    *,
    is_proposal: bool = False,
    failure: str | None = None,
) -> int:
    cursor = db.execute(
        "INSERT INTO batches (batch, is_proposal, failure) VALUES (?, ?, ?)",
        (batch.SerializeToString(), is_proposal, failure),
    )
    assert cursor.lastrowid is not None, "an INSERT sets it"
    return cursor.lastrowid


def _connect(path: Path) -> sqlite3.Connection:
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Never open an existing file here: closing it would drop this process's lock.
        with suppress(FileExistsError):
            path.touch(mode=0o600, exist_ok=False)
        db = sqlite3.connect(path, timeout=0, check_same_thread=False)
    except (OSError, sqlite3.Error) as error:
        raise JournalError(f"cannot create the journal {path}: {error}") from error

    try:
        db.executescript(_SETUP)
    except sqlite3.Error as error:
        db.close()
        if "locked" in str(error):
            raise JournalError(
                f"another collector uses the journal {path}: give each its own lane"
            ) from error
        raise JournalError(f"cannot open the journal {path}: {error}") from error
    return db
