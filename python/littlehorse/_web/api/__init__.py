"""Serves the HTTP API under `/v1` of the web process and calls the server with the caller's token.

See docs/connect/http-api.md.

| File | Job |
|---|---|
| `application.py` | routes requests to operations, and turns errors into problems |
| `operation.py` | what an operation declares, and the parsed request that its handler gets |
| `starts.py`, `runs.py`, `events.py`, `user_tasks.py`, `people.py`, `schedules.py` and others | the operations |
| `files.py` | uploads and downloads |
| `signatures.py`, `cases.py` | the operations for auditors: exports and legal holds |
| `openapi.py`, `response_schemas.py` | the document, from the same declarations |
| `interfaces.py` | the types of a workflow or an event, and their cache |
| `bodies.py`, `readers.py` | parse JSON, and check it against a schema of the document |
| `connection.py`, `responses.py` | calls of the server, and responses to the caller |
"""

from __future__ import annotations

import asyncio
import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from starlette.types import ASGIApp, Receive, Scope, Send

    from littlehorse._web.api.connection import Access


def create_application(server: Access, webhooks: Path | None = None) -> ASGIApp:
    """Returns the API. Its code is loaded with the first request, so that a process without any stays small."""
    application: ASGIApp | None = None

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        nonlocal application
        if application is None:
            module = await asyncio.to_thread(importlib.import_module, "littlehorse._web.api.application")
            application = application or module.HttpApi(server, webhooks)
        await application(scope, receive, send)

    return serve
