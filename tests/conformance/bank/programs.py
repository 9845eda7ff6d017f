"""Generates programs with default options, and computes the ledger that plain Python gives for them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Self

# Each part of `program/parts.py`, with the entries that it books if nothing fails. `{}` stands for its argument.
PARTS = {
    "pay": ["{}"],
    "pay_without_key": ["{}"],
    "pay_after_rescue": ["{}"],
    "pay_in_task": ["{}", "{}"],
    "pay_in_job": ["{}"],
    "pay_in_started_run": ["{}"],
    "pay_in_checkpoints": ["account {}", "{}"],
    "pay_slowly": ["{}"],
    "pay_and_compensate": ["{}", "released {}"],
    "pay_in_child": ["{}"],
    "pay_if_confirmed": ["{}"],
    "cashier": ["{}"],
    "pay_in_agent_in_task": ["{}"],
}

REPEATABLE = ("pay", "pay_in_child", "cashier")
"""The parts that may be called twice with the same argument. The others ask the bank what has happened."""

_SOURCE = """\
import asyncio

from parts import *

from littlehorse.durable import on_request, receive, workflow


@workflow
async def main(tip: int) -> None:
    @on_request("double")
    def double(amount: int) -> int:
        return 2 * amount

    await announce()
    await receive("go", bool, key="start")
{body}
"""


@dataclass(frozen=True)
class Program:
    """The body of a workflow. Each statement awaits the calls of some parts at the same time."""

    statements: tuple[tuple[tuple[str, str], ...], ...]

    @classmethod
    def of(cls, *parts: str) -> Self:
        """Returns the program that calls these parts one after the other."""
        return cls(tuple(((part, f"item {index}"),) for index, part in enumerate(parts)))

    @classmethod
    def draw(cls, source: random.Random, parts: list[str]) -> Self:
        """Returns a program of these parts."""
        statements = []
        for index in range(source.randint(2, 4)):
            first = source.choice(parts)
            calls = [(first, f"item {index}")]
            if source.random() < 0.5:
                second = source.choice([part for part in REPEATABLE if part in parts])
                calls.append((second, f"item {index}" if first in REPEATABLE else "fee"))
            statements.append(tuple(calls))
        return cls(tuple(statements))

    @property
    def parts(self) -> list[str]:
        """The parts that it calls."""
        return [part for calls in self.statements for part, _ in calls]

    @property
    def confirmations(self) -> list[bool]:
        """What the customer answers, in order."""
        return [index % 2 == 0 for index in range(self.parts.count("pay_if_confirmed"))]

    @property
    def body(self) -> str:
        """The statements, indented."""
        texts = [[f"{part}({entry!r})" for part, entry in calls] for calls in self.statements]
        awaited = [calls[0] if len(calls) == 1 else f"asyncio.gather({', '.join(calls)})" for calls in texts]
        return "\n".join(f"    await {text}" for text in awaited)

    @property
    def source(self) -> str:
        """The module with the workflow `main`."""
        return _SOURCE.format(body=self.body)

    def plain_ledger(self) -> list[str]:
        """Executes the statements in CPython, with a bank that nothing disturbs."""
        entries: list[str] = []
        confirmations = iter(self.confirmations)

        def plain(part: str) -> Callable[[str], Awaitable[None]]:
            async def call(entry: str) -> None:
                if part != "pay_if_confirmed" or next(confirmations):
                    entries.extend(text.format(entry) for text in PARTS[part])

            return call

        names: dict[str, Any] = {"asyncio": asyncio} | {part: plain(part) for part in PARTS}
        exec(f"async def main():\n{self.body}", names)
        asyncio.run(names["main"]())
        return entries
