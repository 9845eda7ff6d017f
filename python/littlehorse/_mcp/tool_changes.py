"""Notifies the assistants that listen when a workflow is added, changed or deleted."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from mcp.server.subscriptions import InMemorySubscriptionBus, ServerEvent, ToolsListChanged

from littlehorse._mcp.catalog import ToolCatalog
from littlehorse.client import ClientError
from littlehorse.client.catalog.catalog import Versions

logger = logging.getLogger("littlehorse.mcp_server")

POLL_SECONDS = 3.0
"""Interval in which the versions of the workflows are compared, as long as an assistant listens."""


class ToolChanges(InMemorySubscriptionBus):
    """The subscriptions of assistants."""

    def __init__(self, catalog: ToolCatalog) -> None:
        super().__init__()
        self._catalog = catalog
        self._announced: Versions | None = None
        self._subscriptions: set[object] = set()
        self._polling: asyncio.Task[None] | None = None

    def on_listed(self, versions: Versions) -> None:
        """Must be called when an assistant gets the tools, so that a change before its subscription is announced."""
        if self._announced is None or self._polling is None:
            self._announced = versions

    def subscribe(self, listener: Callable[[ServerEvent], None]) -> Callable[[], None]:
        """Adds a listener. Returns the function that removes it."""
        remove = super().subscribe(listener)
        self._subscriptions.add(remove)
        self._polling = self._polling or asyncio.create_task(self._poll())

        def unsubscribe() -> None:
            remove()
            self._subscriptions.discard(remove)
            if not self._subscriptions and self._polling is not None:
                self._polling.cancel()
                self._polling = None

        return unsubscribe

    async def _poll(self) -> None:
        is_failing = False
        while True:
            try:
                versions = await self._catalog.versions()
            except ClientError as error:
                if not is_failing:
                    logger.warning("Changes of workflows are announced when the server responds again: %s", error)
                is_failing = True
            else:
                is_failing, before, self._announced = False, self._announced, versions
                if before is not None and before != versions:
                    await self.publish(ToolsListChanged())
            await asyncio.sleep(POLL_SECONDS)
