"""A forgotten `await` is an error that names its line (03/E-2250, 03/E-2251, 03/E-2252), like later syntax."""

import ast
import asyncio
import inspect
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.durable import CompileError, deploy
from littlehorse.durable.compiler.spec.mistakes import unknown_syntax
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing import World
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

TASKS = '''
import inspect
from littlehorse.durable import receive
@task
async def charge(cents: int = 1) -> bool:
    """Takes the money."""
    if cents < 0:
        raise ValueError
    return True
@workflow
async def child() -> None: pass
async def helper() -> bool: return await charge()
@dataclass
class Step:
    undo: Any
    async def run(self): await self.undo()
'''


def program(body: str, folder: Path) -> ModuleType:
    return module_of(TASKS + main_with(body), folder)


def marked_line(module: ModuleType) -> int:
    lines = Path(str(module.__file__)).read_text().splitlines()
    return next(number for number, line in enumerate(lines, 1) if line.endswith("# here"))


@pytest.mark.parametrize(
    "body",
    [
        "_ = charge()  # here",
        "if not receive('approved', bool):  # here\n    return\nawait charge()",
        "approved = receive('approved', bool)  # here\nif approved and True:\n    await charge()",
        "receipt = charge.with_options(retries=1)()  # here\nreturn f'{receipt}'",
        "if helper().real == 1:  # here\n    return 1",
        "print(asyncio.sleep(1))  # here",
        "child.start()  # here",
        "[charge(cents) for cents in (1, 2)]  # here",
        "return all(charge(cents) for cents in (1, 2))  # here",
    ],
)
def test_the_compiler_finds_the_line(body: str, tmp_path: Path) -> None:
    module = program(body, tmp_path)
    (error,) = module.main.compile().forgotten_awaits
    assert error.line == marked_line(module)
    assert "is never awaited" in error.reason


@pytest.mark.parametrize(
    "body",
    [
        "for undo in [charge]:\n    undo()  # here\nawait charge()",
        "checks = {'a': helper}\nif checks['a']():  # here\n    await charge()",
        "Step(charge).run()  # here",
        "step = Step(charge)\nawait charge()\nstep.undo()  # here",
        "async def check(): return False\nallowed = check()  # here\nif allowed:\n    return 1",
    ],
)
def test_a_run_finds_the_line_if_it_chooses_the_function(body: str, tmp_path: Path) -> None:
    module = program(body, tmp_path)
    with pytest.raises(Failed, match=rf"flows.py:{marked_line(module)}: \w+\(\) is never awaited"):
        simulate(module.main)


@pytest.mark.parametrize(
    "body",
    [
        "try:\n    for call in [charge(-1), charge(2)]:\n        await call\nexcept ValueError:\n    pass",
        "later = charge()\nif await charge():\n    later.close()\n    return 'done'\nawait later",
        "maybe = charge() if await charge() else None\nif maybe:\n    await charge()\n    await maybe",
        "calls = [charge(), charge()]\ncalls.pop().close()\nawait calls[0]",
        "charge().close()",
        "kept = []\ndef keep(call):\n    kept.append(call)\n    return call\nkeep(charge())\nawait kept[0]",
        "asyncio.create_task(charge())\nawait charge()",
    ],
)
def test_a_call_may_be_dropped_on_purpose(body: str, tmp_path: Path) -> None:
    module = program(f"{body}\nreturn 'done'", tmp_path)
    assert module.main.compile().forgotten_awaits == ()
    assert simulate(module.main) == "done"


@pytest.mark.usefixtures("lh_server")
def test_a_deployment_is_refused_but_a_deployed_version_is_served(tmp_path: Path) -> None:
    module = program("receipt = charge()  # here\nawait charge()", tmp_path)
    with pytest.raises(CompileError, match=f"flows.py:{marked_line(module)}: charge"):
        deploy(module.main)
    with pytest.MonkeyPatch.context() as earlier_release:
        earlier_release.setattr("littlehorse.durable.compiler.pipeline.forgotten_awaits", lambda units: [])
        deploy(module.main)
    with pytest.raises(CompileError, match="never awaited"):
        deploy(module.main)
    assert "charge" in Deployment([module.main]).task_functions()


CALLERS = """
sent = []
@task
def send_mail(to: str) -> None: sent.append(to)
@task
def forgets() -> None:
    send_mail("ada")  # here
@task
def runs() -> None: asyncio.run(send_mail("bob"))
@task
async def collects() -> None:
    calls = []
    calls.extend(map(send_mail, ["cy"]))
    await asyncio.gather(*calls)
"""


def test_a_task_that_calls_a_task(tmp_path: Path) -> None:
    module = module_of(CALLERS, tmp_path)
    with pytest.raises(RuntimeError, match=rf"flows.py:{marked_line(module)}: send_mail\(\) is never awaited"):
        asyncio.run(module.forgets())
    asyncio.run(module.runs())
    asyncio.run(module.collects())
    assert module.sent == ["bob", "cy"]
    assert inspect.iscoroutinefunction(module.send_mail.__call__)


def test_syntax_of_later_pythons_is_unknown() -> None:
    """Python 3.15 parses `(*x for x in xs)`, `{**d for d in ds}` and `lazy import a` to these nodes."""
    generator = ast.parse("(x for x in xs)", mode="eval").body
    assert isinstance(generator, ast.GeneratorExp)
    assert unknown_syntax(generator) is None
    generator.elt = ast.Starred(generator.elt, ast.Load())
    merged = ast.parse("{d: 1 for d in ds}", mode="eval").body
    vars(merged)["value"] = None
    lazy = type("Import", (ast.stmt,), {"_fields": ("names", "is_lazy")})([], 1)
    assert [unknown_syntax(node) for node in (generator, merged, lazy, type("Until", (ast.stmt,), {})())] == [
        "unpacking in a comprehension",
        "unpacking in a comprehension",
        "Import with is_lazy",
        "Until",
    ]


def test_all_syntax_of_this_python_is_known() -> None:
    assert not any(map(unknown_syntax, ast.walk(ast.parse(inspect.getsource(asyncio.base_events)))))


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED, Mode.TRACKED])
def test_async_for_over_as_completed_ends(mode: Mode, tmp_path: Path) -> None:
    body = "return [await done async for done in asyncio.as_completed([charge(1), charge(2)])]"
    assert simulate(program(body, tmp_path).main, mode=mode) == [True, True]


def test_a_task_has_its_docstring_and_signature(tmp_path: Path) -> None:
    """03/E-2242"""
    module = program("return [charge.__doc__, str(inspect.signature(charge)), repr(charge.__annotations__)]", tmp_path)
    expected = ["Takes the money.", "(cents: int = 1) -> bool", repr({"cents": int, "return": bool})]
    assert simulate(module.main, mode=Mode.RELOADED) == expected
    assert asyncio.run(module.main())[:2] == expected[:2]


@pytest.mark.parametrize(
    "definition",
    [
        "@task\nasync def mail(): pass",
        "@task(retries=3)\ndef mail(): pass",
        "@workflow\nasync def mail(): pass",
        "mail = task(lambda: 1, name='mail')",
    ],
)
def test_a_task_or_a_workflow_inside_a_workflow_is_refused(definition: str, tmp_path: Path) -> None:
    """03/E-5120"""
    with World() as world, pytest.raises(CompileError, match="top level of a module") as refusal:
        world.run(program(f"{definition}\nawait mail()", tmp_path).main)
    assert refusal.value.source_line == definition.splitlines()[0]
