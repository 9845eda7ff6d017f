"""Modules that have moved remain importable under their released paths."""

import importlib
import pickle
import subprocess
import sys
from unittest import mock

import pytest

import littlehorse
from littlehorse.client import Limit
from littlehorse.text import run_ids

# The modules at the root of the last release that moved, except the server's.
RELEASED = (
    "client_settings connection_trouble limit loopback properties_file proxies reexport run_ids server_choice"
    " type_hints typed_text workflow_release"
)


@pytest.mark.parametrize("name", RELEASED.split())
def test_both_paths_give_one_module(name: str) -> None:
    """The module keeps its own name and specification, so tracebacks and reloading use its present path."""
    module = importlib.import_module(f"littlehorse.{name}")
    assert module is importlib.import_module(module.__name__) is getattr(littlehorse, name)
    assert module.__spec__ is not None
    assert module.__spec__.name == module.__name__ != f"littlehorse.{name}"


def test_a_released_path_can_be_the_first_import() -> None:
    """Other missing modules are still missing."""
    program = (
        "import sys; sys.excepthook = lambda kind, error, _: print(f'{kind.__name__}: {error}');"  # without suggestions
        "from littlehorse.limit import Limit; import littlehorse.run_ids; import littlehorse.limits"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert result.stdout == "ModuleNotFoundError: No module named 'littlehorse.limits'\n"


def test_pickles_and_patches_use_released_paths() -> None:
    """A pickle names the module of its class."""
    limit = Limit("bank", task="charge", running=2)
    released = pickle.dumps(limit, protocol=0).replace(Limit.__module__.encode(), b"littlehorse.limit")
    assert pickle.loads(released) == limit
    with mock.patch("littlehorse.run_ids.run_name") as patched:
        assert run_ids.run_name is patched
