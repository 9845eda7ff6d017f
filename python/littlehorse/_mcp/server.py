"""Answers the requests of the Model Context Protocol."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from inspect import getdoc
from typing import Any

from mcp.server.mcpserver import Context, MCPServer
from mcp.server.mcpserver.exceptions import ToolError, UnexpectedToolError
from mcp.shared.exceptions import MCPError
from mcp.types import INTERNAL_ERROR, CallToolResult, InputRequiredResult, TextContent, Tool, ToolAnnotations

from littlehorse._mcp.catalog import ToolCatalog
from littlehorse._mcp.names import tool_name
from littlehorse._mcp.run_state import WAIT_SECONDS
from littlehorse._mcp.tool_changes import ToolChanges
from littlehorse._mcp.tools import State, Tools, start_schema
from littlehorse._values.files.descriptions import without_blob_names
from littlehorse._values.files.name import PREFIX
from littlehorse.client import ClientError
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.client.connection import AsyncConnection
from littlehorse.config import LHConfig

INSTRUCTIONS = """\
Each workflow is a tool that starts a run of it. Runs are durable: they continue if you stop waiting, and they may take
months. If a result has no final status (COMPLETED, ERROR, EXCEPTION), the run still works: call wait_for_run with its
id instead of starting it again. Tools with an underscore in their names work with existing runs and user tasks."""

FAILED = ("ERROR", "EXCEPTION")

DESCRIPTION_LENGTH_MAX = 1024
"""Some providers refuse tools with longer descriptions."""

WAITING_TOOL = "wait_for_run"
"""Like a workflow's own tool, it reports a failed run as an error. For other tools, a failed run is a result."""


class WorkflowServer(MCPServer[Any]):
    """Offers the workflows that exist at the time of each request, and the general tools.

    Names of workflows contain no underscore and those of the general tools do, so they never collide.
    """

    def __init__(
        self,
        config: LHConfig,
        workflows: Sequence[str] = ("*",),
        version: str = "",
        wait_seconds: float = WAIT_SECONDS,
    ) -> None:
        self._catalog = ToolCatalog(AsyncConnection(config), workflows)
        self._changes = ToolChanges(self._catalog)
        super().__init__(
            "littlehorse", instructions=INSTRUCTIONS, version=version, log_level=None, subscriptions=self._changes
        )
        self._tools = tools = Tools(config, self._catalog, wait_seconds)
        reading = ToolAnnotations(read_only_hint=True, open_world_hint=False)
        for read in (tools.wait_for_run, tools.explain_run, tools.search_runs, tools.search_user_tasks):
            self.add_tool(read, description=getdoc(read), annotations=reading)
        self.add_tool(tools.answer_user_task, description=getdoc(tools.answer_user_task))

    async def list_tools(self) -> list[Tool]:
        """Returns the general tools and one for each workflow."""
        try:
            versions = await self._catalog.versions(warns=True)
            workflows = await self._catalog.workflows(versions)
            docstrings = await asyncio.gather(*map(self._catalog.docstring_of, workflows))
        except ClientError as error:
            raise MCPError(code=INTERNAL_ERROR, message=error.message) from error
        self._changes.on_listed(versions)
        return [*await super().list_tools(), *map(_tool_of, workflows, docstrings)]

    async def call_tool(
        self, name: str, arguments: dict[str, Any], context: Context[Any, Any] | None = None
    ) -> CallToolResult | InputRequiredResult:
        """Calls a tool. Raises ToolError, whose message the assistant reads."""
        try:
            if "_" in name:
                result = await super().call_tool(name, arguments, context)
            elif (workflow := await self._catalog.of_tool(name)) is not None:
                result = _result(await self._tools.start(workflow, arguments))
            else:
                raise ToolError(f"Unknown tool: {name}")
        except UnexpectedToolError as error:
            if isinstance(error.__cause__, ClientError):
                raise ToolError(error.__cause__.message) from error
            raise
        except ClientError as error:
            raise ToolError(error.message) from error
        if isinstance(result, CallToolResult) and any(PREFIX in getattr(part, "text", "") for part in result.content):
            # The name of a blob must not reach the provider of a model (11/E-9422).
            result = _result(json.loads(without_blob_names(json.dumps(result.structured_content))))
        if isinstance(result, CallToolResult) and ("_" not in name or name == WAITING_TOOL):
            result.is_error = result.is_error or result.structured_content["status"] in FAILED
        return result


def _tool_of(workflow: Workflow, docstring: str) -> Tool:
    id = workflow.wf_spec.id
    description = (
        f"Start a run of the workflow {id.name} (version {id.major_version}.{id.revision}), wait up to 30 seconds for "
        f"its end, and return its result or what it waits for.\n\n{docstring}"
    )
    if len(description) > DESCRIPTION_LENGTH_MAX:
        description = f"{description[: DESCRIPTION_LENGTH_MAX - 1]}…"
    return Tool(name=tool_name(workflow.name), description=description.strip(), input_schema=start_schema(workflow))


def _result(state: State) -> CallToolResult:
    """Returns the state as JSON, and also as text for clients that read only that."""
    text = json.dumps(state, ensure_ascii=False, indent=2)
    return CallToolResult(content=[TextContent(type="text", text=text)], structured_content=state)
