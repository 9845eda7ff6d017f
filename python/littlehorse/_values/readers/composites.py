"""Converts JSON to arrays, maps and structs of the declared types (08/K-7)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from littlehorse._text.json_numbers import WrittenFloat, write_json
from littlehorse._text.typed_text import quoted
from littlehorse.model import (
    Array,
    InlineStruct,
    Map,
    Struct,
    StructDef,
    StructDefId,
    StructField,
    StructFieldDef,
    TypeDefinition,
    VariableType,
    VariableValue,
)

StructDefs = Callable[[StructDefId], StructDef]
"""Returns a StructDef by its id."""

Primitive = Callable[[str, VariableType], VariableValue]
"""Parses text as a primitive type; raises ValueError with the reason."""

_ROOT = "$"

# Python types that represent a primitive type in JSON, in addition to strings.
_JSON_TYPES: dict[VariableType, tuple[type, ...]] = {
    VariableType.INT: (int,),
    VariableType.DOUBLE: (int, float, WrittenFloat),
    VariableType.BOOL: (bool,),
    VariableType.TIMESTAMP: (int, float, WrittenFloat),
    VariableType.JSON_OBJ: (dict,),
    VariableType.JSON_ARR: (list,),
}


def typed_value(
    content: object, declared: TypeDefinition, primitive: Primitive, struct_defs: StructDefs | None
) -> VariableValue:
    """Converts JSON content to a value of the declared type. Raises ValueError that names the path of a mismatch."""
    return _Reader(primitive, struct_defs).value(content, declared, _ROOT)


def type_text(declared: TypeDefinition) -> str:
    """Returns the name of a type."""
    kind = declared.WhichOneof("defined_type")
    if kind == "struct_def_id":
        return f"{declared.struct_def_id.name} {declared.struct_def_id.version}"
    if kind == "inline_array_def":
        return f"ARRAY<{type_text(declared.inline_array_def.array_type)}>"
    if kind == "inline_map_def":
        return f"MAP<{type_text(declared.inline_map_def.key_type)}, {type_text(declared.inline_map_def.value_type)}>"
    if kind == "primitive_type":
        return VariableType.Name(declared.primitive_type)
    return "unknown"


class _Reader:
    """Converts JSON recursively along its declared type; `path` is the position within the JSON."""

    def __init__(self, primitive: Primitive, struct_defs: StructDefs | None) -> None:
        self._primitive = primitive
        self._struct_defs = struct_defs

    def value(self, content: object, declared: TypeDefinition, path: str) -> VariableValue:
        if content is None:
            return VariableValue()
        kind = declared.WhichOneof("defined_type")
        if kind == "inline_array_def":
            return VariableValue(array=self._array(content, declared, path))
        if kind == "inline_map_def":
            return VariableValue(map=self._map(content, declared, path))
        if kind == "struct_def_id":
            return VariableValue(struct=self._struct(content, declared.struct_def_id, path))
        if kind == "inline_struct_def":
            struct = self._fields(content, declared.inline_struct_def.fields, path)
            return VariableValue(struct=Struct(struct=struct))
        return self._scalar(content, declared.primitive_type, path)

    def _array(self, content: object, declared: TypeDefinition, path: str) -> Array:
        element = declared.inline_array_def.array_type
        items = _expect(content, list, path, "an array, e.g. [1, 2]")
        return Array(
            items=[self.value(item, element, f"{path}[{number}]") for number, item in enumerate(items)],
            element_type=element,
        )

    def _map(self, content: object, declared: TypeDefinition, path: str) -> Map:
        types = declared.inline_map_def
        pairs = _expect(content, dict, path, 'an object, e.g. {"a": 1}')
        entries, owner = [], "" if path == _ROOT else f" of {path}"
        written: dict[bytes, str] = {}
        for key, item in pairs.items():
            item_path = f"{path}.{key}"
            # JSON keys are always strings, so a key is parsed like text from the command line.
            name = self._read(key, types.key_type.primitive_type, f"the key {key!r}{owner}")
            if (earlier := written.setdefault(name.SerializeToString(), key)) != key:
                raise ValueError(f"{_subject(path)} has the same key twice: {quoted(earlier)} and {quoted(key)}")
            entries.append(Map.Entry(key=name, value=self.value(item, types.value_type, item_path)))
        return Map(entries=entries, map_type=types)

    def _struct(self, content: object, id: StructDefId, path: str) -> Struct:
        if self._struct_defs is None:
            raise ValueError(f"only the server knows the fields of {id.name}: use an SDK")
        fields = self._struct_defs(id).struct_def.fields
        return Struct(struct_def_id=id, struct=self._fields(content, fields, path))

    def _fields(self, content: object, declared: Mapping[str, StructFieldDef], path: str) -> InlineStruct:
        given = _expect(content, dict, path, 'an object, e.g. {"a": 1}')
        fields = {}
        for name, item in given.items():
            if name not in declared:
                raise ValueError(
                    f"{_subject(path)} has no field {name!r}; it has: {', '.join(sorted(declared)) or 'none'}"
                )
            fields[name] = StructField(value=self.value(item, declared[name].field_type, f"{path}.{name}"))
        return InlineStruct(fields=fields)

    def _scalar(self, content: object, kind: VariableType, path: str) -> VariableValue:
        """Parses strings like text from the command line. Other JSON types must match the declared type."""
        if isinstance(content, str):
            return self._read(content, kind, path)
        if kind == VariableType.STR:
            raise ValueError(f"{_subject(path)} is not text: write it in double quotes")
        if kind == VariableType.INT and isinstance(content, WrittenFloat) and content.exact == int(content.exact):
            content = int(content.exact)
        elif kind == VariableType.INT and type(content) is float and content.is_integer() and abs(content) < 2**53:
            content = int(content)  # parsed by another library, which may have rounded a larger one
        text = write_json(content)
        if type(content) not in _JSON_TYPES.get(kind, ()):
            raise ValueError(f"{_subject(path)} is {quoted(text)}, not a value of type {VariableType.Name(kind)}")
        return self._read(text, kind, path)

    def _read(self, text: str, kind: VariableType, path: str) -> VariableValue:
        try:
            return self._primitive(text, kind)
        except ValueError as error:
            expected = VariableType.Name(kind)
            raise ValueError(f"{_subject(path)} is {quoted(text)}, not a value of type {expected}: {error}") from error


def _subject(path: str) -> str:
    """Returns how a sentence names a position. The caller has already named the whole value."""
    return "it" if path == _ROOT else path


def _expect(content: object, kind: type, path: str, expected: str) -> Any:
    if not isinstance(content, kind):
        raise ValueError(f"{_subject(path)} is not {expected}")
    return content
