"""Finds the child workflows that only other versions of a program's workflows start (04/TW-82).

Open runs of those versions still start them, so some worker must execute their built-in steps or their stored code.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Sequence
from typing import Any

import grpc
import grpc.aio
from google.protobuf.message import Message

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.admin_pb2 import ListChildWorkflowsRequest, ListChildWorkflowsResponse
from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import step_queue
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.worker.problem_log import describe
from littlehorse.worker.task_worker import LHTaskWorker
from littlehorse.worker.transport import HEARTBEAT_CHANNEL

_log = Log("worker", former="LHTaskWorker")

STAND_IN = "/former-child"
"""Suffix of the id with which a worker registers for a former child. Other workers ignore such ids when they check
whether the child has workers of its own."""
REFUSED_SECONDS = 600
"""How long a refused request is not repeated, because the audit log records each refusal."""


class FormerChildren:
    """The children, at any depth, of all stored versions of `workflows`, except for these workflows themselves."""

    def __init__(self, workflows: Collection[str], config: LHConfig) -> None:
        self._workflows = workflows
        self._config = config
        self._resumable: set[str] = set()
        self._refused_until: dict[tuple[type[Message], bytes], float] = {}

    async def serve(self, start: Callable[[str, bool], Sequence[LHTaskWorker]]) -> None:
        """Starts workers for each child, and stops them once the child has its own. Runs until it is cancelled.

        `start` also gets whether the child has stored code.
        """
        serving: dict[tuple[str, bool], Sequence[LHTaskWorker]] = {}
        while self._workflows:
            try:
                wanted = {(child, child in self._resumable) for child in await self.without_workers()}
            except grpc.aio.AioRpcError as error:
                # The other workers report an unavailable server. One without the RPC has one queue for all workflows.
                _log.debug("The former child workflows cannot be read: %s", describe(error))
            else:
                for child in serving.keys() - wanted:
                    for worker in serving.pop(child):
                        worker.stop()
                serving |= {child: start(*child) for child in wanted - serving.keys()}
            await asyncio.sleep(settings.RECONNECT_MAX_SECONDS)

    async def without_workers(self) -> set[str]:
        """Returns the former children that have no workers of their own. Raises AioRpcError.

        A worker that also serves the parent does not count: it is an earlier or another instance of this program.
        """
        channel = self._config.channel(name=HEARTBEAT_CHANNEL, async_channel=True)
        request = ListChildWorkflowsRequest(workflows=self._workflows)
        listed = await self._find(rpc_on(channel, RPC.ListChildWorkflows), request) or ListChildWorkflowsResponse()
        self._resumable = set(listed.resumable)

        def children_of(workflow: str) -> set[str]:
            return set(listed.children[workflow].names).difference(self._workflows)

        found: set[str] = set()
        for workflow in self._workflows:
            if not (pending := children_of(workflow)):
                continue
            team = await self._workers_of(workflow) | {self._config.task_worker_id}
            while pending := pending - found:
                child = pending.pop()
                if await self._workers_of(child) <= team:
                    found.add(child)
                    pending |= children_of(child)
        return found

    async def _workers_of(self, workflow: str) -> set[str]:
        """Returns the ids of the workers that have a workflow; none if the server does not tell them."""
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        group = await self._find(client.GetTaskWorkerGroup, TaskDefId(name=step_queue(workflow)))
        return set() if group is None else {id for id in group.task_workers if not id.endswith(STAND_IN)}

    async def _find(self, rpc: Any, request: Message) -> Any:
        """Returns the response; None if there is no such object, or the worker may not read it."""
        key = (type(request), request.SerializeToString())
        if time.monotonic() < self._refused_until.get(key, 0):
            return None
        try:
            return await rpc(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.PERMISSION_DENIED:
                _log.debug("Former child workflows: %s", describe(error))
                self._refused_until[key] = time.monotonic() + REFUSED_SECONDS
            elif error.code() is not grpc.StatusCode.NOT_FOUND:
                raise
            return None
