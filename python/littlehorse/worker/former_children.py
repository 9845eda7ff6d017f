"""Finds the child workflows that only other versions of a program's workflows start (04/TW-82).

Open runs of those versions still start them, so some worker must execute their built-in steps.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Any

import grpc
import grpc.aio

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.config import LHConfig
from littlehorse.definitions.spec_extensions import step_queue
from littlehorse.logs import Log
from littlehorse.model.object_id_pb2 import TaskDefId
from littlehorse.model.service_pb2 import SearchWfSpecRequest
from littlehorse.model.wf_spec_pb2 import WfSpec
from littlehorse.worker.connection import describe
from littlehorse.worker.task_worker import HEARTBEAT_CHANNEL, LHTaskWorker

_log = Log("worker", former="LHTaskWorker")


class FormerChildren:
    """The children, at any depth, of all stored versions of `workflows`, except for these workflows themselves."""

    def __init__(self, workflows: Collection[str], config: LHConfig) -> None:
        self._workflows = workflows
        self._config = config
        self._children: dict[str, set[str]] = {}

    async def serve(self, start: Callable[[str], LHTaskWorker]) -> None:
        """Starts a worker for each child, and stops it once the child has its own. Runs until it is cancelled."""
        serving: dict[str, LHTaskWorker] = {}
        while self._workflows:
            try:
                wanted = await self.without_workers()
            except grpc.aio.AioRpcError as error:  # the other workers report an unavailable server
                _log.debug("The former child workflows cannot be read: %s", describe(error))
            else:
                for child in serving.keys() - wanted:
                    serving.pop(child).stop()
                serving |= {child: start(child) for child in wanted - serving.keys()}
            await asyncio.sleep(settings.RECONNECT_MAX_SECONDS)

    async def without_workers(self) -> set[str]:
        """Returns those that have no workers of their own. Raises AioRpcError.

        A worker that also serves the parent does not count: it is an earlier or another instance of this program.
        """
        found: set[str] = set()
        for workflow in self._workflows:
            if not (pending := await self._children_of(workflow)):
                continue
            team = await self._workers_of(workflow) | {self._config.task_worker_id}
            while pending := pending - found:
                child = pending.pop()
                if await self._workers_of(child) <= team:
                    found.add(child)
                    pending |= await self._children_of(child)
        return found

    async def _children_of(self, workflow: str) -> set[str]:
        """Returns the direct children. They are read once, because later versions come with their own workers."""
        if workflow not in self._children:
            children: set[str] = set()
            request = SearchWfSpecRequest(name=workflow)
            while (page := await self._find("SearchWfSpec", request)) is not None:
                for id in page.results:
                    children |= _started_by(await self._find("GetWfSpec", id) or WfSpec())
                if not page.HasField("bookmark"):
                    break
                request.bookmark = page.bookmark
            else:
                _log.info("Without the right to search versions of %s, its former children are not served", workflow)
            self._children[workflow] = children.difference(self._workflows)
        return set(self._children[workflow])

    async def _workers_of(self, workflow: str) -> set[str]:
        """Returns the ids of the workers that name a workflow; none if the server does not tell them."""
        group = await self._find("GetTaskWorkerGroup", TaskDefId(name=step_queue(workflow)))
        return set() if group is None else set(group.task_workers)

    async def _find(self, rpc: str, request: Any) -> Any:
        """Returns the response; None if there is no such object, or the worker may not read it."""
        client = self._config.stub(name=HEARTBEAT_CHANNEL, async_channel=True)
        try:
            return await getattr(client, rpc)(request, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        except grpc.aio.AioRpcError as error:
            if error.code() not in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED):
                raise
            return None


def _started_by(wf_spec: WfSpec) -> set[str]:
    starts = (node.run_child_wf for thread in wf_spec.thread_specs.values() for node in thread.nodes.values())
    return {start.wf_spec_name or start.wf_spec_var.literal_value.str for start in starts} - {""}
