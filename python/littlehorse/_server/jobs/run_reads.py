"""Lets jobs read the latest state of a run as clients do, with masks."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import WfRunHistory
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse.model import ListNodeRunsRequest, NodeRun, NodeRunList, TaskRun, TaskRunId, WfRun, WfRunId

_TIMEOUT_MS = 60_000


class RunReads:
    """Reads the runs of a tenant from their shards. What does not exist is returned as an empty message."""

    def __init__(self, services: Services, tenant: str) -> None:
        self._services = services
        self._tenant = tenant

    def wf_run(self, id: WfRunId) -> WfRun:
        """Returns a WfRun."""
        return WfRun.FromString(self._read(id, "GetWfRun", id.SerializeToString()))

    def history(self, id: WfRunId) -> WfRunHistory:
        """Returns the history of a run, with the plans of its rescue."""
        return WfRunHistory.FromString(self._read(id, "GetWfRunHistory", id.SerializeToString()))

    def task_run(self, id: TaskRunId) -> TaskRun:
        """Returns a TaskRun."""
        return TaskRun.FromString(self._read(id.wf_run_id, "GetTaskRun", id.SerializeToString()))

    def node_runs(self, id: WfRunId) -> list[NodeRun]:
        """Returns all NodeRuns of a run."""
        request = ListNodeRunsRequest(wf_run_id=id)
        nodes: list[NodeRun] = []
        while True:
            page = NodeRunList.FromString(self._read(id, "ListNodeRuns", request.SerializeToString()))
            nodes += page.results
            if not page.HasField("bookmark"):
                return nodes
            request.bookmark = page.bookmark

    def _read(self, run: WfRunId, rpc: str, request: bytes) -> bytes:
        shard = next(shards_of_tree(self._services, self._tenant, run))
        return self._services.engine.read_run(shard, self._tenant, rpc, request, _TIMEOUT_MS) or b""
