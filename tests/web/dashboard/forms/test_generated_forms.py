"""Generated annotations and values go through the start form, the event form and the inbox in a real browser.

Each form accepts what Pydantic accepts, and the workflow gets an equal value. LH_TEST_SEED and LH_TEST_SEEDS choose the
first seed and their number.
"""

from __future__ import annotations

import importlib.util
import os
import random
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from pydantic import TypeAdapter, ValidationError

from littlehorse.client import Client
from tests.support import driver
from tests.web.dashboard.forms.conftest import open_task, serve

FIRST_SEED = int(os.environ.get("LH_TEST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("LH_TEST_SEEDS", "4")))
HEAD = """
from dataclasses import dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID
from pydantic import BaseModel, Field
from littlehorse.durable import ask, receive, workflow
"""
WORKFLOW = """
Annotation = {annotation}

@workflow(name="generated-{seed}")
async def generated(value: {annotation}) -> list[str]:
    event = await receive("generated-{seed}", Annotation)
    return [repr(value), repr(event), repr((await ask(Form{seed}, user="gen")).value)]

@dataclass
class Form{seed}:
    value: {annotation}
"""
# Annotation -> valid and invalid values in JSON. Numbers are typed with the decimal mark of the browser.
TEXTS: dict[str, tuple[list[Any], list[Any]]] = {
    "str": (["tea", "Zoë\nO'Neill", " 7 ", "null", '{"a"'], []),
    "Annotated[str, Field(max_length=3, pattern='^[a-z]+$')]": (["abc"], ["abcd", "A"]),
    "int": ([0, -7, 2**63 - 1], [1.5, "many"]),
    "Annotated[int, Field(ge=1, lt=10)]": ([1, 9], [0, 10]),
    "Annotated[float, Field(le=2000)]": ([1.125, -0.1, 1500.0], [2000.5, "x"]),
    "Decimal": (["1.500", "12345678901234567890.12"], ["1.2.3"]),
    "Annotated[Decimal, Field(gt=0, decimal_places=2)]": (["9.90"], ["0", "0.001"]),
    "date": (["2026-12-24"], ["2026-02-30"]),
    "time": (["09:30:00", "23:59:59"], ["24:30:00"]),
    "timedelta": (["PT90S", "P1DT12H"], ["soon"]),
    "UUID": (["123e4567-e89b-12d3-a456-426614174000"], ["123e4567"]),
}
CHOICES: dict[str, dict[str, Any]] = {
    "bool": {"Yes": True, "No": False},
    "Literal['dry-run', 'live']": {"dry-run": "dry-run", "live": "live"},
    "Literal[1, 2, 3, 5, 8, 13]": {"1": 1, "13": 13},
}


@dataclass
class Sample:
    """An annotation with a value in JSON, and the actions that enter it into the element of its field."""

    annotation: str
    content: Any
    enter: Callable[[Any], object]


class Generator:
    """Makes samples, and the classes that they need. A sample's structure follows `shapes`, its values `values`."""

    def __init__(self, seed: int, mark: str, mistakes: float, values: int) -> None:
        self.classes: dict[str, str] = {}
        self._seed, self._mark, self._mistakes = seed, mark, mistakes
        self._values = random.Random(f"{seed} {values}")

    def sample(self, place: str = "Value") -> Sample:
        """Returns a sample whose annotation depends only on the seed and the place."""
        shapes = random.Random(f"{self._seed} {place}")
        kinds = [self._text, self._text, self._choice] if place != "Value" or shapes.random() < 0.2 else []
        kinds += [self._list, self._map, self._record, self._record, self._union] if len(place) < 8 else []
        return shapes.choice(kinds)(place, shapes)

    def _text(self, _place: str, shapes: random.Random) -> Sample:
        annotation = shapes.choice(list(TEXTS))
        valid, invalid = TEXTS[annotation]
        content = self._values.choice(invalid if invalid and self._values.random() < self._mistakes else valid)
        text = str(content).replace(".", self._mark) if re.search("int|float|Decimal", annotation) else content
        return Sample(annotation, content, lambda field: field.get_by_role("textbox").fill(text))

    def _choice(self, _place: str, shapes: random.Random) -> Sample:
        annotation = shapes.choice(list(CHOICES))
        label, content = self._values.choice(list(CHOICES[annotation].items()))
        if "13" in annotation:
            return Sample(annotation, content, lambda field: field.get_by_role("combobox").select_option(label=label))
        return Sample(annotation, content, lambda field: field.get_by_label(label, exact=True).check())

    def _list(self, place: str, shapes: random.Random) -> Sample:
        annotation = f"Annotated[list[{self.sample(f'{place}L').annotation}], Field(max_length=2)]"
        count = 3 if self._values.random() < self._mistakes else self._values.randrange(3)
        items = [self.sample(f"{place}L") for _ in range(count)]
        return Sample(annotation, [it.content for it in items], lambda field: _add(field, [it.enter for it in items]))

    def _map(self, place: str, shapes: random.Random) -> Sample:
        item, key = self.sample(f"{place}M"), shapes.choice(["a/b", "x.y", 7])

        def enter(entry: Any) -> None:
            _parts(entry).first.get_by_role("textbox").fill(str(key))
            item.enter(_parts(entry).last)

        annotation = f"dict[{type(key).__name__}, {item.annotation}]"
        return Sample(annotation, {str(key): item.content}, lambda field: _add(field, [enter]))

    def _record(self, place: str, shapes: random.Random) -> Sample:
        first, second = self.sample(f"{place}A"), self.sample(f"{place}B")
        head = shapes.choice([f"@dataclass\nclass {place}:", f"class {place}(BaseModel):"])
        fields = f"first: {first.annotation}\n    second: {second.annotation}\n    third: int = 15"
        self.classes.setdefault(place, f"{head}\n    {fields}\n")

        def enter(field: Any) -> None:
            first.enter(_parts(field).nth(0))
            second.enter(_parts(field).nth(1))

        return Sample(place, {"first": first.content, "second": second.content}, enter)

    def _union(self, place: str, shapes: random.Random) -> Sample:
        members = [self._record(f"{place}U", shapes), self._choice(place, shapes)]
        index = self._values.randrange(2)

        def enter(field: Any) -> None:
            field.locator(":scope > select").select_option(str(index))
            members[index].enter(field.locator(":scope > .field"))

        return Sample(" | ".join(it.annotation for it in members), members[index].content, enter)


def _parts(field: Any) -> Any:
    return field.locator(":scope > .parts > .field")


def _add(field: Any, items: list[Callable[[Any], object]]) -> None:
    if not items:
        field.get_by_label("No items").check()
    for at, enter in enumerate(items):
        field.locator(":scope > .actions > button").click()
        enter(field.locator(":scope > .parts > .item > .field").nth(at))


def load(source: str, path: Path) -> Any:
    """Imports a module with this source."""
    path.write_text(source)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_forms_agree_with_pydantic(
    open_page: Callable[..., Any], shop: driver.Client, client: Client, tmp_path: Path, seed: int
) -> None:
    """03/E-1274: each form gets values with mistakes until Pydantic accepts one."""
    locale, mark = [("en-US", "."), ("de-DE", ",")][seed % 2]
    first = Generator(seed, mark, 0, 0)
    annotation = first.sample().annotation
    body = WORKFLOW.format(seed=seed, annotation=annotation)
    module = load("\n".join([HEAD, *first.classes.values(), body]), tmp_path / f"generated_form_{seed}.py")
    serve(shop, [module.generated])
    adapter, expected = TypeAdapter(module.Annotation), []

    def fill(address: str, form: str, button: str, user: str = "") -> Any:
        for attempt, mistakes in enumerate((0.3, 0)):
            page = open_page(address, user=user, locale=locale)
            if button == "Send it":
                page.get_by_role("button", name="Send the event").click()
            sample = Generator(seed, mark, mistakes, 10 * len(expected) + attempt).sample()
            sample.enter(page.locator(f"{form} > .field").first)
            page.locator(form).first.get_by_role("button", name=button, exact=True).click()
            try:
                expected.append(repr(adapter.validate_json(TypeAdapter(Any).dump_json(sample.content))))
            except ValidationError:
                page.locator("[data-problem]").first.wait_for()
                page.close()
            else:
                return page
        raise AssertionError(f"Pydantic refuses a valid {annotation}")

    page = fill(f"workflow?name=generated-{seed}", "form.start", "Start")
    page.wait_for_url(re.compile(r"#/run\?"))
    run = client.run_by_id(page.url.partition("id=")[2])
    fill(f"run?id={run.id}", ".inline-form", "Send it")
    fill("inbox?run={}&task={}".format(*open_task(run).id.split("/")), "article > form", "Done", "gen")
    assert run.result(list[str], timeout=driver.DEADLINE_SECONDS) == expected, annotation
