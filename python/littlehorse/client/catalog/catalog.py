"""Finds workflows on the server, with everything that describes their inputs."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterable

from littlehorse._connection.admin.admin_pb2 import GetWfSpecSourceRequest, WfSpecSource
from littlehorse._connection.reads import ABSENT_CODES
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import task_of_jobs
from littlehorse._runs.story.program import program_of
from littlehorse.client.catalog.schemas import StructDefs, struct_ids
from littlehorse.client.catalog.workflow import Workflow, is_function, needs_source
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import NotAllowed, NotFound, ignoring_status
from littlehorse.model import (
    GetLatestWfSpecRequest,
    SearchWfSpecRequest,
    StructDef,
    TypeDefinition,
    WfSpec,
    WfSpecId,
)

CALLS_AT_ONCE = 16
"""Maximum number of definitions that are fetched at the same time."""

Versions = dict[str, WfSpecId]
"""The latest version of each workflow, by name."""


class Catalog:
    """The workflows that the caller of a connection may read, as instances of `kind`."""

    def __init__(self, connection: AsyncConnection, kind: type[Workflow] = Workflow) -> None:
        self._connection = connection
        self._kind = kind
        self._slots = asyncio.Semaphore(CALLS_AT_ONCE)

    async def workflows(self, versions: Versions) -> list[Workflow]:
        """Returns the workflows of these versions that can be started on their own, sorted by name."""
        found = await asyncio.gather(*(self._wf_spec(versions[name]) for name in sorted(versions)))
        own = [wf_spec for wf_spec in found if wf_spec is not None and not wf_spec.HasField("parent_wf_spec")]
        return list(await asyncio.gather(*map(self.describe, own)))

    async def latest(self, name: str) -> Workflow:
        """Returns the latest version of a workflow. Raises NotFound, and NotAllowed."""
        request = GetLatestWfSpecRequest(name=name)
        return await self.describe(await self._connection.call(self._connection.rpcs.GetLatestWfSpec, request))

    async def matching(self, name: str) -> Versions:
        """Returns the latest version of a workflow, or of all that begin with `NAME*`. Raises NotAllowed."""
        if not name.endswith("*"):
            request = GetLatestWfSpecRequest(name=name)
            wf_spec = await self._connection.read(self._connection.rpcs.GetLatestWfSpec, request)
            return {} if wf_spec is None else {name: wf_spec.id}
        latest = Versions()
        search = SearchWfSpecRequest(prefix=name[:-1])
        async for id in self._connection.results(self._connection.rpcs.SearchWfSpec, search):
            if id.name not in latest or _version(id) > _version(latest[id.name]):
                latest[id.name] = id
        return latest

    async def _wf_spec(self, id: WfSpecId) -> WfSpec | None:
        """Returns a WfSpec; None if it was deleted meanwhile, or if the caller may not read it."""
        async with self._slots:
            return await self._connection.read(self._connection.rpcs.GetWfSpec, id)

    async def source_of(self, id: WfSpecId) -> WfSpecSource:
        """Returns the source of a version; an empty one if there is none, or if the caller may not read it."""
        request = GetWfSpecSourceRequest(wf_spec_id=id)
        try:
            async with self._slots:
                source: WfSpecSource = await self._connection.call_admin(RPC.GetWfSpecSource, request)
        except NotFound, NotAllowed:
            return WfSpecSource()
        return source

    async def docstring_of(self, workflow: Workflow) -> str:
        """Returns the docstring of the function of a workflow; empty if there is none, or it cannot be read."""
        return docstring_in(await self.source_of(workflow.wf_spec.id)) if is_function(workflow.wf_spec) else ""

    async def describe(self, wf_spec: WfSpec) -> Workflow:
        """Returns a version with everything that describes its inputs."""
        types = [declared.var_def.type_def for declared in self._kind(wf_spec).variables.values()]
        signature = (await self.source_of(wf_spec.id)).signature if needs_source(wf_spec) else ""
        return self._kind(wf_spec, await self.struct_defs_of(types), signature, await self._task_schemas(wf_spec))

    async def _task_schemas(self, wf_spec: WfSpec) -> str:
        """Returns the schemas of the task if the workflow was generated for jobs, which execute that one task.

        The result is empty for other workflows, if there are no schemas, or if the caller may not read them.
        """
        if (task := task_of_jobs(wf_spec)) is not None:
            with ignoring_status(*ABSENT_CODES):
                async with self._slots:
                    return str((await self._connection.call_admin(RPC.GetTaskDefSchema, task)).json)
        return ""

    async def struct_defs_of(self, types: Iterable[TypeDefinition]) -> StructDefs:
        """Fetches the StructDefs that these types use, at any depth, as far as the caller may read them."""
        used = dict[tuple[str, int], StructDef]()
        pending = [id for declared in types for id in struct_ids(declared)]
        while pending:
            id = pending.pop()
            if (id.name, id.version) in used:
                continue
            async with self._slots:
                found = await self._connection.read(self._connection.rpcs.GetStructDef, id)
            if found is not None:
                used[id.name, id.version] = found
                pending += [id for field in found.struct_def.fields.values() for id in struct_ids(field.field_type)]
        return used


def docstring_in(source: WfSpecSource) -> str:
    """Returns the docstring of the workflow's function; empty if there is none, or it cannot be parsed."""
    program = program_of(source)
    function = None if program is None else program.definition()
    return "" if function is None else ast.get_docstring(function) or ""


def _version(id: WfSpecId) -> tuple[int, int]:
    return id.major_version, id.revision
