"""An old process registers its workflow again, as during a rolling deployment."""

from __future__ import annotations

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.model import SearchWfSpecRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow, WorkflowThread


def register(price: float, release: int | None = None) -> None:
    """Registers a workflow whose result is the price."""

    def sell(thread: WorkflowThread) -> None:
        thread.complete(thread.declare_double("price", price))

    with LHConfig() as config:
        workflow = Workflow("sell", sell) if release is None else Workflow("sell", sell, release=release)
        create_workflow_spec(workflow, config)


def price() -> float:
    """Returns the result of a new run."""
    with Client() as client:
        return client.start("sell").result(float, timeout=30)


def versions() -> int:
    with LHConfig() as config:
        return len(config.stub().SearchWfSpec(SearchWfSpecRequest(name="sell")).results)


@pytest.mark.usefixtures("lh_server")
def test_an_older_release_never_replaces_a_newer_one(caplog: pytest.LogCaptureFixture) -> None:
    """02/V-8: the new version stays in force, and the log of the old process says so."""
    register(10.0, release=13)
    register(12.0, release=14)
    assert caplog.messages == []
    register(10.0, release=13)
    assert price() == 12.0
    assert "version 0.1 of release 14 stays in force, because release 13 is older" in caplog.text
    register(10.0, release=15)  # a wanted rollback
    assert (price(), versions()) == (10.0, 3)


@pytest.mark.usefixtures("lh_server")
def test_a_release_alone_is_no_new_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """02/V-2, V-8: whatever program registers the same workflow."""
    register(10.0)
    for release in ("7", "8"):
        monkeypatch.setenv("LHC_WORKFLOW_RELEASE", release)
        register(10.0)
    assert versions() == 1
    register(12.0)
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "7")
    register(10.0)
    monkeypatch.delenv("LHC_WORKFLOW_RELEASE")
    register(12.0)
    assert (price(), versions()) == (12.0, 2)


def test_without_a_release_the_log_names_the_rollback(lh_server: Server, caplog: pytest.LogCaptureFixture) -> None:
    """The content alone cannot distinguish a restarted process from a rollback."""
    for each in (10.0, 11.0, 12.0, 12.0):
        register(each)
    assert caplog.messages == []
    register(10.0)
    assert "the earlier version 0.0 is in force again, as 0.3" in caplog.text
    assert "Workflow(..., release=14)" in caplog.text


def test_a_release_is_a_whole_number(monkeypatch: pytest.MonkeyPatch) -> None:
    """Other values have no order."""
    for release in (-1, 1.5, "1.2.3", True):
        with pytest.raises(ValueError, match=r"release is .* a whole number"):
            Workflow("sell", lambda thread: None, release=release)  # type: ignore[arg-type]
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "v14")
    with pytest.raises(ValueError, match="LHC_WORKFLOW_RELEASE is 'v14'"):
        Workflow("sell", lambda thread: None).compile()
