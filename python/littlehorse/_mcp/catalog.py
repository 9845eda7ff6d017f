"""Finds the workflows that an assistant may use."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import cached_property

from littlehorse._mcp.names import argument_names, is_derived, tool_name
from littlehorse.client.catalog.catalog import Catalog, Versions
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import NotAllowed

logger = logging.getLogger("littlehorse.mcp_server")

KEY = "run_key"
"""The argument that makes a start safe to repeat. A workflow with an input of this name has no such argument."""


class OfferedWorkflow(Workflow):
    """A workflow whose arguments have names that all providers of models accept."""

    @cached_property
    def keys(self) -> dict[str, str]:
        """The names of the arguments by those of the variables."""
        return argument_names(self.variables, reserved=[KEY])


class ToolCatalog(Catalog):
    """The latest versions of the workflows that match `names`.

    A name that ends with `*` matches all workflows that begin with the rest of it.
    """

    def __init__(self, connection: AsyncConnection, names: Sequence[str] = ("*",)) -> None:
        super().__init__(connection, OfferedWorkflow)
        self._names = names

    async def versions(self, warns: bool = False) -> Versions:
        """Returns the latest versions. Those that the caller may not read are omitted, if `warns` with a warning."""
        found = Versions()
        for name in self._names:
            try:
                matching = await self.matching(name)
                problem = "" if matching or name.endswith("*") else "it does not exist, or you may not read it"
            except NotAllowed as error:
                matching, problem = {}, str(error)
            found |= matching
            if problem and warns:
                logger.warning("There are no tools for the workflows %s: %s", name, problem)
        return found

    async def of_tool(self, tool: str) -> str | None:
        """Returns the name of the workflow that a tool starts, or None. A tool is also found by that name itself."""
        if is_derived(tool):
            names = await self.versions()
            if tool not in names and (derived := [name for name in names if tool_name(name) == tool]):
                return derived[0]
        return tool if self.offers(tool) else None

    @property
    def offers_all(self) -> bool:
        """Whether no workflow is left out."""
        return "*" in self._names

    def offers(self, name: str) -> bool:
        """Returns whether the names of this catalog include a workflow."""
        if "/" in name and not self.offers_all:  # in a search, `application/NAME` stands for several workflows
            return False
        return any(name.startswith(each[:-1]) if each.endswith("*") else name == each for each in self._names)
