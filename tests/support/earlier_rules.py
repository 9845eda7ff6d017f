"""Lets deployments store what 0.4.0 stored, so that tests get versions with the rules of that release (03/E-6450)."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from littlehorse._definitions.spec_schemas import COMPILER_KEY, REVEALING, set_schemas
from littlehorse._values.converter.json_schema import BASE64, FORMAT_BOUNDS
from littlehorse.durable.compiler.freezing.settings import provenance
from littlehorse.durable.deploying import registration, task_schemas
from littlehorse.model import PutWfSpecRequest


def _without_files(schema: Any) -> Any:
    if isinstance(schema, dict):
        return {key: _without_files(part) for key, part in schema.items() if BASE64.get(key, ...) != part}
    return list(map(_without_files, schema)) if isinstance(schema, list) else schema


def _with_zone(event: dict[str, Any]) -> dict[str, Any]:
    if "anyOf" in event:
        return event | {"anyOf": list(map(_with_zone, event["anyOf"]))}
    return event | {FORMAT_BOUNDS: {"hasZone": True}} if event.get("format") == "date-time" else event


def _set_earlier_schemas(request: PutWfSpecRequest, schemas: dict[str, Any]) -> None:
    del schemas[COMPILER_KEY], schemas[REVEALING]
    schemas["events"] = {name: _with_zone(event) for name, event in schemas.get("events", {}).items()}
    set_schemas(request, {part: it if part == "forms" else _without_files(it) for part, it in schemas.items()})


@contextmanager
def deploying_as_0_4_0() -> Iterator[None]:
    """Gives the deployments of a block the rules of 0.4.0."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(provenance, "COMPILER", 1)
        patch.setattr(registration, "set_schemas", _set_earlier_schemas)
        patch.setattr(task_schemas, "_next_schemas", lambda task, stored: _without_files(task.task_def_schemas()))
        yield
