"""Tests a Django project with a server and its workers, inside the transaction of a test (09/E-2531).

    class SignUpTests(TestCase):
        def test_a_trial_ends(self):
            self.client.post("/sign-up/", {"email": "ada@example.com"})
            self.lh_server.skip(days=14)

The outbox is sent when the test calls `skip`, so that tasks do not run beside its own code. They use the database
connections of the test, one task at a time, and therefore see the rows that it has not committed.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import functools
import threading
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from typing import Any
from unittest import mock

import django.test
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import connections

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.django import transactions
from littlehorse.django.discovery import discover
from littlehorse.django.workers import project_hooks, project_lifespan
from littlehorse.durable import Limit, TaskDefinition, WorkflowDefinition
from littlehorse.durable.discovery import task_below
from littlehorse.testing import Server
from littlehorse.testing.patches import PatchedHelpers
from littlehorse.worker import TaskInfo
from littlehorse.worker.task_definition import task_methods
from littlehorse.workflow import Workflow, create_workflow_spec

__all__ = ["TestCase", "TransactionTestCase", "WorkersMixin", "project_workers"]


@contextlib.contextmanager
def project_workers(server: Server, *replacements: TaskDefinition[..., Any]) -> Iterator[Server]:
    """Deploys the project, and runs its workers during the block.

    Args:
        server: The server that clients use, such as the fixture `lh_server`.
        replacements: Tasks that replace those of the project with the same names.
    """
    with _project_workers(server, replacements):
        yield server


@contextlib.contextmanager
def _project_workers(server: Server, replacements: Collection[TaskDefinition[..., Any]]) -> Iterator[PatchedHelpers]:
    program = discover()
    replaced = {task.name for task in replacements}
    definitions = [value for value in program.values.values() if _is_deployed(value, replaced)]
    database = _DatabaseOfTest()
    hooks: list[Any] = [database.for_function, database.for_coroutine, *project_hooks()]
    # A patch is no edit of the program, so it applies whatever runs the test has started.
    helpers = PatchedHelpers(functools.partial(server._deploy, [*definitions, *replacements], is_forced=True))
    with contextlib.ExitStack() as stack:
        stack.enter_context(database.shared())
        stack.enter_context(server.calling_before_skips(helpers.follow))
        stack.enter_context(mock.patch.object(transactions, "is_sent_by_test", True))
        stack.enter_context(server.calling_before_skips(database.send_outbox))
        listed = {name: function for name, function in program.listed.items() if name not in replaced}
        workers = server.workers(*definitions, *replacements, listed, hooks=hooks, lifespan=project_lifespan)
        stack.enter_context(workers)
        _register_builders_and_limits(program.values.values())
        yield helpers


def _is_deployed(value: object, replaced: set[str]) -> bool:
    task = task_below(value) or value
    if isinstance(task, TaskDefinition):
        return task.name not in replaced
    return isinstance(value, WorkflowDefinition) or bool(task_methods(value))


def _register_builders_and_limits(values: Collection[object]) -> None:
    with LHConfig() as config, Client(config) as client:
        for workflow in values:
            if isinstance(workflow, Workflow):
                create_workflow_spec(workflow, config)
        for limit in values:
            if isinstance(limit, Limit) and (limit.task or limit.workflow):
                client.put_limit(limit)


class WorkersMixin:
    """Gives each test of a Django test case an empty server as `self.lh_server`, with the project's workers."""

    lh_server: Server

    def _callSetUp(self) -> None:
        """Starts the workers before `setUp`, whether or not that calls its base class."""
        test: Any = self
        self.lh_server = _server_of_process()
        test.enterContext(self.lh_server.redirect_clients())
        self.lh_server.forget_everything()
        self._lh_helpers = test.enterContext(_project_workers(self.lh_server, ()))
        super()._callSetUp()  # type: ignore[misc]

    def _callTestMethod(self, method: Callable[[], object]) -> None:
        """Deploys the helpers that `setUp` and the decorators of the method have patched."""
        test: Any = self
        if patches := getattr(method, "patchings", None):  # `mock.patch` enters them in this order
            patches.append(_LastPatch(self._lh_helpers))
            test.addCleanup(patches.pop)
        else:
            self._lh_helpers.follow()
        super()._callTestMethod(method)  # type: ignore[misc]


class _LastPatch:
    """Poses as the last `mock.patch` decorator of a test method, to deploy the helpers that the others have patched."""

    attribute_name = None
    new = None

    def __init__(self, helpers: PatchedHelpers) -> None:
        self._helpers = helpers

    def __enter__(self) -> None:
        self._helpers.follow()

    def __exit__(self, *error: object) -> None:
        pass


class TestCase(WorkersMixin, django.test.TestCase):
    """Django's TestCase with `WorkersMixin`."""


class TransactionTestCase(WorkersMixin, django.test.TransactionTestCase):
    """Django's TransactionTestCase with `WorkersMixin`."""


@functools.cache
def _server_of_process() -> Server:
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(Server())


class _DatabaseOfTest:
    """Lends the connections of the thread that has created it to one task at a time."""

    def __init__(self) -> None:
        self._connections = {alias: connections[alias] for alias in connections}
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def shared(self) -> Iterator[None]:
        """Allows other threads to use the connections during the block."""
        with contextlib.ExitStack() as stack:
            for connection in self._connections.values():
                connection.inc_thread_sharing()
                stack.callback(connection.dec_thread_sharing)
            yield

    def send_outbox(self) -> None:
        """Sends the rows that the test has written."""
        with self._lock:
            self._use_connections()
            self._send_outbox()

    @contextlib.contextmanager
    def for_function(self, task: TaskInfo) -> Iterator[None]:
        """The hook for a function in a thread."""
        if _is_in_event_loop():
            yield
            return
        with self._lock, self._begin_task():
            yield

    @contextlib.asynccontextmanager
    async def for_coroutine(self, task: TaskInfo) -> AsyncIterator[None]:
        """The hook for an `async` function, whose queries run in another thread."""
        while not self._lock.acquire(blocking=False):  # noqa: ASYNC110 - a waiting thread could not be cancelled
            await asyncio.sleep(0.001)
        try:
            async with ThreadSensitiveContext():
                task_end = await sync_to_async(self._begin_task)()
                try:
                    yield
                finally:
                    await sync_to_async(task_end.close)()
        finally:
            self._lock.release()

    def _begin_task(self) -> contextlib.ExitStack:
        """Returns what must follow the task: its `on_commit` callbacks, since a test never commits, and the outbox."""
        self._use_connections()
        task_end = contextlib.ExitStack()
        task_end.callback(self._send_outbox)
        for alias in self._connections:
            task_end.enter_context(_committing(alias))
        return task_end

    def _use_connections(self) -> None:
        for alias, connection in self._connections.items():
            connections[alias] = connection

    def _send_outbox(self) -> None:
        for alias in transactions.outbox_databases():
            if self._connections[alias].needs_rollback:  # the task has failed in a query, and reports that itself
                continue
            transactions.rows_in(alias).filter(refusals=0).update(due_ms=0)
            while transactions.delivery().send_due(transactions.DjangoTable(alias)):
                pass


@contextlib.contextmanager
def _committing(alias: str) -> Iterator[None]:
    """Calls the `on_commit` callbacks of a block at its end, and removes them so that the test cannot repeat them."""
    earlier = len(connections[alias].run_on_commit)
    try:
        with django.test.TestCase.captureOnCommitCallbacks(using=alias, execute=True):
            yield
    finally:
        del connections[alias].run_on_commit[earlier:]


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
