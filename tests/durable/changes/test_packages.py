"""A shared package of helpers is frozen wherever it is installed, and a library never is."""

import importlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from littlehorse.durable import CompileError
from littlehorse.durable.format.own_code import OwnCode
from tests.durable.changes.company import Company, result_of

pytestmark = pytest.mark.anyio

Install = Callable[[str, str], None]

SHARED = """
from littlehorse.durable import receive, task

@task
async def record_N(answer: bool) -> str:
    return f"recorded {answer}"

async def approved():
    return await record_N(await receive("go-N", bool))

class Desk:
    async def approved(self):
        return await approved()

desk = Desk()
"""
ONLY_ASYNCIO = """
import asyncio

async def approved():
    await asyncio.sleep(0)
    return "slept"
"""
LIBRARY = """
def approved():
    return "by the library"
"""
ORDER = """
import acme

@workflow
async def main_N() -> str:
    return await acme.approved()
"""


@pytest.fixture
def install(company: Company, tmp_path: Path) -> Iterator[Install]:
    """Installs the package `acme` in a folder, in place of an earlier one. Only a `checkout` has no RECORD."""

    def install(folder: str, source: str) -> None:
        root = tmp_path / folder
        (root / "acme").mkdir(parents=True)
        number = company.workflow.removeprefix("main")
        (root / "acme/__init__.py").write_text(source.replace("-N", number).replace("_N", number.replace("-", "_")))
        if folder != "checkout":
            (root / "acme-1.0.dist-info").mkdir()
            (root / "acme-1.0.dist-info/RECORD").write_text(
                "acme/__init__.py,sha256=x,1\nacme-1.0.dist-info/RECORD,,\n"
            )
        sys.modules.pop("acme", None)
        sys.path.insert(0, str(root))
        importlib.invalidate_caches()

    company.program = ORDER
    yield install
    sys.modules.pop("acme", None)


def code_of(company: Company, edits: dict[str, str]) -> OwnCode:
    code = company.definitions(edits)[-1].compile().code
    assert isinstance(code, OwnCode)
    return code


@pytest.mark.parametrize("call", ["acme.approved()", "acme.Desk().approved()", "acme.desk.approved()"])
async def test_an_installed_package_is_frozen_like_its_checkout(company: Company, install: Install, call: str) -> None:
    """03/E-2483"""
    edits = {"acme.approved()": call}
    digests = set()
    for folder in ("checkout", "target", "site-packages"):
        install(folder, SHARED)
        digests.add(code_of(company, edits).bundle.header)
    assert len(digests) == 1
    await company.deploy(edits)
    async with company.workers(edits):
        run = await company.start()
        await run.send_event(company.name("go"), True)
        assert await result_of(run) == "recorded True"


async def test_a_package_without_the_sdk_must_be_named(company: Company, install: Install) -> None:
    """03/E-2483"""
    install("site-packages", ONLY_ASYNCIO)
    with pytest.raises(CompileError, match=r"name its package in @workflow\(packages="):
        code_of(company, {})
    named = {"@workflow": '@workflow(packages="acme")'}
    await company.deploy(named)
    async with company.workers(named):
        assert await result_of(await company.start()) == "slept"


async def test_a_library_in_any_folder_is_imported(company: Company, install: Install) -> None:
    """03/E-2483"""
    edits = {"await acme": "acme"}
    install("site-packages", LIBRARY)
    usual = code_of(company, edits)
    install("checkout", LIBRARY)
    frozen = code_of(company, edits)
    install("target", LIBRARY)
    targeted = code_of(company, edits)
    assert targeted.bundle.header == usual.bundle.header != frozen.bundle.header


DECORATOR = """
import functools

def shouting(function):
    @functools.wraps(function)
    async def wrapper():
        return (await function()).upper()
    return wrapper
"""


async def test_the_advice_for_an_unknown_decorator_works(company: Company, install: Install) -> None:
    install("site-packages", DECORATOR)
    company.program = ORDER.replace("acme.approved", "approved") + ONLY_ASYNCIO.replace(
        "async ", "@acme.shouting\nasync "
    )
    with pytest.raises(CompileError, match=r"has a decorator from a package.*@workflow\(packages="):
        code_of(company, {})
    edits = {"@workflow": '@workflow(packages="acme")'}
    await company.deploy(edits)
    async with company.workers(edits):
        assert await result_of(await company.start()) == "SLEPT"
