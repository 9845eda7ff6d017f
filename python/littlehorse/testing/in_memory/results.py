"""Lets the stories of a test share the results of equal activations, which are most of them.

That is exact only if the workflow's own code neither reads nor changes anything outside its run. So a version that
reaches a live global, a mock, or a library that is not listed here, executes every activation.
"""

from __future__ import annotations

import hashlib

from littlehorse.connection.admin.workflow_activation_pb2 import ActivationResult
from littlehorse.durable.activation.program import Program

_BYTES_MAX = 64 << 20

_CLOSED_PACKAGES = frozenset((
    "_abc", "_collections", "_functools", "_operator", "abc", "asyncio", "builtins", "collections", "contextlib",
    "dataclasses", "datetime", "decimal", "enum", "functools", "itertools", "json", "littlehorse", "logging", "math",
    "operator", "pydantic", "re", "sys", "types", "typing", "uuid",
))  # fmt: skip
_OPEN_NAMES = ("Import", "ImportFrom", "__import__", "modules", "open", "input", "print", "breakpoint")
"""Statements and members of those packages through which code reaches the outside."""


def is_closed(program: Program) -> bool:
    """Returns whether the activations of a version depend only on their requests, apart from new UUIDs."""
    for unit in program.facts["units"]:
        if unit["kind"] == "live" and not unit.get("is_logger"):
            return False
        if unit["kind"] == "import" and unit["module"].partition(".")[0] not in _CLOSED_PACKAGES:
            return False
    return not any(map(program.mentions, _OPEN_NAMES))


class KnownResults:
    """The results of the activations of a version, by their serialized requests."""

    def __init__(self) -> None:
        self._results: dict[bytes, ActivationResult] = {}
        self._bytes = 0

    def get(self, request: bytes) -> ActivationResult | None:
        """Returns the result of an equal activation, which the caller must not change."""
        return self._results.get(request)

    def add(self, request: bytes, result: ActivationResult) -> None:
        """Keeps a result. Its state gets an id that follows from its rows, so that stories can join again."""
        if result.HasField("change"):
            result.change.id = hashlib.blake2b(result.change.base + result.change.rows, digest_size=16).digest()
        self._bytes += len(request) + result.ByteSize()
        if self._bytes <= _BYTES_MAX:
            self._results[request] = result
