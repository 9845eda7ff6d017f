"""Each operation has the same effect through each interface, also on a run with a failed child (08/E-6200, E-6201)."""

import itertools
import json
import logging
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import pytest

from littlehorse._cli.commands import control
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.client import Client, InvalidRequest, NotFound, Run
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.testing import Server
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.operations.interfaces import DONE, REFUSED, Interfaces, offering
from tests.operations.orders import CALLS, REPAIRED, WORKFLOWS, first_delivery
from tests.support.driver import eventually
from tests.web.api.conftest import client_of, ok
from tests.web.dashboard.conftest import Browser

_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, *WORKFLOWS, prepare=lambda: deploy(first_delivery)) as client:
        yield client


@pytest.fixture(scope="module")
def web_url(lh_server_of_session: Server) -> Iterator[str]:
    with closing(serve_with(WebSettings(ServerTarget(lh_server_of_session.address), "127.0.0.1:0"))) as web:
        yield web.url


@pytest.fixture
def interfaces(client: Client, lh: Callable[[str], Result], web_url: str) -> Iterator[Interfaces]:
    with client_of(web_url) as api:
        yield Interfaces(client, lh, api, Browser(web_url))


def start(client: Client, workflow: str, **inputs: object) -> Run[Any]:
    name = f"run-{next(_NUMBERS)}"
    return client.start(workflow, key=name, inputs={"name": name, **inputs})


def reach(run: Run[Any], status: str) -> Run[Any]:
    eventually(lambda: run.status() == status, f"{run.id} is {status}")
    return run


def failed(client: Client, workflow: str) -> Run[Any]:
    return reach(start(client, workflow), "ERROR")


def waiting_after_a_failed_child(interfaces: Interfaces) -> Run[Any]:
    run = start(interfaces.client, "lenient-order", euros=5)
    eventually(lambda: "accepted" in run.explain(), f"{run.id} has caught the failure")
    assert child_of(interfaces, run).status() == "ERROR"
    return run


def child_of(interfaces: Interfaces, run: Run[Any]) -> Run[Any]:
    (child,) = json.loads(interfaces.lh(f"runs search --parent {run.id} -o json").out)["results"]
    return interfaces.client.run_by_id(f"{run.id}_{child['id']}")


def old_delivery(interfaces: Interfaces) -> Run[Any]:
    """Returns a run of version 0.0, which waits for its event."""
    name = f"run-{next(_NUMBERS)}"
    started = interfaces.lh(f"runs start delivery --major 0 --revision 0 --id {name} --var name={name}")
    assert started.exit_code == 0, started.err
    run = interfaces.client.run_by_id(name)
    eventually(lambda: "accepted" in run.explain(), f"{name} waits")
    return run


def cases(*operations: str) -> list[tuple[str, str]]:
    return [(interface, operation) for operation in operations for interface in offering(operation)]


# What succeeds after a rescue of `fulfil`, which has no child, and of `order`, whose child has failed.
CALLS_AFTER = {
    "retry": {"fulfil": ["notify", "ship"], "order": ["notify", "ship", "bill"]},
    "skip origin": {"fulfil": ["ship"], "order": ["ship", "bill"]},
    "skip own": {"fulfil": ["ship"], "order": ["bill"]},
}


@pytest.mark.parametrize("workflow", ["fulfil", "order"])
@pytest.mark.parametrize(("interface", "operation"), cases("retry", "skip origin", "skip own", "skip"))
def test_rescues(interfaces: Interfaces, interface: str, operation: str, workflow: str) -> None:
    """`skip=True` means the origin."""
    run = failed(interfaces.client, workflow)
    REPAIRED.add(run.id)
    assert interfaces.ask(interface, operation, run) == DONE
    reach(run, "COMPLETED")
    if operation == "skip":
        operation = "skip origin"
    assert CALLS[run.id] == CALLS_AFTER[operation][workflow]


@pytest.mark.parametrize("interface", offering("rerun"))
def test_a_rerun_takes_over_from_a_run_with_a_failed_child(interfaces: Interfaces, interface: str) -> None:
    run = failed(interfaces.client, "order")
    REPAIRED.add(run.id)
    assert interfaces.ask(interface, "rerun", run) == DONE
    eventually(lambda: CALLS[run.id] == ["notify", "ship", "bill"], "the rerun has completed")
    assert interfaces.ask("client", "retry", run) == REFUSED


@pytest.mark.parametrize("interface", offering("cancel"))
def test_a_cancellation_ends_the_failed_child_too(interfaces: Interfaces, interface: str) -> None:
    run = failed(interfaces.client, "order")
    assert interfaces.ask(interface, "cancel", run) == DONE
    reach(run, "EXCEPTION")
    assert child_of(interfaces, run).status() == "EXCEPTION"


@pytest.mark.parametrize("interface", offering("stop"))
def test_stop_and_resume(interfaces: Interfaces, interface: str) -> None:
    run = start(interfaces.client, "quote", euros=5)
    assert interfaces.ask(interface, "stop", run) == DONE
    reach(run, "HALTED")
    assert interfaces.ask(interface, "resume", run) == DONE
    reach(run, "RUNNING")


@pytest.mark.parametrize("interface", offering("stop"))
def test_stop_and_resume_leave_a_failed_child_alone(interfaces: Interfaces, interface: str) -> None:
    run = waiting_after_a_failed_child(interfaces)
    REPAIRED.add(run.id)
    assert interfaces.ask(interface, "stop", run) == DONE
    reach(run, "HALTED")
    assert interfaces.ask(interface, "resume", run) == DONE
    run.send_event("accepted", True)
    assert run.result(timeout=60) == 5
    assert (child_of(interfaces, run).status(), CALLS[run.id]) == ("ERROR", [])


@pytest.mark.parametrize(("interface", "operation"), [it for it in cases("stop", "resume") if it[0] != "bulk"])
def test_stop_and_resume_do_not_revive_a_run_that_its_child_has_failed(
    interfaces: Interfaces, interface: str, operation: str
) -> None:
    """A bulk repair does not select such a run."""
    run = failed(interfaces.client, "order")
    assert interfaces.ask(interface, operation, run) == DONE
    assert (run.status(), child_of(interfaces, run).status()) == ("ERROR", "ERROR")


@pytest.mark.parametrize("interface", offering("correct"))
def test_a_correction_of_a_run_with_a_failed_child_counts_after_the_rescue(
    interfaces: Interfaces, interface: str
) -> None:
    run = reach(start(interfaces.client, "priced-order", euros=5), "ERROR")
    assert interfaces.ask(interface, "correct", run) == DONE
    assert (run.status(), child_of(interfaces, run).status()) == ("ERROR", "ERROR")
    REPAIRED.add(run.id)
    run.rescue()
    assert run.result(timeout=60) == 7
    assert CALLS[run.id] == ["notify", "ship"]


@pytest.mark.parametrize("interface", offering("migrate"))
def test_migrations(interfaces: Interfaces, interface: str) -> None:
    """Only the latest version insures."""
    run = old_delivery(interfaces)
    REPAIRED.add(run.id)
    assert interfaces.ask(interface, "migrate", run) == DONE
    run.send_event("accepted", True)
    assert CALLS[reach(run, "COMPLETED").id] == ["notify", "ship", "insure"]


@pytest.mark.parametrize(("interface", "operation"), cases("migrate and retry", "retry on latest"))
def test_migrations_of_a_run_with_a_failed_child(interfaces: Interfaces, interface: str, operation: str) -> None:
    run = old_delivery(interfaces)
    run.send_event("accepted", True)
    reach(run, "ERROR")
    REPAIRED.add(run.id)
    assert interfaces.ask(interface, operation, run) == DONE
    assert CALLS[reach(run, "COMPLETED").id] == ["notify", "ship", "insure"]


@pytest.mark.parametrize("interface", offering("correct"))
def test_corrections(interfaces: Interfaces, interface: str) -> None:
    run = start(interfaces.client, "quote", euros=5)
    assert interfaces.ask(interface, "correct", run) == DONE
    run.send_event("accepted", True)
    assert run.result(timeout=60) == 7
    assert interfaces.ask(interface, "correct", run) == REFUSED


@pytest.mark.parametrize("interface", offering("delete"))
def test_deletions(interfaces: Interfaces, interface: str) -> None:
    run = failed(interfaces.client, "order")
    assert interfaces.ask(interface, "delete", run) == DONE
    with pytest.raises(NotFound):
        eventually(lambda: not run.status(), "the run is gone")


@pytest.mark.parametrize(
    ("interface", "operation"), [it for it in cases("retry", "skip origin", "skip own", "cancel") if it[0] != "bulk"]
)
def test_a_completed_run_is_refused(interfaces: Interfaces, interface: str, operation: str) -> None:
    REPAIRED.add(name := f"completed-{next(_NUMBERS)}")
    run = reach(interfaces.client.start("fulfil", key=name, inputs={"name": name}), "COMPLETED")
    assert interfaces.ask(interface, operation, run) == REFUSED
    assert (run.status(), CALLS[name]) == ("COMPLETED", ["notify", "ship"])


def test_every_interface_names_the_lost_steps_beforehand(interfaces: Interfaces) -> None:
    """They lie in the child and in the grandchild."""
    run = failed(interfaces.client, "foreign-order")
    sentence = "These steps will not run: notify, ship, insure."
    assert sentence in (shown := interfaces.lh(f"runs rescue {run.id} --skip-own --dry-run")).out + shown.err
    shown = interfaces.lh(f"runs rescue {run.id} --skip-origin --dry-run -o json")
    assert json.loads(shown.out) == {"skipped_steps": ["notify"]}
    previewed = ok(interfaces.api.post(f"/runs/{run.id}/rescue", json={"skip": "own", "dry_run": True}))
    assert previewed["skipped_steps"] == ["notify", "ship", "insure"]
    buttons = interfaces.browser.view("run", id=run.id)["rescue"]
    assert buttons["skipped"] == "This step will not run: notify."
    assert buttons["ownSkip"].endswith(sentence)
    assert run.status() == "ERROR"


def test_lh_asks_before_it_leaves_a_child_failed(interfaces: Interfaces, monkeypatch: pytest.MonkeyPatch) -> None:
    run = failed(interfaces.client, "order")
    monkeypatch.setattr(control, "can_ask", lambda: True)
    monkeypatch.setattr(control, "agrees", lambda _question: False)
    declined = interfaces.lh(f"runs rescue {run.id} --skip-own")
    assert (declined.exit_code, run.status()) == (1, "ERROR")
    assert "These steps will not run: notify, ship." in declined.err
    assert f"lh runs rescue {run.id} --skip-origin" in declined.err
    assert interfaces.lh(f"runs rescue {run.id} --skip-origin").exit_code == 0


def test_the_client_warns_before_it_leaves_a_child_failed(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    run = failed(client, "order")
    with caplog.at_level(logging.WARNING, "littlehorse.client"):
        run.rescue(skip="own")
    assert "These steps will not run: notify, ship." in caplog.text


def test_an_unknown_way_to_skip_is_refused(interfaces: Interfaces) -> None:
    """08/E-6200: a guess could leave out a payment."""
    run = failed(interfaces.client, "order")
    with pytest.raises(InvalidRequest, match='skip is "origin", "own" or a bool'):
        run.rescue(skip="onw")  # type: ignore[arg-type]
    refused = interfaces.lh(f"runs rescue {run.id} --skip")
    assert (refused.exit_code, run.status()) == (2, "ERROR")
    assert "--skip-origin, --skip-own" in refused.err


def test_the_lost_steps_of_another_thread_are_named(interfaces: Interfaces) -> None:
    """In a workflow of the builder, thread 0 may wait for a thread that has failed."""

    def fulfil(thread: WorkflowThread) -> None:
        thread.execute("notify", "threaded")
        thread.execute("ship", "threaded")

    def order(thread: WorkflowThread) -> None:
        thread.wait_for_threads(SpawnedThreads.from_list(thread.spawn_thread(fulfil, "fulfil")))
        thread.execute("bill", "threaded")

    LHConfig().stub().PutWfSpec(Workflow("threaded-order", order).compile())
    run = reach(interfaces.client.start("threaded-order"), "ERROR")
    shown = interfaces.lh(f"runs rescue {run.id} --skip-own")
    assert "thread 1, which remains failed. These steps will not run: notify, ship." in shown.err
