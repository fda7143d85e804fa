"""Records the hand-offs of the OpenAI Agents SDK."""

from __future__ import annotations

import asyncio
import weakref
from dataclasses import dataclass, field
from typing import Any

from agents import AgentHooks

from ._asking import Asking, Call, HandOff, calling_agent
from ._loop import aside


@dataclass
class _Deferred:
    hand_offs: list[HandOff] = field(default_factory=list)
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


# By the `id` of a run's usage counter: the one object that the contexts of its hooks
# and of its tools share.
_deferred: dict[int, _Deferred] = {}


class HandOffHooks(AgentHooks):
    """Records an agent's hand-offs, and otherwise acts as the hooks that the agent had."""

    def __init__(self, asking: Asking, own: Any) -> None:
        self.asking = asking
        self._own = AgentHooks() if own is None else own
        for name in dir(AgentHooks):
            if name.startswith("on_") and name != "on_handoff":
                setattr(self, name, getattr(self._own, name))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._own, name)

    async def on_handoff(self, context: Any, agent: Any, source: Any) -> None:
        hand_off = HandOff(source.name, agent.name, calling_agent.get())
        if self.asking.knows_session():
            await aside(self.asking.hand_off, hand_off)
        else:
            # A hook is not told the run's `group_id`, and the program's functions
            # expect the context of a tool.
            key = id(context.usage)
            if key not in _deferred:
                weakref.finalize(context.usage, _deferred.pop, key)
            _deferred.setdefault(key, _Deferred()).hand_offs.append(hand_off)
        await self._own.on_handoff(context, agent=agent, source=source)


async def record_deferred(asking: Asking, call: Call) -> None:
    """Record the hand-offs that waited for this call.

    Parallel calls of the run wait until that is done.
    """
    deferred = _deferred.get(id(call.told.usage))
    if deferred is not None and (deferred.hand_offs or deferred.lock.locked()):
        async with deferred.lock:
            while deferred.hand_offs:
                await aside(asking.hand_off, deferred.hand_offs.pop(0), call)
