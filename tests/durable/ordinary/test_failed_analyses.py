"""A bug in the compiler gives the right result, or a refusal that names the line (03/E-5110)."""

import asyncio
import inspect
from pathlib import Path
from unittest import mock

import pytest

from littlehorse.client import MaskedValue
from littlehorse.durable import CompileError
from littlehorse.durable.compiler import pipeline
from littlehorse.durable.compiler.masking.derivation import Interpreter
from littlehorse.durable.compiler.masking.fields import FieldInterpreter
from tests.durable.values.modules import module_of, result_of

PROGRAM = """
from pydantic import SecretStr
from littlehorse.durable import ask_signed, external_task
class Card(BaseModel):
    pin: SecretStr
@task
async def load() -> Card: return Card(pin="1234")
@task
async def double(n: int) -> int: return 2 * n
@external_task
async def triple(n: int) -> int: ...
@workflow
async def plain(n: int) -> int:
    total = await double(n)
    return await double(total + 1)
@workflow
async def secret() -> str:
    return (await load()).pin.get_secret_value()[::-1]
@workflow
async def standalone(n: int) -> int:
    return await triple(n)
class SignOff(BaseModel):
    approved: bool
@workflow
async def signed(n: int) -> int:
    await ask_signed(SignOff, group="finance", shows="n")
    return await double(n)
"""

PASSES = [
    name
    for name, value in vars(pipeline).items()
    if inspect.isfunction(value) and value.__module__.startswith("littlehorse.durable.compiler.")
    if value.__module__ != pipeline.__name__ and name not in ("add_shortcuts", "find_flow")
]
"""All that the pipeline calls, apart from the analyses with a safe answer."""

UNUSED = {"add_index", "declares_masks", "handled_nodes", "location_of", "annotate_as_any"}
"""These workflows do not need them."""


@pytest.mark.parametrize("name", [*sorted(set(PASSES) - UNUSED), "CallSites", "Graph", "Interfaces"])
def test_a_failed_pass_refuses_the_workflow(name: str, tmp_path: Path) -> None:
    flows = module_of(PROGRAM, tmp_path)
    planted = mock.patch.object(pipeline, name, side_effect=KeyError("planted"))
    with planted, pytest.raises(CompileError, match=r"flows.py:\d+: .*KeyError: 'planted'") as refusal:
        [workflow.compile() for workflow in (flows.plain, flows.standalone, flows.signed)]
    assert refusal.value.source_line == "@workflow"


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (Interpreter, "run"),
        (Interpreter, "flows"),
        (FieldInterpreter, "run"),
        (pipeline, "find_flow"),
        (pipeline, "add_shortcuts"),
    ],
)
def test_a_failed_analysis_gives_its_safe_answer(owner: object, name: str, tmp_path: Path) -> None:
    flows, original = module_of(PROGRAM, tmp_path), getattr(owner, name)

    def fail_at_the_end(*arguments: object) -> None:
        original(*arguments)
        raise KeyError("planted")

    with mock.patch.object(owner, name, autospec=True, side_effect=fail_at_the_end) as planted:
        assert asyncio.run(result_of(flows.plain, 1)) == 6
        with pytest.raises(MaskedValue):
            asyncio.run(result_of(flows.secret))
    assert planted.called
