"""A handle for whichever run of a key is the latest."""

# A *key* is the name that a program gives to a run, such as an order number. The first run of a key has an id that is
# derived from it. Later starts and reruns may take the key over, and the history of the first run lists them.

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import suppress
from functools import wraps
from typing import Any, cast

import grpc

from littlehorse._connection.server_choice import had_no_effect
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.sending import history_of, post_to_run
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict, Unreachable
from littlehorse.client.keys import Key, new_id
from littlehorse.client.other_versions import record_type
from littlehorse.client.outgoing_events import Recipient
from littlehorse.client.waiting import ENDS, Status, Wait, annotation_and_timeout, deadline
from littlehorse.model import RunWfRequest, WfRun, WfRunId


async def latest_of_key(connection: AsyncConnection, first: WfRunId) -> WfRunId:
    """Returns the id of the latest run of the key whose first run has this id."""
    later = (await history_of(connection, first)).runs_of_key
    return WfRunId(id=later[-1].id) if later else first


async def find_after_outage(
    connection: AsyncConnection, request: RunWfRequest, broken: Unreachable, end: float
) -> WfRun | None:
    """Returns the run of a start whose call has broken off, once a server answers; None if there is none before `end`.

    The start is not sent again: retention may already have deleted its run, which would then be executed twice.
    """
    if had_no_effect(cast(grpc.RpcError, broken.__cause__)):
        return None
    wait = Wait(connection.waits, end)
    with suppress(Unreachable):
        latest = await connection.persist(wait, latest_of_key, connection, WfRunId(id=request.id))
        return await connection.persist(wait, connection.read, connection.rpcs.GetWfRun, latest)
    return None


def _of_latest[Method: Callable[..., Any]](method: Method) -> Method:
    @wraps(method)
    async def call(self: AsyncRunOfKey[Any], /, *args: Any, **named: Any) -> Any:
        return await method(await self._latest(), *args, **named)

    return cast(Method, call)


def _iterating_over_latest[Method: Callable[..., Any]](method: Method) -> Method:
    @wraps(method)
    async def iterate(self: AsyncRunOfKey[Any], /, *args: Any, **named: Any) -> AsyncIterator[Any]:
        is_waiting = method is AsyncRun.follow or named.get("follow")
        async for item in method(await self._latest(None if is_waiting else 0), *args, **named):
            yield item

    return cast(Method, iterate)


class AsyncRunOfKey[R = Any](AsyncRun[R]):
    """The run of a key. Each method first looks up the latest run, so `id` is that of the previous call's run."""

    def __init__(self, connection: AsyncConnection, first: WfRunId, result_type: Any) -> None:
        super().__init__(connection, first, result_type=result_type)
        self._first = first

    def __repr__(self) -> str:
        return repr(AsyncRun(self._connection, self.wf_run_id))

    async def _latest(self, patience: float | None = 0) -> AsyncRun[R]:
        """Returns a handle that stays with the latest run. Waits for a server for `patience` seconds."""
        if self._completed is None:
            wait = Wait(self._connection.waits, deadline(patience))
            self.wf_run_id = await self._connection.persist(wait, latest_of_key, self._connection, self._first)
        run: AsyncRun[R] = AsyncRun(self._connection, self.wf_run_id, result_type=self._result_type)
        run._completed = self._completed
        return run

    async def wait(self, timeout: float | None = None) -> Status:
        return await (await self._latest(timeout)).wait(timeout)

    async def result(self, annotation: Any = Any, *, variable: str | None = None, timeout: float | None = None) -> Any:
        annotation, timeout = annotation_and_timeout(annotation, timeout)
        return await (await self._latest(timeout)).result(annotation, variable=variable, timeout=timeout)

    async def event(self, name: str, annotation: Any = Any, *, timeout: float | None = None) -> Any:
        annotation, timeout = annotation_and_timeout(annotation, timeout)
        return await (await self._latest(timeout)).event(name, annotation, timeout=timeout)

    async def _recipient(self) -> Recipient:
        return Recipient((await self._latest()).wf_run_id, is_of_key=True)

    async def request(
        self, name: str, content: Any = None, *, reply: Any = Any, key: Key | None = None, timeout: float | None = None
    ) -> Any:
        run = await self._latest()
        if key is not None and (await run._fetch()).status not in ENDS:
            # A repeated request may have reached an earlier run of the key, which is the one that replies. So send it
            # by key first to find that run. `run.request` below is then recognised as a repetition, and only waits.
            sent, record = {"id": new_id(key), "content": content}, record_type(content)
            event, _ = await post_to_run(
                self._connection, run.wf_run_id, REQUEST_PREFIX + name, sent, record, key, by_key=True
            )
            if event is None:
                raise Conflict(f"The request {name} was sent before, and its reply can no longer be read")
            run = AsyncRun(self._connection, event.id.wf_run_id)
        return await run.request(name, content, reply=reply, key=key, timeout=timeout)

    async def rerun(
        self,
        step: str | int,
        *,
        variables: Mapping[str, Any] | None = None,
        force: bool = False,
        migrate: bool = False,
        override_signatures: bool = False,
    ) -> AsyncRun[R]:
        run = await self._latest()
        # A repair script that is executed twice would otherwise rerun its own successful rerun.
        if not force and run.wf_run_id != self._first and await run.status() not in ("ERROR", "EXCEPTION"):
            history = await history_of(self._connection, run.wf_run_id)
            if history.HasField("origin"):
                raise Conflict(f"The rerun {run.id} has taken over this key. To repeat its steps, force the rerun.")
        return await run.rerun(
            step, variables=variables, force=force, migrate=migrate, override_signatures=override_signatures
        )

    status = _of_latest(AsyncRun.status)
    waits_for = _of_latest(AsyncRun.waits_for)
    explain = _of_latest(AsyncRun.explain)
    story = _of_latest(AsyncRun.story)
    variable = _of_latest(AsyncRun.variable)
    events = _iterating_over_latest(AsyncRun.events)
    follow = _iterating_over_latest(AsyncRun.follow)
    stop = _of_latest(AsyncRun.stop)
    resume = _of_latest(AsyncRun.resume)
    cancel = _of_latest(AsyncRun.cancel)
    delete = _of_latest(AsyncRun.delete)
    rescue = _of_latest(AsyncRun.rescue)
    set_variable = _of_latest(AsyncRun.set_variable)
    retry_now = _of_latest(AsyncRun.retry_now)
    migrate = _of_latest(AsyncRun.migrate)
    place_hold = _of_latest(AsyncRun.place_hold)
    lift_hold = _of_latest(AsyncRun.lift_hold)
    holds = _of_latest(AsyncRun.holds)
    export = _of_latest(AsyncRun.export)
    user_tasks = _iterating_over_latest(AsyncRun.user_tasks)
