"""Says what a row has to give: the result and the effects of a direct call in CPython."""

from __future__ import annotations

import asyncio
import base64
from dataclasses import dataclass
from unittest.mock import AsyncMock, patch

from tests.conformance.program.ledger import facts_of
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample

Facts = dict[str, str]
ORACLE_MODULES = {"app": "scenes/plain_workflow.py", "effects": "effects.py", "waits": "waits/for_signal.py"}


@dataclass(frozen=True)
class Effect:
    """A line of the ledger."""

    stage: str
    facts: Facts


@dataclass(frozen=True)
class Outcome:
    """What a run has done, and returned."""

    effects: list[Effect]
    result: Facts


def direct_call(oracle: Release, fields: Fields, amendment: Fields | None, *, keeps_text: bool = False) -> Outcome:
    """Calls the plain workflow without a server. Its wait returns the amendment at once.

    With `keeps_text`, the file of the result is the text that another language writes for it.
    """
    app = oracle.module("app")
    amended = None if amendment is None else Sample(amendment, oracle).python()
    effects: list[Effect] = []

    def book(stage: str, booked: Fields) -> None:
        effects.append(Effect(stage, facts_of(booked)))

    async def call() -> object:
        return await app.main(Sample(fields, oracle).python())

    with (
        patch.object(oracle.module("ledger"), "book", book),
        patch.multiple(app, amendment=AsyncMock(return_value=amended), TIMER_SECONDS=0),
    ):
        result = vars(asyncio.run(call()))
    if keeps_text:
        result["scan"] = base64.b64encode(result["scan"])
    return Outcome(effects, facts_of(result))
