"""Defines the object through which a test runs workflows in memory."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from typing import Any, ParamSpec, Self, TypeVar

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse._text.definition_names import event_name
from littlehorse._text.keys import Key, key_text
from littlehorse._values.files.stores import current_store, forget_sources
from littlehorse.client.errors import Conflict, InvalidRequest
from littlehorse.client.starts.workflow_call import inputs_of_call
from littlehorse.client.values import to_request_value
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.testing.in_memory.agenda import Arrival, Rank
from littlehorse.testing.in_memory.blobs import MemoryBlobs
from littlehorse.testing.in_memory.catalog import Catalog
from littlehorse.testing.in_memory.director import Director
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.events import Event
from littlehorse.testing.in_memory.handles import WorldRun, answer_of
from littlehorse.testing.in_memory.sizes import require_acceptable
from littlehorse.testing.in_memory.tasks import Effect

P = ParamSpec("P")
R = TypeVar("R")


class World:
    """Runs workflows in memory, with a clock that moves only when all runs wait. It needs no server.

        with World() as world:
            world.replace(charge, returns="receipt")
            assert world.run(trial, 999).result() == "receipt"

    pytest has it as the fixture `world`, and `explore` passes one for each scenario.
    """

    def __init__(self, _director: Director | None = None) -> None:
        self._attach(_director or Director(Engine(Catalog(), int(time.time()) * 1000)))
        self._caller = ""

    def _attach(self, director: Director) -> None:
        self._director = director
        self._engine = director.engine
        self._catalog = self._engine.catalog

    @contextlib.contextmanager
    def _standing_for(self, scenario: World) -> Iterator[None]:
        """Lets this world act as the world of one scenario during a block.

        Fixtures are created only once for all scenarios, and may keep a reference to this world. So the scenario gets a
        copy of their setup, and this object is attached to the scenario's director.
        """
        if self._engine.runs:
            raise RuntimeError("A fixture has started a run, which @explore cannot repeat: start it in the test")
        prepared = self._director
        scenario._director.adopt(prepared)
        self._attach(scenario._director)
        try:
            yield
        finally:
            self._attach(prepared)

    def __enter__(self) -> Self:
        self._outer_blobs, self._blobs = current_store.get(), MemoryBlobs()
        current_store.set(self._blobs)
        return self

    def __exit__(self, *error: object) -> None:
        current_store.set(self._outer_blobs)
        forget_sources(self._blobs)
        self._catalog.executor.close()

    # ---- tasks

    def allow(self, *tasks: object, resources: object = None) -> None:
        """Lets the real functions of tasks run. Any task that is neither allowed nor replaced raises TaskNotAllowed.

        Args:
            tasks: Tasks, agents, modules that define tasks, or objects whose methods are tasks.
            resources: What all tasks get as `context.resources`.
        """
        for task in tasks:
            self._director.functions.allow(task)
        if resources is not None:
            self._director.resources = resources

    def replace(self, task: object, fake: Callable[..., object] | None = None, *, returns: object = None) -> None:
        """Executes a function in place of a task, or has the task only return a value. Its retries still apply."""
        if fake is not None and (returns is not None or not callable(fake)):
            raise TypeError("Replace a task either with a function, or with a value: returns=...")
        self._director.functions.replace(task, fake or (lambda *args, **kwargs: returns))

    @property
    def effects(self) -> list[Effect]:
        """The attempts of all tasks whose functions have returned, in that order."""
        return list(self._director.effects)

    def done(self, task: object, /, **arguments: object) -> list[Effect]:
        """Returns the effects of a task, or those with some arguments: `world.done(book, city="Rome")`."""
        definition = self._catalog.task_of(task)
        if unknown := sorted(arguments.keys() - definition.signature.parameters.keys()):
            raise TypeError(f"{definition.__name__} has no parameter {', '.join(unknown)}")
        effects = (effect for effect in self._director.effects if effect.task == definition.name)
        return [effect for effect in effects if not arguments or arguments.items() <= effect.arguments.items()]

    # ---- what `explore` tries. Elsewhere, these methods have no effect.

    def may_raise(self, task: object, *errors: Exception) -> None:
        """Adds scenarios in which a task raises one of these exceptions instead of having its effect."""
        if not errors or not all(isinstance(error, Exception) for error in errors):
            raise TypeError("may_raise() takes a task and instances of exceptions, such as Declined()")
        self._director.assumptions.errors.setdefault(self._catalog.task_of(task).name, []).extend(errors)

    def rely_on(self, *tasks: object) -> None:
        """Leaves out the scenarios in which these tasks use up their retries. They can still be slow or repeated."""
        self._director.assumptions.reliable.update(self._catalog.task_of(task).name for task in tasks)

    def may_fail_with(self, *classes: type[BaseException]) -> None:
        """Accepts scenarios where a run fails with such an error. Otherwise, only injected errors and timeouts do."""
        self._director.assumptions.tolerated.update(cls.__name__ for cls in classes)

    # ---- runs

    @contextlib.contextmanager
    def signed_in(self, user: str) -> Iterator[None]:
        """Has a person start the runs within a `with` block, so that `started_by()` returns this name in them."""
        outer_caller = self._caller
        self._caller = user
        try:
            yield
        finally:
            self._caller = outer_caller

    def start(self, workflow: WorkflowDefinition[P, R], /, *args: P.args, **kwargs: P.kwargs) -> WorldRun[R]:
        """Starts a run, and executes it until it waits. `workflow.with_options(key=...)` gives it a key."""
        if not isinstance(workflow, WorkflowDefinition):
            raise TypeError(f"{workflow!r} is not a workflow: give a function with @workflow, and then its arguments")
        inputs = inputs_of_call(workflow, args, kwargs)
        for name, value in inputs.items():
            require_acceptable(name, value)
        variables = [ActivationVariable(name=name, value=value) for name, value in inputs.items()]
        if refusal := self._catalog.version(workflow).schemas.refusal_of_inputs(variables, is_from_workflow=False):
            raise InvalidRequest(refusal)
        key = workflow.overrides.get("key") or ""
        if "join" not in workflow.overrides and (refusal := self._engine.refusal_of_key(key, workflow, variables)):
            raise InvalidRequest(refusal)
        run = self._engine.start(workflow, variables, key, self._caller)
        if run.version.workflow.name != workflow.name:
            raise Conflict(f"The key {run.id} belongs to a run of {run.version.workflow.name}")
        if run not in self._director.started:
            self._director.started.append(run)
        self._director.play_due()
        return WorldRun(self._director, run)

    def run(self, workflow: WorkflowDefinition[P, R], /, *args: P.args, **kwargs: P.kwargs) -> WorldRun[R]:
        """Starts a run, and moves the clock until it has ended or would wait for ever. It may have failed."""
        run = self.start(workflow, *args, **kwargs)
        run.wait()
        for arrival in self._director.planned:
            workflows = {started.version.workflow for started in self._director.started}
            if not any(arrival.event.name in self._catalog.targets_below(started) for started in workflows):
                raise InvalidRequest(f"{workflow.name} has no event or form {arrival.label}")
        return run

    def runs(self, workflow: WorkflowDefinition[..., R]) -> list[WorldRun[R]]:
        """Returns the runs of a workflow, including those that other runs have started, oldest first."""
        runs = self._engine.runs.values()
        return [WorldRun(self._director, run) for run in runs if run.version.workflow.name == workflow.name]

    # ---- events and answers

    def send_event(
        self, name: str, content: Any = None, *, key: Key | None = None, after: timedelta = timedelta(0)
    ) -> None:
        """Has an event arrive when a run waits for it and no task is open. `explore` also tries other moments.

        Args:
            name: The name of the event.
            content: Its content.
            key: The key in `receive(name, key=...)`. Without it, the oldest run that waits gets the event.
            after: The time from now before which it does not arrive.
        """
        event = Event(event_name(name), to_request_value(content, name), "" if key is None else key_text(key))
        self._plan(event, name, after)

    def answer(
        self,
        form: object,
        *,
        user: str | None = None,
        group: str | None = None,
        actor: str | None = None,
        after: timedelta = timedelta(0),
    ) -> None:
        """Does the same for the answer to a user task (see `WorldRun.answer`). It waits for a form that accepts it."""
        self._plan(answer_of(form, user, group, actor), type(form).__name__, after)

    def _plan(self, event: Event, label: str, after: timedelta) -> None:
        require_acceptable(label, event.content)
        arrival = Arrival(self._time_after(after), Rank.ARRIVAL, event, label, self._director.planned_count)
        self._director.planned_count += 1
        self._director.planned.append(arrival)
        if self._engine.runs:
            self._director.play_due()

    @property
    def arrived(self) -> list[str]:
        """The names of those events and forms that have arrived so far, in that order."""
        return list(self._director.arrived)

    # ---- the clock

    def now(self) -> datetime:
        """Returns the time that workflows see. It begins at the real time."""
        return self._director.now()

    def skip(
        self, by: timedelta = timedelta(0), *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0
    ) -> datetime:
        """Lets everything happen that is due within the sum of all arguments. Returns the new time."""
        until_ms = self._time_after(by + timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds))
        self._director.play(until_ms)
        self._engine.now_ms = until_ms
        return self.now()

    def skip_to(self, moment: datetime) -> datetime:
        """Does the same up to a time with a time zone. In a world without runs or events, that may be in the past."""
        if moment.tzinfo is None:
            raise ValueError(f"{moment} has no time zone: write datetime(..., tzinfo=UTC), for example")
        if not (self._engine.runs or self._director.planned):
            self._engine.now_ms = int(moment.timestamp()) * 1000
        return self.skip(moment - self.now())

    def _time_after(self, duration: timedelta) -> int:
        if not isinstance(duration, timedelta):
            raise TypeError(f"A duration is a timedelta, not {duration!r}")
        if duration < timedelta(0):
            raise ValueError(f"The clock cannot go back by {-duration}")
        return self._engine.now_ms + round(duration.total_seconds() * 1000)
