"""Writes the OpenAPI 3.1 document, with typed routes for each workflow that the caller may read."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from typing import Any

from starlette.responses import Response

from littlehorse._values.converter.json_schema import ALIASES, BOUNDS, FORMAT_BOUNDS, PATTERNS, STREAMED, Schema
from littlehorse._values.files.name import PATTERN
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.interfaces import WorkflowInterface
from littlehorse._web.api.operation import (
    KEY_HEADER,
    KEY_PATTERN,
    TENANT_HEADER,
    TENANT_PATTERN,
    Call,
    Operation,
)
from littlehorse._web.api.responses import JSON, PROBLEM, json_response, problem_of
from littlehorse._web.request_checks import BINARY
from littlehorse.client.catalog.catalog import Catalog
from littlehorse.client.errors import NotAllowed

PREFIX: dict[str, Schema] = {
    "prefix": {"type": "string", "maxLength": 1000, "description": "Only workflows whose names begin with this text"}
}

PROBLEMS = {
    400: "The path, a parameter or a header is invalid, or the body is not JSON",
    401: "The token or the signature is missing or invalid",
    403: "The caller lacks a right, or the request comes from a page of another site",
    404: "There is no such workflow, run, event, user task, file, schedule or webhook",
    408: "The request arrived too slowly",
    409: "The state of the run or the task, or a limit, does not allow it",
    413: "The body, or what it would make of the run, is too large",
    415: "The body does not have the declared type, or is compressed",
    421: "The web process does not answer to this host name",
    422: "The values in the body are invalid, or their key was used with other values",
    429: "A quota is used up, or the server is overloaded: repeat the request after Retry-After",
    500: "The web process has a bug; its log has the error",
    501: "The server has an earlier release",
    502: "The server has failed",
    503: "The server is unavailable or busy; the change may still have been made",
    504: "The server did not answer in time; the change may still have been made",
}
_RESULT_TEXTS: dict[str, Schema] = {
    "date-time": {"type": "string", "description": "ISO 8601, with an offset if the datetime has a time zone"},
    "decimal": {"type": "string", "format": "decimal"},
}
"""A result may be a time without a zone, or NaN."""
_SPECIAL, _ESCAPED = re.compile(r"[][\\^$.*+?(){}|]"), r"\\\g<0>"  # `re.escape` also escapes what JavaScript must not
_NAME_IN_PATH = {**schemas.NAME, "pattern": "^[A-Za-z0-9-]+$"}
_KEY_IN_PATH = {**schemas.NAME, "pattern": "^[A-Za-z0-9_-]+$"}
_RUN_IN_PATH = {
    "type": "string",
    "pattern": f"^({PATTERNS['run-id']}|key(64)?:[A-Za-z0-9_-]+)$",
    "description": "The id of a run, or for the latest run of a key, `key:` and the key or `key64:` and its base64url",
}
_SHA256_IN_PATH = {
    "type": "string",
    "pattern": "^[0-9a-f]{64}$",
    "description": "The digest of the content, which follows `lhblob:` in an uploaded file",
}
_FILE_CONTENT: Schema = {
    "type": "string",
    "pattern": f"^({PATTERNS['byte']}|{PATTERN.pattern})$",
    "description": "Base64, or for an uploaded file `lhblob:SHA256:SIZE:KEY`, as `POST /files` returns it",
}
_HEADERS = {
    TENANT_HEADER: {"type": "string", "pattern": f"^{TENANT_PATTERN}$"},
    KEY_HEADER: {
        "type": "string",
        "pattern": f"^({KEY_PATTERN})$",
        "description": "Identifies the purpose, such as an order number. A repeated request has no further effect.",
    },
    "traceparent": {"type": "string", "description": "W3C Trace Context. An invalid value is ignored."},
}


async def serve_document(call: Call, operations: Sequence[Operation]) -> Response:
    """Returns the document. For a caller that may not list workflows, it has the other routes, and says so."""
    catalog, description = Catalog(call.connection), "Starts runs of workflows, and works with them."
    try:
        workflows = await catalog.workflows(await catalog.matching(f"{call.query.get('prefix', '')}*"))
    except NotAllowed as error:
        if problem_of(error).status == 401:
            raise
        workflows, description = [], f"{description} The routes of workflows are omitted: {error.message}"
    docstrings = await asyncio.gather(*map(catalog.docstring_of, workflows))
    document = _Document(description, call.url_of(""))

    def write() -> Response:
        for operation in operations:
            if operation.typed is None:
                document.add(operation)
        for workflow, docstring in zip(workflows, docstrings, strict=True):
            interface = WorkflowInterface(workflow)
            document.content["tags"].append({"name": workflow.name, "description": docstring})
            for operation in operations:
                if operation.typed is not None:
                    document.add(operation.typed(operation, interface), workflow.name)
        return json_response(document.content)

    return await asyncio.to_thread(write)  # it takes a millisecond for each workflow


class _Document:
    """A document to which operations are added."""

    def __init__(self, description: str, url: str) -> None:
        self._schemas = dict(schemas.COMPONENTS)
        problem = {PROBLEM: {"schema": schemas.reference("Problem")}}
        self.content: dict[str, Any] = {
            "openapi": "3.1.0",
            "info": {"title": "Workflows", "version": "1", "description": description},
            "servers": [{"url": url}],
            # A server without authentication needs no token.
            "security": [{"token": []}, {}],
            "tags": [],
            "paths": {},
            "components": {
                "schemas": self._schemas,
                "responses": {
                    f"Problem{status}": {"description": text, "content": problem} for status, text in PROBLEMS.items()
                },
                "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            },
        }

    def add(self, operation: Operation, workflow: str = "") -> None:
        """Adds an operation, which may be that of a workflow."""
        path = operation.path.replace("{workflow}", workflow)
        responses: dict[str, Any] = {}
        for status, (description, schema) in operation.responses.items():
            responses[str(status)] = {"description": description}
            if status != 204:
                media = {} if schema is None else {"schema": self._hoisted(schema, f"{workflow}.result")}
                responses[str(status)]["content"] = {operation.media_type: media}
        responses |= {str(status): {"$ref": f"#/components/responses/Problem{status}"} for status in PROBLEMS}
        entry: dict[str, Any] = {
            "operationId": f"{workflow}.{operation.name}" if workflow else operation.name,
            "summary": operation.summary,
            "parameters": parameters_of(operation, path),
            "responses": responses,
        }
        if workflow:
            entry["tags"] = [workflow]
        if operation.is_signed:
            entry["security"] = []
        if operation.takes_stream:
            binary = {BINARY: {"schema": {"type": "string", "format": "binary"}}}
            entry["requestBody"] = {"required": True, "content": binary}
        if operation.body is not None:
            content = {JSON: {"schema": self._hoisted(operation.body, workflow)}}
            entry["requestBody"] = {"required": bool(operation.body.get("required")), "content": content}
        self.content["paths"].setdefault(path, {})[operation.method.lower()] = entry

    def _hoisted(self, schema: Schema, prefix: str) -> Schema:
        """Moves the `$defs` of a schema to the components, where generators of clients expect them.

        `prefix` begins the names of these components. If it ends with `.result`, the schema is that of a response.
        """
        hoisted: Schema = {}
        if schema.get(STREAMED):
            schema = _FILE_CONTENT
        elif not prefix.endswith(".result"):
            schema = _with_own_keywords(schema)
        elif schema.get("format") in _RESULT_TEXTS:
            schema = _RESULT_TEXTS[schema["format"]]
        for keyword, value in schema.items():
            if keyword == "$defs":
                self._schemas |= {f"{prefix}.{name}": self._hoisted(each, prefix) for name, each in value.items()}
            elif keyword == "$ref":
                hoisted[keyword] = value.replace("#/$defs/", f"#/components/schemas/{prefix}.")
            elif keyword in ("properties", "patternProperties"):
                hoisted[keyword] = {name: self._hoisted(each, prefix) for name, each in value.items()}
            elif keyword in ("anyOf", "prefixItems"):
                hoisted[keyword] = [self._hoisted(each, prefix) for each in value]
            elif keyword in ("items", "additionalProperties") and isinstance(value, dict):
                hoisted[keyword] = self._hoisted(value, prefix)
            # Generators name a class by its title, which several workflows may share; its key is unique.
            elif keyword != "title" and not keyword.startswith("x-"):
                hoisted[keyword] = value
        return hoisted


def _with_own_keywords(schema: Schema) -> Schema:
    """Says in standard terms what our keywords add. Aliases are patterns, so that generated classes have one name."""
    if bounds := schema.get(BOUNDS) or schema.get(FORMAT_BOUNDS):  # JSON Schema has no bounds for text
        notes = (schema.get("description"), *(f"{keyword} {bound}" for keyword, bound in bounds.items()))
        return schema | {"description": ", ".join(filter(None, notes))}
    aliased = {name: each for name, each in schema.get("properties", {}).items() if each.get(ALIASES)}
    if not aliased:
        return schema
    required = schema.get("required", ())
    conditions = [
        {"if": {"anyOf": [{"required": path[:1]} for path in each[ALIASES]]}, "else": {"required": [name]}}
        for name, each in aliased.items()
        if name in required
    ]
    patterns: dict[str, Any] = {
        f"^{_SPECIAL.sub(_ESCAPED, path[0])}$": {} if path[1:] else each
        for each in aliased.values()
        for path in each[ALIASES]
        if path[0] not in schema["properties"]
    }
    standard = {"patternProperties": patterns, "required": [name for name in required if name not in aliased]}
    return schema | standard | ({"allOf": conditions} if conditions else {})


def parameters_of(operation: Operation, path: str) -> list[dict[str, Any]]:
    """Returns the parameters of an operation at a path, as OpenAPI describes them."""
    special = {"run": _RUN_IN_PATH, "schedule": _KEY_IN_PATH, "sha256": _SHA256_IN_PATH}
    in_path = {name: special.get(name, _NAME_IN_PATH) for name in re.findall(r"\{(\w{1,20})\}", path)}
    headers = [] if operation.is_signed else [TENANT_HEADER]
    headers += [KEY_HEADER] * operation.has_key + ["traceparent"] * (operation.name == "start")
    places = {"path": in_path, "query": operation.query, "header": {name: _HEADERS[name] for name in headers}}
    return [
        {"name": name, "in": place, "required": place == "path", "schema": schema}
        | ({"description": schema["description"]} if "description" in schema else {})
        for place, parameters in places.items()
        for name, schema in parameters.items()
    ]
