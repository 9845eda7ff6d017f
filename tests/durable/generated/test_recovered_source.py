"""The source that `lh workflows sign` recovers from a generated program does in CPython what the program does."""

import itertools
from functools import partial
from pathlib import Path
from types import ModuleType

import pytest

from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.deploying.review.definitions import source_of
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.machine import runtime
from tests.durable.generated.comparison import Calls, _in_recent_cpython, _observe, imported
from tests.durable.generated.programs import Program, generate
from tests.durable.generated.tree import NUMBER

pytestmark = pytest.mark.filterwarnings("ignore::SyntaxWarning", "ignore::RuntimeWarning")


def recovered_workflow(module: ModuleType) -> str:
    """Returns the source of the workflow function and of its helpers, which replaces the original ones."""
    code = Deployment([module.main_0]).bundles[module.main_0.name].code
    live = {f"u:{index}": unit["name"] for index, unit in enumerate(code["units"]) if unit["kind"] == "live"}
    sources = []
    for unit in code["units"]:
        if (
            unit["kind"] == "function"
            and (namespace := code["namespaces"][unit["namespace"]])["module"] == module.__name__
        ):
            names = {name: name.replace("__", ".") for name in namespace["names"]}
            source = source_of(tree_of(unit["tree"], itertools.repeat(1)), names | live)
            sources.append(source.replace("async def main_0(", "async def recovered("))
    return "\n".join(sources)


def behaviour(program: Program, module: ModuleType) -> tuple[str, Calls]:
    arguments = eval(f"[':{program.seed}', {program.inputs[0]}]", vars(module))
    return _observe(partial(_in_recent_cpython, module.main_0, *arguments, seed=program.seed, left=[]))


@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 120), marks=pytest.mark.slow)], ids=str)
def test_the_recovered_source_does_what_the_program_does(seeds: range, tmp_path: Path) -> None:
    """03/E-2452"""
    for program in map(generate, seeds):
        with imported(str(program.tree).replace(NUMBER, "0")) as module:
            source = recovered_workflow(module)
            assert "_f_" not in source, program.seed
            expected = behaviour(program, module)
            module._rt_ = runtime
            file = tmp_path / f"{program.seed}.py"  # the reference finds the cleanup blocks in the source
            file.write_text(source, "utf-8")
            exec(compile(source, file, "exec"), vars(module))
            module.main_0.function.__code__ = module.recovered.__code__
            assert behaviour(program, module) == expected, program.seed
