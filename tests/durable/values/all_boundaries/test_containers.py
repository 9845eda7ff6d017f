"""A container that answers in its own way keeps its class under a wider annotation (03/E-3101)."""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import Any

import httpx
import pytest
from requests.structures import CaseInsensitiveDict

from littlehorse._values.errors import MissingPart
from littlehorse.client import RunFailed
from tests.durable.values.boundaries import arrivals
from tests.durable.values.modules import SECONDS, main_with, module_of, serving


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Sequence[int], range(3)),
        (dict[str, Sequence[int]], {"pages": range(5)}),
        (Mapping[str, str], httpx.Headers({"etag": "1"}, encoding="utf-8")),
        (Mapping[str, str], CaseInsensitiveDict({"ETag": "1"})),
        (dict[str, int], Counter("aab")),
        (list[dict[int, int]], [Counter([1, 1]), {2: 1}]),
        (dict[date, list[date]], defaultdict(list, {date.max: [date.min]})),
        (dict, OrderedDict(day=date.max)),
    ],
)
def test_every_receiver_gets_the_same_container(annotation: object, value: object) -> None:
    assert set(map(repr, arrivals(annotation, value))) == {repr(value)}


def test_its_items_are_still_converted() -> None:
    assert set(map(repr, arrivals(dict[date, int], Counter(["9999-12-31"])))) == {repr(Counter([date.max]))}


@pytest.mark.parametrize("annotation", [Any, dict[str, int], defaultdict[str, int]])
def test_a_factory_that_cannot_be_passed_gives_an_error_when_it_is_needed(annotation: object) -> None:
    for arrived in arrivals(annotation, defaultdict(lambda: 5, tea=1)):
        assert (arrived, arrived.get("rum")) == ({"tea": 1}, None)
        with pytest.raises(MissingPart, match="factory of a defaultdict"):
            arrived["rum"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_run_holds_them(tmp_path: Path) -> None:
    source = """
import collections
@task
async def count() -> dict[str, int]: return collections.Counter("aab")
@task
async def prices() -> dict[str, int]: return collections.defaultdict(lambda: 5, tea=1)
"""
    body = "held = await prices()\ncounts = await count()\nawait count()\nreturn counts[name] + held[name]"
    main = module_of(source + main_with(body, "name: str"), tmp_path).main
    async with serving(main) as client:
        known, unknown = [await client.start(main, name) for name in ("tea", "rum")]
        assert await known.result(timeout=SECONDS) == 1
        with pytest.raises(RunFailed, match="factory of a defaultdict"):
            await unknown.result(timeout=SECONDS)
