"""Every module that has moved or was split can still be imported by its path, with the names that it defined."""

import importlib
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from littlehorse.compat.moved_modules import MOVED, present_path
from littlehorse.definitions.spec_extensions import class_name
from littlehorse.values.converter import ValueMismatch

# A line has a module, then its public functions and classes.
RELEASED = Path(__file__).with_name("moved_modules.txt")


def test_moved_modules_keep_their_paths_and_names() -> None:
    """Both paths give the same module, so its classes and its state exist once."""
    lines = [line.split() for line in RELEASED.read_text().splitlines()]
    assert len(lines) > 100
    for path, *names in lines:
        module = importlib.import_module(path)
        assert module.__name__ == (present_path(path) or path)
        assert module is sys.modules[module.__name__]
        assert [name for name in names if not hasattr(module, name)] == [], path


def test_moved_modules_can_be_imported_from_their_packages() -> None:
    """In a process of its own, because another form of import would leave them as attributes."""
    paths = [line.split()[0] for line in RELEASED.read_text().splitlines()] + ["littlehorse.dashboard.listener"]
    program = "\n".join("from {} import {}".format(*path.rsplit(".", 1)) for path in paths)
    subprocess.run([sys.executable, "-c", program], check=True)


def test_every_row_leads_to_a_module() -> None:
    for released, present in MOVED.items():
        assert importlib.import_module(f"littlehorse.{released}").__name__ == f"littlehorse.{present}"
    with pytest.raises(ModuleNotFoundError, match=r"littlehorse\.story\.missing"):
        importlib.import_module("littlehorse.story.missing")


def test_a_released_path_works_as_the_first_import() -> None:
    program = """
from littlehorse.admin import admin_pb2
from littlehorse.dashboard.views import runs
import littlehorse.story.model
from littlehorse.connection.admin.admin_pb2 import Limit
from littlehorse.runs.story.model import Story
print(admin_pb2.Limit is Limit, littlehorse.story.model.Story is Story, runs.__name__)
"""
    output = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert output.split() == ["True", "True", "littlehorse.web.dashboard.views.runs"]


def test_a_released_path_does_not_replace_a_function_by_its_module() -> None:
    """These packages export a function with the name of its module."""
    program = """
import littlehorse.dashboard.downloads.csv_table, littlehorse.story.wait_reasons
print(callable(littlehorse.dashboard.downloads.csv_table), callable(littlehorse.story.wait_reasons))
"""
    output = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert output.split() == ["True", "True"]


def test_stored_names_of_classes_stay_valid() -> None:
    """Pickles and the handlers of deployed workflows have the released names."""
    assert pickle.loads(b"clittlehorse.converter.codec\nValueMismatch\n.") is ValueMismatch
    assert class_name(ValueMismatch) == "littlehorse.converter.codec.ValueMismatch"
