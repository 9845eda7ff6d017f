"""What a client must not do again for each run."""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Annotated, Any
from unittest import mock

import pytest
from pydantic import AfterValidator

from littlehorse._values.compiled import converter_for
from littlehorse._values.schemas import schema_of
from littlehorse.client import AsyncClient, InvalidRequest, other_versions
from littlehorse.client.starts import workflow_call
from littlehorse.durable import workflow
from littlehorse.model import VariableValue, WfSpec
from tests.client.starts.test_many_calls import FakeServer


@dataclass
class Parcel:
    """An input with fields, so that a start reads the latest version."""

    grams: int
    notes: list[str] = field(default_factory=list)


@workflow
async def ship(parcel: Parcel) -> None:
    """Is never executed."""


def test_concurrent_starts_share_the_read_of_their_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1873: a version that nobody has read for a second is never used."""
    clock, reads = SimpleNamespace(now=100.0), []
    monkeypatch.setattr("littlehorse.client.recent.time", SimpleNamespace(monotonic=lambda: clock.now))

    def read(*_: object) -> WfSpec:
        reads.append(clock.now)
        return WfSpec()

    monkeypatch.setattr(FakeServer, "GetLatestWfSpec", read)
    server = FakeServer()
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    monkeypatch.setenv("LHC_API_PORT", server.address.rpartition(":")[2])

    async def start() -> None:
        async with AsyncClient() as client:
            await client.start(ship, Parcel(1))
            for clock.now in (100.25, 100.75, 101.5, 110.0):
                await asyncio.gather(*(client.start(ship, Parcel(1)) for _ in range(3)))

    try:
        asyncio.run(start())
    finally:
        server.server.stop(None).wait()
    assert reads == [100.0, 100.75, 101.5, 110.0, 110.0, 110.0]


@pytest.mark.parametrize("annotation", [list[Parcel], Annotated[list[Parcel], {"not": "hashable"}]])
def test_annotations_are_examined_once(annotation: Any) -> None:
    """09/E-1873"""
    with (
        mock.patch.object(workflow_call, "converter_for", wraps=converter_for) as converter,
        mock.patch.object(other_versions, "schema_of", wraps=schema_of) as schema,
    ):
        for _ in range(3):
            workflow_call.checked_input([Parcel(1)], annotation, "parcels")
            assert other_versions.may_have_other_names(VariableValue(json_arr='[{"weight": 1}]'), annotation)
    assert (converter.call_count, schema.call_count) == (1, 1)


def even(number: int) -> int:
    if number % 2:
        raise ValueError("it is odd")
    return number


@workflow
async def pack(first_parcel: Parcel, shoes: Annotated[int, AfterValidator(even)], label: str | None = "none") -> None:
    """Is never executed."""


def test_the_plan_for_positional_arguments_agrees_with_keywords() -> None:
    def outcome(*positional: object, **named: object) -> object:
        try:
            return workflow_call.inputs_of_call(pack, positional, named)
        except InvalidRequest as error:
            return str(error)

    for parcel, shoes, label in itertools.product((Parcel(1), None, object()), (2, 3, True, "2"), ("a", None, 5)):
        assert outcome(parcel, shoes, label) == outcome(first_parcel=parcel, shoes=shoes, label=label)
        assert outcome(parcel, shoes) == outcome(first_parcel=parcel, shoes=shoes)
    assert "it is odd" in str(outcome(Parcel(1), 3, "a"))
