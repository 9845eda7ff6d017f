"""A module keeps the functions, classes and constants that it defined in release 0.4.0, even if it is internal."""

import ast
import importlib
from collections.abc import Iterator
from pathlib import Path

from littlehorse.client.following import progress_of
from littlehorse.connection.admin.admin_pb2 import TaskProgress
from littlehorse.model import TaskRunId
from tests.released.sdk import check_out
from tests.support.driver import ROOT

REMOVED = Path(__file__).with_name("removed_names.txt")


def defined_names(file: Path) -> set[str]:
    """Returns the names without an underscore that a module defines itself."""
    names: set[str] = set()
    for statement in ast.parse(file.read_bytes()).body:
        match statement:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                names.add(name)
            case ast.AnnAssign(target=ast.Name(id=name), value=ast.expr()):
                names.add(name)
            case ast.Assign(targets=targets):
                parts = (part for target in targets for part in ast.walk(target))
                names |= {part.id for part in parts if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store)}
    return {name for name in names if not name.startswith("_")}


def missing_names(release: Path) -> Iterator[str]:
    """Yields the names of a release's package that cannot be imported any more.

    It imports only the modules whose file lacks a name, because some modules need a Django project.
    """
    for file in release.rglob("*.py"):
        path = file.relative_to(release)
        module = ".".join(path.with_suffix("").parts).removesuffix(".__init__")
        if "._" in module:
            continue
        present = ROOT / "python" / path
        for name in defined_names(file) - (defined_names(present) if present.exists() else set()):
            if not hasattr(importlib.import_module(module), name):
                yield f"{module}.{name}"


def removed_names() -> set[str]:
    """Returns the names that may be missing. Each paragraph of the file begins with its reason."""
    names = set()
    for paragraph in REMOVED.read_text().split("\n\n"):
        assert paragraph.startswith("#"), f"no reason for {paragraph}"
        names |= {line for line in paragraph.splitlines() if not line.startswith("#")}
    return names


def test_a_name_is_removed_only_with_a_reason(tmp_path: Path) -> None:
    check_out("0.4.0", tmp_path, "python")
    assert set(missing_names(tmp_path / "python")) == removed_names()


def test_progress_is_still_read_from_a_message_alone() -> None:
    message = TaskProgress(task_def_name="pack", task_run_id=TaskRunId(task_guid="2-7"))
    progress = progress_of(message)
    assert (progress.task, progress.thread, progress.position) == ("pack", 2, 7)
