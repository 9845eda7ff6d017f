"""Keeps the passes that wait for people in the memory of a worker for a while (11/E-6603).

A replay takes time in proportion to the steps so far, so a run that is replayed after each of many answers takes
quadratic time. A kept pass continues instead. It is only a cache: any worker can still replay the run.
"""

from __future__ import annotations

import asyncio
import uuid
from dataclasses import dataclass
from typing import TYPE_CHECKING

from littlehorse.agents.approvals import Review, latest_reviews

if TYPE_CHECKING:
    from littlehorse.agents.agent_tasks import LoopPass

KEPT_SECONDS = 600
"""Time for which a pass is kept, with whatever its dependencies hold. It covers a person who is at the keyboard."""

KEPT_PASSES_MAX = 32
"""Number of passes that a worker keeps for one agent. Each has a whole conversation in memory."""


@dataclass(frozen=True)
class KeptPass:
    """A pass, with the inputs and the answers that its task had."""

    loop: LoopPass
    inputs: object
    answers: list[Review]
    expiry: asyncio.TimerHandle
    event_loop: asyncio.AbstractEventLoop

    def can_continue(self, inputs: object, answers: list[Review]) -> bool:
        """Returns whether nothing but first answers without edits has arrived. Anything else needs a replay."""
        known, new = answers[: len(self.answers)], answers[len(self.answers) :]
        return (
            (inputs, known) == (self.inputs, self.answers)
            and self.event_loop is asyncio.get_running_loop()
            and latest_reviews(new).keys().isdisjoint(latest_reviews(known))
            and not any(each["decision"].get("arguments") for each in new)
        )


class KeptPasses:
    """The waiting passes of one agent, by random tokens that their runs store."""

    def __init__(self) -> None:
        self._passes: dict[str, KeptPass] = {}

    def keep(self, loop: LoopPass, inputs: object, answers: list[Review]) -> str:
        """Returns the token of a pass."""
        if len(self._passes) >= KEPT_PASSES_MAX:
            self._drop(next(iter(self._passes)))
        token, event_loop = uuid.uuid4().hex, asyncio.get_running_loop()
        expiry = event_loop.call_later(KEPT_SECONDS, self._drop, token)
        self._passes[token] = KeptPass(loop, inputs, answers, expiry, event_loop)
        return token

    def take(self, token: str, inputs: object, answers: list[Review]) -> LoopPass | None:
        """Removes a pass, and returns it if it can continue with these answers."""
        kept = self._passes.get(token)
        if kept is None or not kept.can_continue(inputs, answers):
            self._drop(token)
            return None
        self._passes.pop(token).expiry.cancel()
        return kept.loop

    def _drop(self, token: str) -> None:
        if (kept := self._passes.pop(token, None)) is not None and not kept.event_loop.is_closed():
            kept.event_loop.call_soon_threadsafe(kept.expiry.cancel)
            kept.event_loop.call_soon_threadsafe(kept.loop.steps.abandon)
