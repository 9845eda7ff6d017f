"""Stores the values of a graph in the journal, each object once, so that a run grows in proportion to its steps.

LangGraph serializes values as MessagePack. They are stored as JSON, in which masking and erasure can find texts.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import ormsgpack
from langgraph.checkpoint.serde.base import SerializerProtocol

from littlehorse.agents.journal import Journal
from littlehorse.agents.paths import digest_of
from littlehorse.langgraph.masked_inputs import MaskedInputs
from littlehorse.langgraph.stored_classes import note_class
from littlehorse.worker.calling.masked_texts import MASK

_CHUNK_ITEMS = 8
"""Items of a list that are stored together. Each chunk refers to the preceding one, so a longer list reuses them."""

_OPTIONS = ormsgpack.OPT_NON_STR_KEYS


class StoredValues:
    """Converts values to JSON that refers to records of the journal."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._masked = MaskedInputs(journal._context._scheduled_task.variables)
        self._objects: dict[tuple[int, bytes], str] = {}
        self._unfolded: dict[str, ormsgpack.Ext] = {}
        """The objects by their keys. A pass reads each message in several checkpoints."""

    def encode(self, value: object, serde: SerializerProtocol) -> object:
        """Returns the JSON of a value. Raises TypeError if LangGraph cannot serialize it."""
        # Inside a list, every value becomes MessagePack. LangGraph has other formats for None and for bytes.
        return self._from_bytes(serde.dumps_typed([value])[1])

    def decode(self, encoded: object, serde: SerializerProtocol) -> Any:
        """Returns the value."""
        return serde.loads_typed(("msgpack", ormsgpack.packb(self._unfold(encoded), option=_OPTIONS)))[0]

    def decode_second(self, encoded: Any, serde: SerializerProtocol) -> Any:
        """Returns the second item of a list of two, without the cost of the first."""
        return self.decode(encoded[0][1:], serde)

    def _from_bytes(self, data: bytes) -> object:
        return self._fold(ormsgpack.unpackb(data, ext_hook=_Extension, option=_OPTIONS))

    def _fold(self, value: object) -> object:
        match value:
            case _Extension(code, data):
                if value not in self._objects:
                    content = self._from_bytes(data)
                    match content:
                        case [str(module), str(name), {"dict": _}, *_]:
                            note_class(self._journal, module, name)
                    self._objects[value] = self._store([code, content])
                return {"object": self._objects[value]}
            case str() if len(parts := self._masked.split(value)) > 1:
                return {"masked": parts}
            case dict():
                return {"dict": [[self._fold(key), self._fold(item)] for key, item in value.items()]}
            case tuple():
                return {"tuple": [self._fold(item) for item in value]}
            case list():
                items = [self._fold(item) for item in value]
                whole, previous = len(items) - len(items) % _CHUNK_ITEMS, None
                for start in range(0, whole, _CHUNK_ITEMS):
                    previous = self._store([previous, items[start : start + _CHUNK_ITEMS]])
                return {"chunks": [previous, items[whole:]]} if previous else items
        return {"bytes": value.hex()} if isinstance(value, bytes) else value

    def _unfold(self, encoded: object) -> object:
        match encoded:
            case {"object": key}:
                if key not in self._unfolded:
                    code, content = self._journal.records[key]["value"]
                    data = ormsgpack.packb(self._unfold(content), option=_OPTIONS)
                    self._unfolded[key], self._objects[code, data] = ormsgpack.Ext(code, data), key
                return self._unfolded[key]
            case {"masked": parts}:
                return self._masked.join(parts)
            case {"dict": pairs}:
                return {self._unfold(key): self._unfold(item) for key, item in pairs}
            case {"tuple": items}:
                return tuple(map(self._unfold, items))
            case {"chunks": [previous, items]}:
                while previous is not None:
                    previous, chunk = self._journal.records[previous]["value"]
                    items = chunk + items
                return self._unfold(items)
            case {"bytes": digits}:
                return bytes.fromhex(digits)
        return list(map(self._unfold, encoded)) if isinstance(encoded, list) else encoded

    def _store(self, content: object) -> str:
        key = digest_of(content)
        if key not in self._journal.records:
            self._journal.note(key, {"value": content})
        return key


class InlineValues(StoredValues):
    """Converts values to JSON that another run can read. A masked text becomes asterisks, as in messages."""

    def _fold(self, value: object) -> object:
        match value:
            case _Extension(code, data):
                return {"inline": [code, self._from_bytes(data)]}
            case str():
                return MASK.join(self._masked.split(value)[::2])
            case list():
                return [self._fold(item) for item in value]
        return super()._fold(value)

    def _unfold(self, encoded: object) -> object:
        match encoded:
            case {"inline": [code, content]}:
                return ormsgpack.Ext(code, ormsgpack.packb(self._unfold(content), option=_OPTIONS))
        return super()._unfold(encoded)


class _Extension(NamedTuple):
    """An object in MessagePack, such as a message."""

    code: int
    data: bytes
