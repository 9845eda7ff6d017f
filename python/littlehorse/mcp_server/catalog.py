"""Finds the workflows that an assistant may use, with everything that describes their inputs."""

from __future__ import annotations

import ast
import asyncio
import logging
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from littlehorse.admin.admin_pb2 import GetWfSpecSourceRequest
from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.errors import InvalidRequest, NotAllowed, NotFound
from littlehorse.mcp_server.names import argument_names, is_derived, tool_name
from littlehorse.mcp_server.schemas import Schema, StructDefs, from_json, schema_of, struct_ids, to_json
from littlehorse.model import (
    GetLatestWfSpecRequest,
    SearchWfSpecRequest,
    StructDef,
    ThreadVarDef,
    VariableValue,
    WfRunVariableAccessLevel,
    WfSpec,
    WfSpecId,
)
from littlehorse.spec_extensions import PYTHON_RULES

logger = logging.getLogger(__name__)

CALLS_AT_ONCE = 16
"""Maximum number of definitions that are fetched at the same time."""

KEY = "run_key"
"""The argument that makes a start safe to repeat. A workflow with an input of this name has no such argument."""

Versions = dict[str, WfSpecId]
"""The latest version of each workflow, by name."""

_EARLIER_AGENT_VARIABLES = {"answer", "open-calls", "next-calls", "finished-calls"}
"""The inner variables of a durable agent that an earlier release has registered."""


def own_variables(wf_spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables that the author of a workflow has declared for its first thread.

    Those that are named like a step are omitted: the SDK declares them for child threads. So are optional ones that
    begin with an underscore and are set by the workflow, such as those of agents and of the compiler.
    """
    name = wf_spec.entrypoint_thread_name
    if name not in wf_spec.thread_specs:  # reading a missing key of a protobuf map would insert it
        return []
    thread = wf_spec.thread_specs[name]
    changed = changed_variables(wf_spec)
    hidden = {name for name in changed if name.startswith("_")}
    if is_function(wf_spec):
        names = {each.var_def.name for each in thread.variable_defs if not _is_parameter(each)}
        hidden = {name for name in names if name.startswith("_")}
    elif changed >= _EARLIER_AGENT_VARIABLES:
        hidden |= _EARLIER_AGENT_VARIABLES
    return [
        declared
        for declared in thread.variable_defs
        if declared.var_def.name not in thread.nodes and (declared.required or declared.var_def.name not in hidden)
    ]


def is_function(wf_spec: WfSpec) -> bool:
    """Returns whether a workflow was compiled from a Python function."""
    return PYTHON_RULES in wf_spec.thread_specs


def _is_parameter(declared: ThreadVarDef) -> bool:
    return declared.required or declared.var_def.HasField("default_value")


def changed_variables(wf_spec: WfSpec) -> set[str]:
    """Returns the names of the variables that a workflow assigns."""
    return {
        mutation.lhs_name
        for thread in wf_spec.thread_specs.values()
        for node in thread.nodes.values()
        for edge in node.outgoing_edges
        for mutation in edge.variable_mutations
    }


@dataclass(frozen=True)
class Workflow:
    """A version of a workflow, with the StructDefs that its inputs use."""

    wf_spec: WfSpec
    struct_defs: StructDefs = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The name of the workflow."""
        return self.wf_spec.id.name

    @cached_property
    def variables(self) -> dict[str, ThreadVarDef]:
        """The variables that a caller can see and search, by name."""
        return {
            declared.var_def.name: declared
            for declared in own_variables(self.wf_spec)
            if declared.access_level != WfRunVariableAccessLevel.INHERITED_VAR
        }

    @cached_property
    def inputs(self) -> dict[str, ThreadVarDef]:
        """The variables that a caller can set, by name: of a function, only its parameters."""
        return {
            name: each for name, each in self.variables.items() if _is_parameter(each) or not is_function(self.wf_spec)
        }

    @cached_property
    def keys(self) -> dict[str, str]:
        """The names of the arguments by those of the variables."""
        return argument_names(self.variables, reserved=[KEY])

    def input_schema(self) -> Schema:
        """Returns the JSON Schema of the inputs."""
        changed = changed_variables(self.wf_spec)
        properties = {}
        for name, declared in self.inputs.items():
            definition = declared.var_def
            schema = schema_of(definition.type_def, self.struct_defs)
            is_masked = definition.masked_value or definition.type_def.masked
            if definition.default_value.WhichOneof("value") is not None and not is_masked:
                schema["default"] = to_json(definition.default_value)
            elif name in changed and not declared.required and not is_function(self.wf_spec):
                schema["description"] = "The workflow sets this variable itself. Usually omitted."
            properties[self.keys[name]] = schema if self.keys[name] == name else {"title": name, **schema}
        required = [self.keys[name] for name, declared in self.inputs.items() if declared.required]
        return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}

    def read_inputs(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts inputs like `read_values`. Raises InvalidRequest also if a required input is missing."""
        given = self._by_variable(arguments, self.inputs)
        missing = [self.keys[name] for name, each in self.inputs.items() if each.required and given.get(name) is None]
        if missing:
            raise InvalidRequest(f"The workflow {self.name} requires a value for {', '.join(missing)}")
        return self.read_values(given)

    def read_values(self, arguments: dict[str, Any]) -> dict[str, VariableValue]:
        """Converts JSON to values of the declared types, by variable. Raises InvalidRequest for unknown names."""
        return {
            name: from_json(content, self.variables[name].var_def.type_def, self.keys[name], self.struct_defs)
            for name, content in self._by_variable(arguments, self.variables).items()
        }

    def _by_variable(self, arguments: dict[str, Any], allowed: Collection[str]) -> dict[str, Any]:
        """An argument has its key, or the name of its variable."""
        names = {self.keys[name]: name for name in allowed}
        found = {names.get(key, key): content for key, content in arguments.items()}
        if unknown := ", ".join(sorted(name for name in found if name not in allowed)):
            known = ", ".join(names) or "none"
            raise InvalidRequest(f"The workflow {self.name} has no input {unknown}; it has: {known}")
        if len(found) < len(arguments):
            raise InvalidRequest(f"An input of {self.name} is given twice, by its key and by the name of its variable")
        return found


class Catalog:
    """The latest versions of the workflows that match `names`.

    A name that ends with `*` matches all workflows that begin with the rest of it.
    """

    def __init__(self, connection: AsyncConnection, names: Sequence[str] = ("*",)) -> None:
        self._connection = connection
        self._names = names
        self._slots = asyncio.Semaphore(CALLS_AT_ONCE)

    async def versions(self, warns: bool = False) -> Versions:
        """Returns the latest versions. Those that the caller may not read are omitted, if `warns` with a warning."""
        found = Versions()
        for name in self._names:
            try:
                matching = await self._matching(name)
                problem = "" if matching or name.endswith("*") else "it does not exist, or you may not read it"
            except NotAllowed as error:
                matching, problem = {}, str(error)
            found |= matching
            if problem and warns:
                logger.warning("There are no tools for the workflows %s: %s", name, problem)
        return found

    async def workflows(self, versions: Versions) -> list[Workflow]:
        """Returns the workflows of these versions that can be started on their own, sorted by name."""
        found = await asyncio.gather(*(self._wf_spec(versions[name]) for name in sorted(versions)))
        own = [wf_spec for wf_spec in found if wf_spec is not None and not wf_spec.HasField("parent_wf_spec")]
        return list(await asyncio.gather(*map(self._with_struct_defs, own)))

    async def of_tool(self, tool: str) -> str | None:
        """Returns the name of the workflow that a tool starts, or None. A tool is also found by that name itself."""
        if is_derived(tool):
            names = await self.versions()
            if tool not in names and (derived := [name for name in names if tool_name(name) == tool]):
                return derived[0]
        return tool if self._offers(tool) else None

    async def latest(self, name: str) -> Workflow:
        """Returns the latest version of a workflow. Raises NotFound, and NotAllowed."""
        request = GetLatestWfSpecRequest(name=name)
        return await self._with_struct_defs(await self._connection.call(self._connection.rpcs.GetLatestWfSpec, request))

    def _offers(self, name: str) -> bool:
        """Returns whether the names of this catalog include a workflow."""
        return any(name.startswith(each[:-1]) if each.endswith("*") else name == each for each in self._names)

    async def _matching(self, name: str) -> Versions:
        if not name.endswith("*"):
            request = GetLatestWfSpecRequest(name=name)
            wf_spec = await self._connection.read(self._connection.rpcs.GetLatestWfSpec, request)
            return {} if wf_spec is None else {name: wf_spec.id}
        latest = Versions()
        search = SearchWfSpecRequest(prefix=name[:-1])
        while True:
            page = await self._connection.call(self._connection.rpcs.SearchWfSpec, search)
            for id in page.results:
                if id.name not in latest or _version(id) > _version(latest[id.name]):
                    latest[id.name] = id
            if not page.HasField("bookmark"):
                return latest
            search.bookmark = page.bookmark

    async def _wf_spec(self, id: WfSpecId) -> WfSpec | None:
        """Returns a WfSpec; None if it was deleted meanwhile, or if the caller may not read it."""
        async with self._slots:
            return await self._connection.read(self._connection.rpcs.GetWfSpec, id)

    async def docstring_of(self, workflow: Workflow) -> str:
        """Returns the docstring of the function of a workflow; empty if there is none, or it cannot be read."""
        if not is_function(workflow.wf_spec):
            return ""
        request = GetWfSpecSourceRequest(wf_spec_id=workflow.wf_spec.id)
        try:
            async with self._slots:
                source = await self._connection.call_admin("GetWfSpecSource", request, CALL_SECONDS, "default")
            # The function may be indented, and a later Python may have written it.
            text = source.functions[0].text
            tree = ast.parse(f"if True:\n{text}" if text[:1].isspace() else text)
        except (NotFound, NotAllowed, SyntaxError, IndexError):
            return ""
        functions = (node for node in ast.walk(tree) if isinstance(node, ast.AsyncFunctionDef))
        return next((ast.get_docstring(function) or "" for function in functions), "")

    async def _with_struct_defs(self, wf_spec: WfSpec) -> Workflow:
        """Fetches the StructDefs of the inputs, and those that these mention."""
        workflow, used = Workflow(wf_spec), dict[tuple[str, int], StructDef]()
        pending = [id for declared in workflow.variables.values() for id in struct_ids(declared.var_def.type_def)]
        while pending:
            id = pending.pop()
            if (id.name, id.version) in used:
                continue
            async with self._slots:
                found = await self._connection.read(self._connection.rpcs.GetStructDef, id)
            if found is not None:
                used[id.name, id.version] = found
                pending += [id for field in found.struct_def.fields.values() for id in struct_ids(field.field_type)]
        return Workflow(wf_spec, used)


def _version(id: WfSpecId) -> tuple[int, int]:
    return id.major_version, id.revision
