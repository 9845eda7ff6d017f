"""Defines a workflow as a program, and compiles it to the request that registers a WfSpec (PY-49)."""

from __future__ import annotations

import itertools
import logging
from pathlib import Path
from typing import Any

from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._definitions.workflow_release import checked_release, release_of_environment, set_release
from littlehorse.model.common_wfspec_pb2 import ExponentialBackoffRetryPolicy
from littlehorse.model.service_pb2 import AllowedUpdateType, PutWfSpecRequest
from littlehorse.model.wf_spec_pb2 import ThreadSpec, WfSpec, WorkflowRetentionPolicy
from littlehorse.workflow.captured_state import CapturedState
from littlehorse.workflow.changing_values import ChangingCalls
from littlehorse.workflow.events import ExternalEventDefRegistration, ThrowEventNodeOutput
from littlehorse.workflow.expressions import to_json
from littlehorse.workflow.literals import require_text, track_descriptions
from littlehorse.workflow.repeatability import require_equal
from littlehorse.workflow.thread import WorkflowThread
from littlehorse.workflow.thread_graph import ThreadInitializer

_log = logging.getLogger(__name__)

_REPETITIONS_WITH_RANDOM = 20
"""Number of comparisons if the workflow function uses random values: a choice of two is often the same."""

ENTRYPOINT = "entrypoint"


class Workflow:
    """A named workflow. `entrypoint` builds its first thread; `parent_wf` is the name of its parent WfSpec.

    `release` is a number that increases with each release of the program: the server keeps the version of a newer
    release when an older one registers the workflow. By default, it is that of the environment (LHC_WORKFLOW_RELEASE),
    if any. Raises ValueError without a name, and for a release that is not a whole number.
    """

    def __init__(
        self, name: str, entrypoint: ThreadInitializer, parent_wf: str | None = None, *, release: int | None = None
    ) -> None:
        if name is None:
            raise ValueError("Name cannot be None")
        require_text("The name of a workflow", name)
        self._release = None if release is None else checked_release(release, "release")
        self.name = name
        self.source: WfSpecSource | None = None
        """The program that people see instead of the graph. `create_workflow_spec` stores it with the version."""
        self._built: dict[str, WorkflowThread] = {}
        self._entrypoint = entrypoint
        self._parent_wf = None if parent_wf is None else WfSpec.ParentWfSpecReference(wf_spec_name=parent_wf)
        self._allowed_updates: AllowedUpdateType | None = None
        self._retention_policy: WorkflowRetentionPolicy | None = None
        self._default_retries: int | None = None
        self._default_exponential_backoff: ExponentialBackoffRetryPolicy | None = None
        self._default_timeout_seconds: int | None = None
        # The insertion order is the order in which threads are built.
        self._initializers: dict[str, ThreadInitializer] = {}
        # For threads that other threads have added: those threads, and the state of Python at that time.
        self._creators: dict[str, WorkflowThread] = {}
        self._captured: dict[str, CapturedState] = {}
        self._threads: list[WorkflowThread] = []
        self._is_compiling = False
        self._warnings: set[str] = set()
        self._external_events: list[ExternalEventDefRegistration] = []
        self._workflow_events: list[ThrowEventNodeOutput] = []
        self._compiled_external_events: list[ExternalEventDefRegistration] = []
        self._compiled_workflow_events: list[ThrowEventNodeOutput] = []

    def __str__(self) -> str:
        return to_json(self.compile())

    def get_threads(self) -> list[WorkflowThread]:
        """Returns the threads built so far; an empty list unless the workflow is being compiled."""
        return self._threads

    def add_sub_thread(self, name: str, initializer: ThreadInitializer, *, sees_later_state: bool = False) -> str:
        """Adds a thread to build; returns its name. Raises ValueError for a name that is already used.

        The initializer sees the variables of its closure as they are now, unless it `sees_later_state` (PY-52).
        """
        require_text("The name of a thread", name)
        if name in self._initializers:
            raise ValueError(f"Thread {name} already added")
        self._initializers[name] = initializer
        if self._threads:
            self._creators[name] = self._threads[-1]
            if not sees_later_state:
                self._captured[name] = CapturedState(initializer)
        return name

    def unused_thread_name(self, name: str) -> str:
        """Returns the name, with a number if another thread has it already."""
        numbered = (f"{name}-{number}" for number in itertools.count(2))
        return next(each for each in itertools.chain([name], numbered) if each not in self._initializers)

    def warn(self, text: str) -> None:
        """Logs a warning about a mistake in the program, once for all compilations."""
        if text not in self._warnings:
            self._warnings.add(text)
            _log.warning("%s", text)

    def save(self, file_path: str | Path) -> None:
        """Writes the compiled workflow as JSON text."""
        Path(file_path).write_text(str(self), "utf-8")

    def with_update_type(self, update_type: AllowedUpdateType) -> Workflow:
        """Sets which changes to the registered workflow are allowed; returns self."""
        self._allowed_updates = update_type
        return self

    def with_retention_policy(self, policy: WorkflowRetentionPolicy) -> Workflow:
        """Sets how long finished runs are retained; returns self."""
        self._retention_policy = policy
        return self

    def with_retry_policy(
        self, retries: int | None = None, exponential_backoff: ExponentialBackoffRetryPolicy | None = None
    ) -> Workflow:
        """Sets the retries of tasks without options of their own; returns self."""
        self._default_retries = retries
        self._default_exponential_backoff = exponential_backoff
        return self

    def with_task_timeout_seconds(self, timeout_seconds: int | None = None) -> Workflow:
        """Sets the timeout of tasks without options of their own; returns self."""
        self._default_timeout_seconds = timeout_seconds
        return self

    @property
    def release(self) -> int | None:
        """The release of the program, if it has one. Raises ValueError for an invalid one in the environment."""
        return release_of_environment() if self._release is None else self._release

    def compile(self) -> PutWfSpecRequest:
        """Returns the request that registers this workflow.

        Every call runs all initializers again. If one raises, the workflow stays unchanged.
        """
        initializers_before = dict(self._initializers)
        self._compiled_external_events = []
        self._compiled_workflow_events = []
        self._is_compiling = True
        try:
            self.add_sub_thread(ENTRYPOINT, self._entrypoint)
            with track_descriptions():
                thread_specs = self._build_threads()
        finally:
            self._initializers = initializers_before
            self._threads, self._creators, self._captured = [], {}, {}
            self._is_compiling = False
        request = PutWfSpecRequest(
            name=self.name,
            entrypoint_thread_name=ENTRYPOINT,
            thread_specs=thread_specs,
            allowed_updates=self._allowed_updates,
            parent_wf_spec=self._parent_wf,
            retention_policy=self._retention_policy,
        )
        if self.release is not None:
            set_release(request, self.release)
        return request

    def compile_repeatably(self) -> PutWfSpecRequest:
        """Compiles several times, and returns the request.

        Raises ValueError if the results differ, as they do with `random()` or `now()`: those would be constants of the
        registered workflow. Logs a warning about a clock that gives the same result each time, as `date.today()` does.
        """
        calls = ChangingCalls(self._entrypoint)
        with calls.record():
            request = self.compile()
        for _ in range(_REPETITIONS_WITH_RANDOM if calls.has_random_values or not calls.is_complete else 1):
            require_equal(request, self.compile())
        for call in calls.clocks:
            self.warn(
                f"Workflow {self.name}: {call} reads the clock only when the workflow is deployed, so the result "
                "is the same in all runs. Call it in a task"
            )
        return request

    def step_information(self) -> WfSpecSource:
        """Returns the titles, roles and lines of the nodes of the latest compilation, without the program's text."""
        return WfSpecSource(threads={name: thread.information() for name, thread in self._built.items()})

    def _build_threads(self) -> dict[str, ThreadSpec]:
        """Builds the threads in the order of their first use, including those that are added meanwhile (C-2)."""
        specs: dict[str, ThreadSpec] = {}
        self._built = {}
        while len(specs) < len(self._initializers):
            name = list(self._initializers)[len(specs)]
            thread = self._build_with_captured_state(name) or self._build_thread(name)
            thread.check_inputs(self._creators.get(name))
            for added, state in self._captured.items():
                if self._creators[added] is thread:
                    state.close()
            specs[name], self._built[name] = thread.compile(), thread
        return specs

    def _build_thread(self, name: str) -> WorkflowThread:
        return WorkflowThread(
            self,
            self._initializers[name],
            self._default_retries,
            self._default_exponential_backoff,
            self._default_timeout_seconds,
        )

    def _build_with_captured_state(self, name: str) -> WorkflowThread | None:
        """Builds a thread with the state of Python at its place in the program (PY-52).

        Returns None if that state is still the same, or if the initializer needs the later one.
        """
        state = self._captured.get(name)
        if state is None or not state.has_changed:
            return None
        lists: list[list[Any]] = [self._threads, self._compiled_external_events, self._compiled_workflow_events]
        lengths, names = [len(it) for it in lists], set(self._initializers)
        try:
            with state.restored():
                return self._build_thread(name)
        except Exception:  # the second attempt raises it again, unless the earlier state was its cause
            for items, length in zip(lists, lengths, strict=True):
                del items[length:]
            for added in self._initializers.keys() - names:
                del self._initializers[added], self._creators[added]
                self._captured.pop(added, None)
            return None

    def add_external_event_def_to_register(self, node: ExternalEventDefRegistration) -> None:
        """Registers an external event before this workflow."""
        (self._compiled_external_events if self._is_compiling else self._external_events).append(node)

    def add_workflow_event_def_to_register(self, node: ThrowEventNodeOutput) -> None:
        """Registers a workflow event before this workflow."""
        (self._compiled_workflow_events if self._is_compiling else self._workflow_events).append(node)

    @property
    def external_events_to_register(self) -> list[ExternalEventDefRegistration]:
        """External events to register: those added explicitly, and those of the latest compilation."""
        return self._external_events + self._compiled_external_events

    @property
    def workflow_events_to_register(self) -> list[ThrowEventNodeOutput]:
        """Workflow events to register: those added explicitly, and those of the latest compilation."""
        return self._workflow_events + self._compiled_workflow_events
