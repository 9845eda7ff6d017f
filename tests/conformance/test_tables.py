"""The rows cover every pair, and the tables cover every feature that has no reason to stay out."""

import ast
import itertools
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from google.protobuf.descriptor import Descriptor

from littlehorse import durable
from littlehorse._cli.grammar import commands
from littlehorse._connection.admin import admin_pb2
from littlehorse._web.api.application import OPERATIONS as ROUTES
from littlehorse.model import VariableValue, service_pb2
from tests.conformance.disturbances import DISTURBANCES
from tests.conformance.interfaces import INTERFACES
from tests.conformance.operations import OPERATIONS
from tests.conformance.rows import Row, covering_rows, possible_rows
from tests.conformance.scenes import SCENES
from tests.support.driver import ROOT

FOLDER = Path(__file__).parent
TABLES = (SCENES, OPERATIONS, INTERFACES, DISTURBANCES)
# The last words of the commands of `lh` that change nothing. Any other command counts as writing.
READING_VERBS = {
    "list", "count", "describe", "logs", "wait", "watch", "result", "diff", "get", "search", "archived-thread",
    "checkpoint", "workers", "export", "show", "changes", "versions", "status", "whoami", "version", "completion",
}  # fmt: skip


@pytest.mark.parametrize("seed", range(3))
def test_the_rows_have_every_possible_pair(seed: int) -> None:
    drawn = {pair for row in covering_rows(seed) for pair in row.pairs()}
    assert drawn == {pair for row in possible_rows() for pair in row.pairs()}


def test_each_seed_has_other_rows() -> None:
    first, second = set(covering_rows(0)), set(covering_rows(1))
    assert len(first & second) < len(first) / 4


def test_only_operations_make_a_pair_impossible() -> None:
    """Each scene meets each interface, and each disturbance meets everything."""
    possible = {pair for row in possible_rows() for pair in row.pairs()}
    assert set(itertools.product(SCENES, INTERFACES)) - possible == {
        (scene, "another workflow") for scene in ("job", "external job", "agent")
    }
    assert set(itertools.product([*SCENES, *OPERATIONS, *INTERFACES], DISTURBANCES)) <= possible
    assert sum(map(len, TABLES)) == len(set().union(*TABLES))


def test_a_row_is_read_as_it_is_printed() -> None:
    row = Row("job", "start", "lh", "full disk")
    assert Row.parse(str(row)) == row
    with pytest.raises(ValueError, match="the interface lacks the operation"):
        Row.parse("workflow,correction,webhook,none")


def has_value(message: Descriptor, seen: set[str]) -> bool:
    """Returns whether a message contains a value of a workflow."""
    if message is VariableValue.DESCRIPTOR:
        return True
    if message.full_name in seen:
        return False
    seen.add(message.full_name)
    return any(has_value(field.message_type, seen) for field in message.fields if field.message_type)


def features() -> Iterator[str]:
    """Yields what has to be in a table."""
    yield from (f"lh {words}" for words, _ in commands() if words.split()[-1] not in READING_VERBS)
    yield from (f"{route.method} {route.path}" for route in ROUTES if route.method != "GET")
    yield from (f"durable.{name}" for name in durable.__all__)
    for service in (*service_pb2.DESCRIPTOR.services_by_name.values(), *admin_pb2.DESCRIPTOR.services_by_name.values()):
        for method in service.methods:
            fields = (field for field in method.input_type.fields if field.message_type)
            yield from (f"{method.name}.{field.name}" for field in fields if has_value(field.message_type, set()))


def used_by_tables() -> Iterator[str]:
    """Yields the imports of the programs, the commands and routes in the interfaces, and the fields of operations."""
    for path in FOLDER.glob("program/**/*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ImportFrom) and node.module == durable.__name__:
                yield from (f"durable.{alias.name}" for alias in node.names)
    for path in (FOLDER / "ways/command_line.py", FOLDER / "ways/web.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                yield from (node.value, f"lh {node.value}")
    for operation in OPERATIONS.values():
        yield from operation.request_fields


def exemptions() -> dict[str, str]:
    """Returns the reason for each feature in `exemptions.txt`."""
    reasons = {}
    for paragraph in (FOLDER / "exemptions.txt").read_text().split("\n\n")[1:]:
        lines = paragraph.splitlines()
        reason = " ".join(line for line in lines if line.startswith("#"))
        reasons |= dict.fromkeys((line for line in lines if not line.startswith("#")), reason)
    return reasons


def test_each_feature_is_in_a_table_or_has_a_reason() -> None:
    """Add a new feature to a table. If it cannot meet the others, say why in `exemptions.txt`."""
    outside = set(features()) - set(used_by_tables())
    assert sorted(outside - exemptions().keys()) == []
    assert sorted(exemptions().keys() - outside) == []


def test_each_reason_names_tests_that_exist() -> None:
    for feature, reason in exemptions().items():
        paths = re.findall(r"tests/[\w/.]*\w", reason)
        assert paths, feature
        assert [path for path in paths if not (ROOT / path).exists()] == []
