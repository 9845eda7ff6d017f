"""A handle for whichever run of a key is the latest.

Made of `asynchronous/run_of_key.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

# A *key* is the name that a program gives to a run, such as an order number. The first run of a key has an id that is
# derived from it. Later starts and reruns may take the key over, and the history of the first run lists them.

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import wraps
from typing import Any, cast

import grpc

from littlehorse._connection.server_choice import had_no_effect
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse.client.connection import Connection
from littlehorse.client.errors import Conflict, Unreachable
from littlehorse.client.keys import Key, new_id
from littlehorse.client.other_versions import record_type
from littlehorse.client.outgoing_events import Recipient
from littlehorse.client.synchronous.run import Run
from littlehorse.client.synchronous.sending import history_of, post_to_run
from littlehorse.client.waiting import ENDS, Status, Wait, annotation_and_timeout, deadline
from littlehorse.model import RunWfRequest, WfRun, WfRunId


def latest_of_key(connection: Connection, first: WfRunId) -> WfRunId:
    """Returns the id of the latest run of the key whose first run has this id."""
    later = (history_of(connection, first)).runs_of_key
    return WfRunId(id=later[-1].id) if later else first


def find_after_outage(connection: Connection, request: RunWfRequest, broken: Unreachable, end: float) -> WfRun | None:
    """Returns the run of a start whose call has broken off, once a server answers; None if there is none before `end`.

    The start is not sent again: retention may already have deleted its run, which would then be executed twice.
    """
    if had_no_effect(cast(grpc.RpcError, broken.__cause__)):
        return None
    wait = Wait(connection.waits, end)
    with suppress(Unreachable):
        latest = connection.persist(wait, latest_of_key, connection, WfRunId(id=request.id))
        return connection.persist(wait, connection.read, connection.rpcs.GetWfRun, latest)
    return None


def _of_latest[Method: Callable[..., Any]](method: Method) -> Method:
    @wraps(method)
    def call(self: RunOfKey[Any], /, *args: Any, **named: Any) -> Any:
        return method(self._latest(), *args, **named)

    return cast(Method, call)


def _iterating_over_latest[Method: Callable[..., Any]](method: Method) -> Method:
    @wraps(method)
    def iterate(self: RunOfKey[Any], /, *args: Any, **named: Any) -> Iterator[Any]:
        is_waiting = method is Run.follow or named.get("follow")
        yield from method(self._latest(None if is_waiting else 0), *args, **named)

    return cast(Method, iterate)


class RunOfKey[R = Any](Run[R]):
    """The run of a key. Each method first looks up the latest run, so `id` is that of the previous call's run."""

    def __init__(self, connection: Connection, first: WfRunId, result_type: Any) -> None:
        super().__init__(connection, first, result_type=result_type)
        self._first = first

    def __repr__(self) -> str:
        return repr(Run(self._connection, self.wf_run_id))

    def _latest(self, patience: float | None = 0) -> Run[R]:
        """Returns a handle that stays with the latest run. Waits for a server for `patience` seconds."""
        if self._completed is None:
            wait = Wait(self._connection.waits, deadline(patience))
            self.wf_run_id = self._connection.persist(wait, latest_of_key, self._connection, self._first)
        run: Run[R] = Run(self._connection, self.wf_run_id, result_type=self._result_type)
        run._completed = self._completed
        return run

    def wait(self, timeout: float | None = None) -> Status:
        return (self._latest(timeout)).wait(timeout)

    def result(self, annotation: Any = Any, *, variable: str | None = None, timeout: float | None = None) -> Any:
        annotation, timeout = annotation_and_timeout(annotation, timeout)
        return (self._latest(timeout)).result(annotation, variable=variable, timeout=timeout)

    def event(self, name: str, annotation: Any = Any, *, timeout: float | None = None) -> Any:
        annotation, timeout = annotation_and_timeout(annotation, timeout)
        return (self._latest(timeout)).event(name, annotation, timeout=timeout)

    def _recipient(self) -> Recipient:
        return Recipient((self._latest()).wf_run_id, is_of_key=True)

    def request(
        self, name: str, content: Any = None, *, reply: Any = Any, key: Key | None = None, timeout: float | None = None
    ) -> Any:
        run = self._latest()
        if key is not None and (run._fetch()).status not in ENDS:
            # A repeated request may have reached an earlier run of the key, which is the one that replies. So send it
            # by key first to find that run. `run.request` below is then recognised as a repetition, and only waits.
            sent, record = {"id": new_id(key), "content": content}, record_type(content)
            event, _ = post_to_run(
                self._connection, run.wf_run_id, REQUEST_PREFIX + name, sent, record, key, by_key=True
            )
            if event is None:
                raise Conflict(f"The request {name} was sent before, and its reply can no longer be read")
            run = Run(self._connection, event.id.wf_run_id)
        return run.request(name, content, reply=reply, key=key, timeout=timeout)

    def rerun(
        self,
        step: str | int,
        *,
        variables: Mapping[str, Any] | None = None,
        force: bool = False,
        migrate: bool = False,
        override_signatures: bool = False,
    ) -> Run[R]:
        run = self._latest()
        # A repair script that is executed twice would otherwise rerun its own successful rerun.
        if not force and run.wf_run_id != self._first and run.status() not in ("ERROR", "EXCEPTION"):
            history = history_of(self._connection, run.wf_run_id)
            if history.HasField("origin"):
                raise Conflict(f"The rerun {run.id} has taken over this key. To repeat its steps, force the rerun.")
        return run.rerun(
            step, variables=variables, force=force, migrate=migrate, override_signatures=override_signatures
        )

    status = _of_latest(Run.status)
    waits_for = _of_latest(Run.waits_for)
    explain = _of_latest(Run.explain)
    story = _of_latest(Run.story)
    variable = _of_latest(Run.variable)
    events = _iterating_over_latest(Run.events)
    follow = _iterating_over_latest(Run.follow)
    stop = _of_latest(Run.stop)
    resume = _of_latest(Run.resume)
    cancel = _of_latest(Run.cancel)
    delete = _of_latest(Run.delete)
    rescue = _of_latest(Run.rescue)
    set_variable = _of_latest(Run.set_variable)
    retry_now = _of_latest(Run.retry_now)
    migrate = _of_latest(Run.migrate)
    user_tasks = _iterating_over_latest(Run.user_tasks)
