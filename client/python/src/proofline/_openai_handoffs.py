"""Records the hand-offs of the OpenAI Agents SDK."""

from __future__ import annotations

import asyncio
import weakref
from dataclasses import dataclass, field
from typing import Any

from agents import AgentHooks

from ._adapter import Authorizer, HandOff
from ._call import Call
from ._loop import in_thread


@dataclass
class _Deferred:
    hand_offs: list[HandOff] = field(default_factory=list)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


# By the `id` of a run's usage counter: the one object that the contexts of its hooks
# and of its tools share.
_deferred: dict[int, _Deferred] = {}


class HandOffHooks(AgentHooks):
    """Records an agent's hand-offs, and delegates to its original hooks."""

    def __init__(self, authorizer: Authorizer, own: Any) -> None:
        self.authorizer = authorizer
        self._own = AgentHooks() if own is None else own
        for name in dir(AgentHooks):
            if name.startswith("on_") and name != "on_handoff":
                setattr(self, name, getattr(self._own, name))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._own, name)

    async def on_handoff(self, context: Any, agent: Any, source: Any) -> None:
        hand_off = HandOff(source.name, agent.name)
        if self.authorizer.knows_session():
            await in_thread(self.authorizer.hand_off, hand_off)
        else:
            # Defer it: a hook does not receive the run's `group_id`, and the
            # application's callbacks expect the context of a tool.
            key = id(context.usage)
            if key not in _deferred:
                weakref.finalize(context.usage, _deferred.pop, key)
            _deferred.setdefault(key, _Deferred()).hand_offs.append(hand_off)
        await self._own.on_handoff(context, agent=agent, source=source)


async def record_deferred(authorizer: Authorizer, call: Call) -> None:
    """Record the hand-offs that waited for this call.

    Parallel calls of the run wait until that is done.
    """
    deferred = _deferred.get(id(call.native.usage))
    if deferred is not None and (deferred.hand_offs or deferred.lock.locked()):
        async with deferred.lock:
            while deferred.hand_offs:
                await in_thread(authorizer.hand_off, deferred.hand_offs.pop(0), call)
