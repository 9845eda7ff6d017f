"""Describes the RPCs, messages and enums of `littlehorse.model` from their descriptors."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from littlehorse import model
from littlehorse.model import service_pb2
from tools.manual.reference.page import FOLDER, Page, table, wrap

_INTRODUCTION = """\
`littlehorse.model` exports every message, enum and enum value of the LittleHorse 1.3 contract. `LHConfig().stub()`
returns a `LittleHorseStub`, which has a method for each RPC. `LittleHorseServicer` and
`add_LittleHorseServicer_to_server` are there for mock servers. The [specification](../../spec/) describes the
behaviour, and [Coming from LittleHorse](../../compatibility/from-littlehorse.md) the differences."""
# By the numbers of `FieldDescriptorProto.Type`.
_SCALARS = {1: "double", 2: "float", 3: "int64", 4: "uint64", 5: "int32", 8: "bool", 9: "string", 12: "bytes"}


def page() -> Page:
    """Returns the page."""
    methods = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"].methods
    rpcs = ([f"`{method.name}`", _link(method.input_type), _link(method.output_type)] for method in methods)
    descriptors = (getattr(getattr(model, name), "DESCRIPTOR", None) for name in dir(model))
    types = (block for descriptor in descriptors if hasattr(descriptor, "full_name") for block in _blocks(descriptor))
    blocks = [_INTRODUCTION, "## RPCs", table(["RPC", "Request", "Response"], rpcs)]
    blocks += ["## Messages and enums", *types]
    return Page(f"{FOLDER}/grpc.md", "gRPC contract", "the RPCs, and the messages of `littlehorse.model`", blocks)


def _blocks(descriptor: Any) -> Iterator[str]:
    heading = f"### `{descriptor.full_name.removeprefix('littlehorse.')}`"
    if not hasattr(descriptor, "fields"):
        yield heading
        yield wrap(", ".join(f"`{value.name}`" for value in descriptor.values))
    elif not descriptor.GetOptions().map_entry:
        yield heading
        yield "\n".join(f"* `{field.name}`: {_type(field)}" for field in descriptor.fields)
        for nested in (*descriptor.nested_types, *descriptor.enum_types):
            yield from _blocks(nested)


def _type(field: Any) -> str:
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        return "map of {} to {}".format(*map(_type, field.message_type.fields))
    named = field.message_type or field.enum_type
    return ("list of " if field.is_repeated else "") + (_link(named) if named else _SCALARS[field.type])


def _link(descriptor: Any) -> str:
    is_own = descriptor.full_name.startswith("littlehorse.")
    anchor = descriptor.full_name.removeprefix("littlehorse.").replace(".", "").lower()
    return f"[{descriptor.name}](#{anchor})" if is_own else str(descriptor.name)
