"""Declares an operation once, for the router and for the document, and parses its requests by that declaration.

An operation is here one method at one path of the HTTP API, as in OpenAPI, and the document is the OpenAPI document.
"""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import unquote

from starlette.requests import Request
from starlette.responses import Response

from littlehorse._runs.fallback.names import named_task
from littlehorse._text.definition_names import definition_name, event_name
from littlehorse._text.keys import KEY_PREFIX, id_of_key
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import PATTERNS, Schema
from littlehorse._values.readers.json_text import read_json
from littlehorse._web.api.bodies import parse_json, process
from littlehorse._web.api.connection import Access, CallerConnection, Metadata
from littlehorse._web.api.interfaces import (
    InterfaceCache,
    WorkflowInterface,
    fetch_event_if_permitted,
    fetch_event_schemas,
    fetch_event_types,
    fetch_workflow,
)
from littlehorse._web.api.responses import JSON, Problem
from littlehorse.client.asynchronous.run_of_key import latest_of_key
from littlehorse.client.catalog.readers import Reader, reader_of
from littlehorse.client.errors import InvalidRequest
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.model import WfRunId

TENANT_HEADER = "Tenant-Id"
KEY_HEADER = "Idempotency-Key"
ENCODED_KEY_PREFIX = "key64:"
"""Precedes a key in URL-safe base64, in which any key passes any proxy."""
TENANT_PATTERN = "[!-~]{1,250}"
KEY_PATTERN = '[!#-~]([ !#-~]{0,253}[!#-~])?|"[ !#-~]{1,255}"'
"""Up to 255 characters of ASCII. The draft of the header puts quotes around them, and most clients do not."""

TRACE_HEADER_LENGTH_MAX = 1024
"""Twice what W3C Trace Context wants passed on. gRPC refuses a whole call whose metadata is too large."""

T = TypeVar("T")

_TENANT, _KEY, _RUN_ID = re.compile(TENANT_PATTERN), re.compile(KEY_PATTERN), re.compile(PATTERNS["run-id"])


class Services:
    """What all requests share. `webhooks` is the file that defines inbound webhooks."""

    def __init__(self, server: Access, webhooks: Path | None) -> None:
        self.server = server
        self.webhooks = webhooks
        self.workflows = InterfaceCache(fetch_workflow)
        self.events = InterfaceCache(fetch_event_if_permitted)
        self.event_types = InterfaceCache(fetch_event_types)
        self.event_schemas = InterfaceCache(fetch_event_schemas)
        self.followers = 0
        """Number of open event streams."""

    async def start_with(
        self, connection: CallerConnection, name: str, start: Callable[[WorkflowInterface], Awaitable[T]]
    ) -> T:
        """Returns the result of a start. The workflow of a task's jobs is updated if it refuses the inputs."""
        try:
            return await self.workflows.use(connection, name, start)
        except ValueMismatch, InvalidRequest:
            if not named_task(name):
                raise
        await connection.fetch_with(lambda call: register_if_missing(call, name, creates=False))
        return await self.workflows.use(connection, name, start)

    def connect(self, credentials: Metadata, tenant: str) -> CallerConnection:
        """Returns a connection with these credentials; without a `tenant`, in that of the web process."""
        tenant = tenant or self.server.tenant
        return CallerConnection(self.server, (*credentials, ("tenantid", tenant)) if tenant else credentials)


@dataclass(frozen=True)
class Operation:
    """A method at a path. One whose path has `{workflow}` appears in the document once for each workflow."""

    method: str
    path: str
    name: str
    summary: str
    handle: Callable[[Call], Awaitable[Response]]
    responses: Mapping[int, tuple[str, Schema | None]]
    """Description and schema for each status of success."""
    query: Mapping[str, Schema] = field(default_factory=dict)
    body: Schema | None = None
    takes_stream: bool = False
    """Whether the body is a file, which the handler reads from the request."""
    has_key: bool = False
    """Whether it reads `Idempotency-Key`."""
    is_signed: bool = False
    """Whether the handler authenticates the request itself. It then gets an anonymous connection and no query."""
    media_type: str = JSON
    query_prefix: str = ""
    """The beginning of further parameters, which the handler gets as lists of texts."""
    repeatable: tuple[str, ...] = ()
    """The parameters of `query` that may be given several times, and that the handler gets as lists."""
    typed: Callable[[Operation, WorkflowInterface], Operation] | None = None
    """Returns the operation with the schemas of a workflow."""

    @cached_property
    def read_body(self) -> Reader:
        """The reader of `body`."""
        return reader_of(self.body or {})


def read_parameter(name: str, text: str, schema: Schema) -> Any:
    """Returns the value of a parameter of the query. Raises Problem."""
    read = reader_of(schema)
    try:
        return read(text)
    except ValueMismatch as mismatch:
        reason = mismatch.reason
    with contextlib.suppress(ValueError):  # it is no number or boolean either
        if text == text.strip() and type(content := read_json(text)) not in (str, list, dict):
            try:
                return read(content)
            except ValueMismatch as mismatch:
                reason = mismatch.reason
    raise Problem(400, f"The parameter {name} {reason}")


class Call:
    """A request of an operation. Its methods, and its creation, raise Problem for an invalid request."""

    def __init__(
        self, operation: Operation, request: Request, body: bytes, services: Services, credentials: Metadata
    ) -> None:
        self._operation = operation
        self.request = request
        self.body = body
        self.services = services
        on_server = {"workflow": definition_name, "event": event_name}
        self.path = {name: on_server.get(name, str)(unquote(text)) for name, text in request.path_params.items()}
        tenant = request.headers.get(TENANT_HEADER)
        if tenant is not None and not _TENANT.fullmatch(tenant):
            raise Problem(400, f"The header {TENANT_HEADER} is not the name of a tenant")
        self.connection = services.connect(credentials, tenant or "")
        self.query = self._read_query() if request.scope["query_string"] and not operation.is_signed else {}

    def _read_query(self) -> dict[str, Any]:
        declared, prefix = self._operation.query, self._operation.query_prefix
        query: dict[str, Any] = {}
        for name, text in self.request.query_params.multi_items():
            if name in self._operation.repeatable:
                query.setdefault(name, []).append(read_parameter(name, text, declared[name]))
            elif name in declared:
                if name in query:
                    raise Problem(400, f"The parameter {name} is given twice")
                query[name] = read_parameter(name, text, declared[name])
            elif prefix and name.startswith(prefix):
                query.setdefault(name, []).append(text)
            else:
                raise Problem(400, f"There is no parameter {name!r}; there are: {', '.join(declared) or 'none'}")
        return query

    async def run_id(self) -> WfRunId:
        """Returns the run that the path names by its id, or as the latest of a key (08/E-1804)."""
        if key := self.key_in("run"):
            return await latest_of_key(self.connection, WfRunId(id=id_of_key(key)))
        if not _RUN_ID.fullmatch(self.path["run"]):
            raise Problem(404, f"{self.path['run']!r} is not the id of a run. The response to its start has the id")
        return run_id_of(self.path["run"])

    def key_in(self, parameter: str) -> str | None:
        """Returns the key that follows `key:` or `key64:` in a part of the path; None if it has neither (11/E-6330)."""
        text = self.path[parameter]
        return text.removeprefix(KEY_PREFIX) if text.startswith(KEY_PREFIX) else self.encoded_key_in(parameter)

    def encoded_key_in(self, parameter: str) -> str | None:
        """Returns the key that follows `key64:` in a part of the path; None if it has no such prefix."""
        text = self.path[parameter]
        if not text.startswith(ENCODED_KEY_PREFIX):
            return None
        digits = text.removeprefix(ENCODED_KEY_PREFIX).rstrip("=")
        try:
            return base64.b64decode(digits + "=" * (-len(digits) % 4), altchars=b"-_", validate=True).decode()
        except ValueError as error:
            raise Problem(
                404, f"{ENCODED_KEY_PREFIX} must be followed by the key's UTF-8 in URL-safe base64"
            ) from error

    @property
    def key_id(self) -> str | None:
        """The id for the `Idempotency-Key`, as for a key of the Python client; None without that header."""
        return None if self.key_text is None else id_of_key(self.key_text)

    @property
    def key_text(self) -> str | None:
        """The `Idempotency-Key` without its quotes; None without that header."""
        keys = self.request.headers.getlist(KEY_HEADER)
        if not keys:
            return None
        if len(keys) > 1 or not _KEY.fullmatch(keys[0]):
            raise Problem(400, f"Send one {KEY_HEADER} with 1 to 255 characters of ASCII, without quotes among them")
        return keys[0].strip('"')

    @property
    def trace_context(self) -> Metadata:
        """The headers of W3C Trace Context. Invalid ones are ignored, as that standard requires."""
        headers = self.request.headers
        if "traceparent" not in headers:
            return ()
        found = ((name, ",".join(headers.getlist(name))) for name in ("traceparent", "tracestate"))
        return tuple((name, text) for name, text in found if _is_trace_header(text))

    @property
    def media_type(self) -> str:
        """The type of the body, without its parameters."""
        return self.request.headers.get("content-type", "").partition(";")[0].strip().lower()

    def url_of(self, path: str) -> str:
        """Returns the public address of a path of the API."""
        return f"{self.services.server.base_url(self.request)}v1{path}"

    async def read(self, convert: Callable[[Any], T]) -> T:
        """Returns the result of `convert` for the JSON of the body. An empty body is an empty object."""
        if not self.body:
            return convert({})
        # Pages of other sites cannot send this type without a permission, which they never get.
        if self.media_type != JSON:
            raise Problem(415, f"Send the body with the header Content-Type: {JSON}")
        return await process(self.body, lambda: convert(parse_json(self.body)))

    async def fields(self) -> dict[str, Any]:
        """Returns the body, checked against the schema of the operation. Raises ValueMismatch."""
        fields: dict[str, Any] = await self.read(self._operation.read_body)
        return fields


def _is_trace_header(text: str) -> bool:
    return 0 < len(text) <= TRACE_HEADER_LENGTH_MAX and text.isascii() and text.isprintable()
