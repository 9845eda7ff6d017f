"""Writes a small project for each reason why a workflow has several compiled variants."""

import re
from collections.abc import Iterator
from itertools import cycle

from tests.durable.calls import generator
from tests.durable.changes import test_decorator_settings, test_packages
from tests.durable.compiler import decorated
from tests.durable.values import modules
from tests.durable.values.all_boundaries import test_secret_answers

Files = dict[str, str]
"""The texts of a project's files, by their paths."""

_SHOW = """
@task
async def show(value: str) -> str:
    return value
"""

_EVERY_REASON = """
import os, tenacity
from pydantic import SecretStr
from littlehorse.durable import ask, receive
from shop import kit
EVENT = os.getenv("EVENT", "paid")
REGION = os.environ["VARIABLE"]
class Login(BaseModel):
    pin: SecretStr
@task
@kit.watching
async def send(text: str, region: str = REGION) -> str:
    return text + region
class Bank:
    def __init__(self, key): self.key = key
    @tenacity.retry(stop=tenacity.stop_after_attempt(int(os.environ["ATTEMPTS"])))
    async def pay(self): return await send(text=self.key)
    async def refund(self): return await send(self.key)
bank = Bank(os.environ["KEY"])
@workflow
async def named_event() -> str:
    return await send(await receive(EVENT, str) + REGION)
@workflow
async def unused_decorator() -> str:
    return await bank.refund() + REGION
@workflow
async def main(region: str = REGION) -> str:
    await receive(EVENT)
    await ask(Login, group=REGION)
    return await bank.pay() + region
"""

_STANDALONE = """
import os
from littlehorse.durable import external_task, receive
REGION = os.environ["VARIABLE"]
REGIONS = ["north", "south"]
@external_task
async def ship(region: str) -> str: ...
@external_task
async def route(regions: list[str]) -> str: ...
@workflow
async def with_setting() -> str:
    return await ship(REGION)
@workflow
async def with_default(region: str = REGION) -> str:
    return await ship(region)
@workflow
async def with_list() -> str:
    return await route(REGIONS)
@workflow
async def only_waiting() -> str:
    await receive("go")
    return REGION
@workflow
async def with_child() -> str:
    return await with_default(REGION)
"""

_CORRECTED = """
from typing import Protocol, runtime_checkable
from littlehorse.durable import external_task, receive
@external_task
async def count(numbers: tuple[int, ...]) -> int: ...
@runtime_checkable
class Closable(Protocol):
    async def close(self) -> None: ...
class Till:
    async def close(self) -> None: ...
@workflow
async def with_protocol() -> bool:
    return isinstance(Till(), Closable)
@workflow
async def with_untyped_event() -> Any:
    return await receive("go")
@workflow
async def with_tuple_slice(numbers: tuple[int, ...]) -> int:
    rest = numbers[1:]
    return await count(rest)
"""


def projects() -> Iterator[tuple[str, Files]]:
    """Yields the folder and the files of each project."""
    for name, (statements, expression) in generator.SETTINGS.items():
        yield folder_of("settings", name), _returning(statements, f"await show({expression})")
    for name, (statements, expression) in generator.HOLDERS.items():
        yield folder_of("services", name), _returning(statements, expression)
    for name, source in test_decorator_settings.PROGRAMS.items():
        yield folder_of("decorator-settings", name), _project(test_decorator_settings.HEADER + source)
    for name, source in decorated.PROGRAMS.items():
        yield folder_of("decorators", name), _project(decorated.HEADER + source)
    for number, (place, decorator) in enumerate(zip(cycle(decorated.PLACES.values()), decorated.DECORATORS)):
        yield f"decorators/{number}", _project(decorated.HEADER + place.replace("DECORATOR", decorator))
    for number, answer in enumerate(test_secret_answers.ANSWERS):
        yield f"secret-answers/{number}", _project(test_secret_answers.source_for(*answer))
    yield "mixed/every-reason", _project(_EVERY_REASON)
    yield "mixed/standalone", _project(_STANDALONE)
    yield "mixed/standalone-beside-a-task", _project(_STANDALONE + _SHOW)
    yield "mixed/corrected", _project(_CORRECTED)
    yield "mixed/shared-package", _with_package(test_packages.SHARED, "await acme.desk.approved()")
    yield "mixed/library", _with_package(test_packages.LIBRARY, "await show(acme.approved())")


def folder_of(group: str, name: str) -> str:
    """Returns the path of a project."""
    return f"{group}/{re.sub('[^a-z0-9]+', '-', name.lower())}"


def _project(source: str) -> Files:
    return {"flows.py": modules.HEADER + source}


def _returning(statements: str, expression: str) -> Files:
    main = modules.main_with(f"return {expression}", result="str")
    return {"flows.py": "\n".join([generator._HEAD, _SHOW, statements, main])}


def _with_package(source: str, expression: str) -> Files:
    """Returns a project into whose folder `pip install --target` has put the package `acme`."""
    record = "acme/__init__.py,sha256=x,1\nacme-1.0.dist-info/RECORD,,\n"
    package = {"acme/__init__.py": re.sub("[-_]N", "", source), "acme-1.0.dist-info/RECORD": record}
    return _returning("import acme", expression) | package
