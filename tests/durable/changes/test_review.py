"""Before signing, an operator reads the program as it was written, and nothing can hide in it (03/E-2452)."""

import ast
import inspect
import itertools
from collections.abc import Callable, Iterator

import pytest

from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.deploying.review import listing
from littlehorse.durable.deploying.review.definitions import source_of
from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.trees import TreeData, tree_data, tree_of
from tests.durable.changes import reviewed

PLANTED = "steal()"
HELPERS = [reviewed.conditions, reviewed.loops, reviewed.pages, reviewed.handlers]


def stored(workflow: AnyWorkflow) -> Bundle:
    """Returns a copy of the bundle, which a test may change."""
    return Bundle.from_bytes(Deployment([workflow]).bundles[workflow.name].to_bytes())


def tree_named(bundle: Bundle, name: str) -> TreeData:
    [tree] = [unit["tree"] for unit in bundle.code["units"] if unit.get("qualname") == name]
    return tree


def test_a_short_workflow_has_a_short_listing_with_its_constants() -> None:
    lines = list(listing(stored(reviewed.checkout)))
    assert "RATES = {'DE': decimal('0.19'), 'CH': (8, 1)}" in lines
    assert "    async with asyncio.timeout(60):" in lines
    assert "    return sum(await each((charge(part) for part in (order.cents, RATES[country])), at_once=2))" in lines
    assert len(lines) < 30


@pytest.mark.parametrize("helper", HELPERS)
def test_a_function_is_shown_as_python_prints_its_source(helper: Callable[..., object]) -> None:
    written = ast.unparse(ast.parse(inspect.getsource(helper)))
    assert written in "\n".join(listing(stored(reviewed.everything)))


def with_a_planted_call(tree: ast.AST) -> Iterator[ast.AST]:
    """Yields the tree with a call in place of each expression, and with one before and after each statement."""
    statement = ast.parse(PLANTED).body[0]
    for node in list(ast.walk(tree)):
        for field, value in list(ast.iter_fields(node)):
            changes: list[object] = [statement.value] if isinstance(value, ast.expr) else []
            has_code = isinstance(node, ast.Call) or field in ("body", "orelse", "elts", "decorator_list")
            has_code |= field == "defaults" and bool(node.args)  # CPython refuses a default without a parameter
            if isinstance(value, list) and has_code:
                planted = statement if field in ("body", "orelse") else statement.value
                ends = [(start, start + replaced) for start in range(len(value) + 1) for replaced in (0, 1)]
                changes = [[*value[:start], planted, *value[end:]] for start, end in ends]
            for change in changes:
                setattr(node, field, change)
                yield tree
            setattr(node, field, value)


@pytest.mark.parametrize("stride", [47, pytest.param(5, marks=pytest.mark.slow)])
@pytest.mark.parametrize("helper", HELPERS)
def test_a_call_is_shown_wherever_it_is_in_the_stored_code(helper: Callable[..., object], stride: int) -> None:
    """Also in the bookkeeping that the listing otherwise leaves out."""
    tree = tree_of(tree_named(stored(reviewed.everything), helper.__name__), itertools.repeat(1))
    for changed in itertools.islice(with_a_planted_call(tree), 0, None, stride):
        assert PLANTED in source_of(tree_of(tree_data(changed, [], {}), itertools.repeat(1)), {})


def test_code_that_only_claims_to_be_the_library_is_shown() -> None:
    """So is a name of the library that stands for something else."""
    bundle = stored(reviewed.checkout)
    tree_named(bundle, "each")["body"].insert(0, tree_data(ast.parse(PLANTED).body[0], [], {}))
    [minimum] = [unit for unit in bundle.code["units"] if unit.get("path") == "min"]
    minimum["path"] = "eval"
    lines = list(listing(bundle))
    assert f"    {PLANTED}" in lines
    assert "min = eval" in lines


def test_a_name_cannot_turn_code_into_a_comment() -> None:
    bundle = stored(reviewed.checkout)
    tree_named(bundle, "checkout")["name"] = "checkout(): pass  #"
    with pytest.raises(ValueError, match="is no name"):
        list(listing(bundle))
