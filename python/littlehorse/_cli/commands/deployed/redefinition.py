"""Makes room on the server of `lh dev` for definitions that the contract does not let change (02/E-2442).

That server belongs to one developer, so an edit matters more than the runs of the code before it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.lookup import find
from littlehorse._connection.reads import all_results
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse.model import (
    DeleteTaskDefRequest,
    DeleteWfSpecRequest,
    DeleteWorkflowEventDefRequest,
    PutWorkflowEventDefRequest,
    SearchWfSpecRequest,
    TaskDefId,
    WorkflowEventDefId,
)
from littlehorse.worker.task_registration import TaskDefDiffers

_log = logging.getLogger("littlehorse.workflow")


class Redefinition:
    """Registers definitions. If it `is_allowed`, it first deletes those that are in their way."""

    def __init__(self, connection: Connection, is_allowed: bool) -> None:
        self._connection = connection
        self._is_allowed = is_allowed

    def register_task(self, name: str, register: Callable[[], None]) -> None:
        """Registers the TaskDef of a function without a decorator."""
        try:
            register()
        except TaskDefDiffers:
            if not self._is_allowed:
                raise
            self._connection.call(RPC.DeleteTaskDef, DeleteTaskDefRequest(id=TaskDefId(name=name)))
            register()

    def register_workflow(self, name: str, register: Callable[[], None]) -> None:
        """Registers a workflow of the builder, whose required variables otherwise keep their types."""
        try:
            register()
        except grpc.RpcError as error:
            if not self._is_allowed or refusal_reason(error).code != "FROZEN_VARIABLE":
                raise
            _log.warning("Workflow %s: its earlier versions were deleted, because a variable has a new type", name)
            for id in all_results(self._connection.call, RPC.SearchWfSpec, SearchWfSpecRequest(name=name)):
                self._connection.call(RPC.DeleteWfSpec, DeleteWfSpecRequest(id=id))
            register()

    def drop_retyped_events(self, emitted: Iterable[PutWorkflowEventDefRequest]) -> None:
        """Deletes the definitions of the emitted events that now have another type."""
        for request in emitted if self._is_allowed else ():
            id = WorkflowEventDefId(name=request.name)
            stored = find(self._connection, RPC.GetWorkflowEventDef, id)
            if stored is not None and stored.content_type != request.content_type:
                self._connection.call(RPC.DeleteWorkflowEventDef, DeleteWorkflowEventDefRequest(id=id))
