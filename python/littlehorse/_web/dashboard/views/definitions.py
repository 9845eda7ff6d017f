"""The page "Definitions": all registered definitions, by kind."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from google.protobuf import json_format

from littlehorse._connection.admin.client import request_class
from littlehorse._connection.rpc import AnyRpc, Rpc
from littlehorse._web.dashboard.gaps import first_results, omitting
from littlehorse._web.dashboard.json_view import DETAIL_TEXT_MAX, to_json_value
from littlehorse._web.dashboard.permitted import workflow_versions
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient

MOST = 5000


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of definition. `name` is part of the names of its RPCs, `versions` are the fields of its version."""

    name: str
    versions: tuple[str, ...] = ()


KINDS = {
    "workflow": Kind("WfSpec", ("major_version", "revision")),
    "task": Kind("TaskDef"),
    "form": Kind("UserTaskDef", ("version",)),
    "event": Kind("ExternalEventDef"),
    "thrown-event": Kind("WorkflowEventDef"),
    "struct": Kind("StructDef", ("version",)),
}


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Lists definitions whose names begin with `prefix`, of all kinds or of `kind`, with all versions of each."""
    selected = query.text("kind")
    found: list[dict[str, Any]] = []
    for name, kind in KINDS.items():
        if selected and selected != name:
            continue
        versions: dict[str, list[str]] = {}
        for id in _search(client, name, query.text("prefix")):
            versions.setdefault(id.name, []).append(_version(kind, id))
        found += [{"kind": name, "name": key, "versions": list_[::-1]} for key, list_ in versions.items()]
    return {"definitions": found}


def _search(client: ServerClient, kind: str, prefix: str) -> list[Any]:
    """Returns the ids of the definitions of a kind, as far as the user may read them."""
    noun = f"{kind} definitions"
    rpc: AnyRpc = Rpc(f"Search{KINDS[kind].name}")
    with omitting(noun):
        if kind == "workflow":
            return workflow_versions(client, MOST, noun, prefix)
        return first_results(client, rpc, request_class(rpc)(prefix=prefix or None), MOST, noun)
    return []


def view_one(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the definition `name` of `kind` in `version`, in protobuf's JSON format."""
    kind = KINDS.get(query.required_text("kind"))
    if kind is None:
        raise RequestError(404, "NOT_FOUND", "There is no such kind of definition.")
    numbers = query.text("version").split(".") if kind.versions else []
    if len(numbers) != len(kind.versions) or not all(number.isdecimal() and len(number) < 10 for number in numbers):
        raise RequestError(400, "no version", "This kind of definition has other versions.")
    rpc: AnyRpc = Rpc(f"Get{kind.name}")
    version = dict(zip(kind.versions, map(int, numbers), strict=True))
    reply = client.call(rpc, request_class(rpc)(name=query.required_text("name"), **version))
    return {"text": to_json_value(json_format.MessageToJson(reply, indent=2, ensure_ascii=False), DETAIL_TEXT_MAX)}


def _version(kind: Kind, id: Any) -> str:
    return ".".join(str(getattr(id, field)) for field in kind.versions)
