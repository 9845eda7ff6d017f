"""Fixtures of the tests against released data: the same server processes as the wire tests."""

import importlib
import sys

import pytest

from tests.wire.conftest import loop_thread as loop_thread
from tests.wire.conftest import no_client_settings as no_client_settings


@pytest.fixture(autouse=True)
def own_program(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Stored code names the module of several folders `program`, and would get whichever was imported first."""
    folder = request.path.parent
    if (folder / "program.py").exists():
        monkeypatch.setitem(sys.modules, "program", importlib.import_module(f"tests.released.{folder.name}.program"))
