"""Code whose result would silently differ from that of plain Python is refused."""

from pathlib import Path

import pytest

from littlehorse.durable import CompileError
from littlehorse.testing import World
from tests.durable.values.modules import module_of

TENANTS = """
from contextvars import ContextVar

tenant = ContextVar("tenant", default="public")

def schema() -> str:
    return tenant.get()

@task
def reads() -> str:
    return schema()

@task
def sets(name: str) -> str:
    tenant.set(name)
    return schema()

@workflow
async def child() -> str:
    return tenant.get()

@workflow
async def main() -> str:
    tenant.set("acme")
    return await CALL
"""


@pytest.mark.parametrize("callee", ["reads", "child"])
def test_a_context_variable_that_a_callee_would_miss_is_refused(callee: str, world: World, tmp_path: Path) -> None:
    """03/E-7540"""
    module = module_of(TENANTS.replace("CALL", f"{callee}()"), tmp_path)
    with pytest.raises(CompileError, match=f"{callee} reads the ContextVar tenant"):
        world.run(module.main)


def test_a_callee_may_set_the_variable_itself(world: World, tmp_path: Path) -> None:
    """03/E-7540"""
    module = module_of(TENANTS.replace("CALL", "sets(tenant.get())"), tmp_path)
    world.allow(module.sets)
    assert world.run(module.main).result() == "acme"


PRICES = """
@task
def price(item: str) -> int:
    return len(item)

@workflow
async def main(given: set[str]) -> dict[str, int]:
"""
GATHER = "await asyncio.gather(*(price(item) for item in items))"


@pytest.mark.parametrize(
    ("body", "is_refused"),
    [
        (f"items = set(given); return dict(zip(items, {GATHER}))", True),
        (f"items = {{it for it in given}}; prices = {GATHER}; return dict(zip(items, prices))", True),
        ("prices = await asyncio.gather(*map(price, given)); return dict(zip(given, prices))", True),
        (f"items = sorted(given); return dict(zip(items, {GATHER}))", False),
        (f"items = set(given); items = sorted(items); return dict(zip(items, {GATHER}))", False),
        ("await price('a'); sizes = [len(it) for it in given]; return dict(zip(given, sizes))", False),
    ],
)
def test_results_are_not_paired_with_a_set(body: str, is_refused: bool, world: World, tmp_path: Path) -> None:
    """03/E-7541: the next worker may give the set another order."""
    module = module_of(f"{PRICES}    {body}\n", tmp_path)
    world.allow(module.price)
    if is_refused:
        with pytest.raises(CompileError, match="the order of the set"):
            world.run(module.main, {"tea", "coffee"})
    else:
        assert world.run(module.main, {"tea", "coffee"}).result() == {"tea": 3, "coffee": 6}
