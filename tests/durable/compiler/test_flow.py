"""The edges that a WfSpec has for its diagram."""

from pathlib import Path

import pytest

from littlehorse.durable.compiler import compile_workflow
from tests.durable.compiler.sources import main_with, module_of

PRELUDE = "from littlehorse.durable import on, until\n" + "".join(
    f"@task\nasync def {name}(n: int = 0) -> int: ...\n" for name in "abcd"
)
PRELUDE += "async def both(n):\n    await a(n)\n    if n:\n        await b(n)\n"

CASES = {
    "await a()\nif n:\n    await b()\nelse:\n    raise ValueError\nawait c()": (
        "entrypoint>a a>b a>@raise b>c c>@return"
    ),
    "for i in range(n):\n    if await a(i):\n        break\n    await b()\nawait c()": (
        "entrypoint>a a>b b>a a>c b>c c>@return"
    ),
    "while True:\n    if await a():\n        return 1": "entrypoint>a a>a a>@return",
    "await both(1)\nawait c()\nawait both(2)": "entrypoint>a a>b a>c b>c c>a a>@return b>@return",
    "await asyncio.gather(both(1), *[c(i) for i in range(n)])\nawait d()": (
        "entrypoint>a entrypoint>c a>b a>gather b>gather c>gather gather>d d>@return"
    ),
    "async with asyncio.TaskGroup() as group:\n    group.create_task(a())\n    group.create_task(b())\nawait c()": (
        "entrypoint>a entrypoint>b a>TaskGroup b>TaskGroup TaskGroup>c c>@return"
    ),
    "try:\n    await a()\n    await b()\nexcept ValueError:\n    await c()\n    raise\nfinally:\n    await d()": (
        "entrypoint>a a>b a>c b>c b>d c>d d>@return d>@raise"
    ),
    "try:\n    async with asyncio.timeout(1):\n        await a()\nexcept TimeoutError:\n    await b()": (
        "entrypoint>timeout entrypoint>a timeout>b a>b a>@return b>@return"
    ),
    "@on('ping')\nasync def ping():\n    await a()\nawait until(lambda: n)": (
        "entrypoint>ping ping>a a>@end entrypoint>until until>@return"
    ),
    "return [await a(i) for i in range(n)]": "entrypoint>a a>a a>@return",
}


@pytest.mark.parametrize("body", CASES, ids=range(len(CASES)))
def test_edges_follow_the_source(body: str, tmp_path: Path) -> None:
    """03/E-1130"""
    request = compile_workflow(module_of(PRELUDE + main_with(body, "n: int"), tmp_path).main).request
    drawn = {
        ">".join(each if each[0] == "@" else each.split("-")[1] for each in (name, edge.sink_node_name))
        for name, node in request.thread_specs["entrypoint"].nodes.items()
        for edge in node.outgoing_edges
        if edge.condition.literal_value.HasField("bool") and "@activation" not in (name, edge.sink_node_name)
    }
    assert drawn == set(CASES[body].split())
