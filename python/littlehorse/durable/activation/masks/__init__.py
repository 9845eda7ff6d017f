"""Decides which of the values that leave a run clients must not see (03/E-1136).

A value is masked if it derives from a masked one. With a masked parameter `card` in

    digits = card[-4:]
    await notify(f"paid with {digits}")

`compiler/masking/` has recorded that the variable `digits` and the argument of `notify` have the *source* `card`
(`format/flows.py`). A run remembers which of its sources were masked, so a decision is a look-up in two sets.

These records of the compiler are the *flows*. A source is the name of a variable, or the result of a call: `charge#3`
is the result of `charge` at call site 3, and `!charge#3` is its failure.

A secret may also take a way that the source code does not show, such as a global of the worker. So a run keeps
*fingerprints* of its masked texts, and masks any value that contains such a text, or that cannot be searched for one.

A source is in one of three states, which the notes "masked" and "partly" record (`format/notes.py`):

* It is public if it is in neither note.
* It is *partly* masked if it is in both. Its `PartialMask` has the paths of the secret fields, and the fields that are
  still public. With only `order.card` masked, a value that derives from `order.city` is shown. The empty path stands
  for the whole value.
* It is masked as a whole if it is only in "masked".

Two special sources mask more: `charge#` stands for the results of `charge` at all call sites, and `*` for everything.
"""

from __future__ import annotations

import logging
import re
import zlib
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, cast

from littlehorse._connection.admin.workflow_activation_pb2 import OperationOutcome
from littlehorse._values.converter import json_text
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.notes.secrets import (
    has_declared_secrets,
    parts_at,
    secret_contents,
    unserialized_contents,
    with_masked_paths,
    with_stars,
)
from littlehorse._values.raised.writer import text_of
from littlehorse.durable.activation.masks.fields import fields_read, partial_mask, without_columns
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.flows import FIELD_SEPARATOR, ITSELF, OPTIONS, Flows, Source, reply_to
from littlehorse.durable.format.notes import Fingerprint, Notes
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.options import RESULT
from littlehorse.durable.state import tracebacks
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK

MASKED_FAILURE = "_lh_is_masked"
"""Attribute of an exception that an operation has raised: whether its failure was masked."""

SourcesIn = Callable[[Flows], Iterable[Source] | None]
"""A function that looks up the sources of one value in the flows. It returns None if they are unknown."""

_EVERYTHING = "*"
"""The source of a masked value whose call site is unknown."""

_UNTRACED = "(untraced)"
"""The source of the worker's secrets and of private fields. No flow has it, so only fingerprints find them."""

_TEXTS_MAX = 32
"""Number of masked texts that a run recognises. Each takes a pass over each value."""

_TEXT = re.compile(r'"((?:[^"\\]|\\.)*+)"(:?)')
"""Matches a string in JSON. The second group has a colon if the string is a key."""
_TEXT_LENGTHS = range(12, 4_096)
"""The lengths of the texts that get a fingerprint. A shorter text may occur by chance, and a longer is slow to find."""


def _json(value: object) -> str | None:
    """Returns the JSON text of a value; None if it has none."""
    if isinstance(value, VariableValue):
        if value.json_obj or value.json_arr:
            return value.json_obj or value.json_arr
        value = value.str
    try:
        return json_text(value)
    except Exception:  # a serializer of a model may raise anything; the callers assume the worst
        return None


def _shown_text(shown: bytes) -> str | None:
    """Returns a JSON text that contains all texts of a serialized VariableValue."""
    value = VariableValue.FromString(shown)
    if value.WhichOneof("value") in ("bytes", "array", "map", "struct"):
        return _json(shown.decode(errors="replace"))  # protobuf writes texts as they are
    return _json(value)


def _fingerprint(text: str) -> Fingerprint:
    """Returns the first and last character, the length and a checksum: enough to find a text without storing it."""
    return [text[0], text[-1], len(text), zlib.crc32(text.encode(errors="replace"))]


def _occurs(fingerprint: Fingerprint, text: str) -> bool:
    """Returns whether a text contains the secret that a fingerprint stands for."""
    first, last, length, _ = cast(tuple[str, str, int, int], fingerprint)
    candidates = re.finditer(f"{re.escape(first)}(?=.{{{length - 2}}}{re.escape(last)})", text)
    return any(_fingerprint(text[found.start() : found.start() + length]) == fingerprint for found in candidates)


def _texts_in(value: object) -> Iterator[str]:
    """Yields the strings in the JSON of a value that are worth a fingerprint. Keys are not."""
    for found in _TEXT.finditer(_json(value) or ""):
        text, colon = found.groups()
        if len(text) in _TEXT_LENGTHS and not colon:
            yield text


def _at_any_call_site(source: Source) -> Source:
    """Returns `charge#` for `charge#3`."""
    return source.rstrip("0123456789")


def _sources_of_lines(lines: list[str], flows: Flows) -> list[Source] | None:
    """Returns the sources that the first line of frozen code among `lines` computes with; None if there is none."""
    return next((flows["lines"][line] for line in lines if line in flows["lines"]), None)


def _sources_of_result(flows: Flows) -> list[Source]:
    return flows["results"].get(str(scope.return_line), flows["results"][""])


def _sources_of_reply(request: str, flows: Flows) -> list[Source] | None:
    return flows["arguments"].get(reply_to(request), {}).get("", {}).get(OPTIONS)


def _sources_of_variable(name: str, flows: Flows) -> list[Source] | None:
    return flows["variables"].get(name)


class Masks:
    """The masked sources and texts of one run. They are kept in its `notes`, so they last across activations.

    The methods named `on_...` record the values that enter the run. The methods named `hides_...` decide whether a
    value that leaves the run must be masked.
    """

    def __init__(self, program: Program, notes: Notes) -> None:
        self._program = program
        self._notes = notes
        self._flows = program.bundle.lines["flows"]
        self._declared = program.facts["masked"]
        self._sources: set[str] = set()
        self.is_active = bool(self._declared) or "masked" in notes or "texts" in notes or "columns" in notes
        """False while nothing is masked, so that the activation need not ask about each value."""
        if program.encrypted_columns:
            self.hide_columns(program.encrypted_columns)
        if self.is_active:
            self._sources = {*notes.get("masked", ()), *self._declared} - {RESULT}
            if (
                notes.get("masked_in", program.bundle.code_digest) != program.bundle.code_digest
            ):  # after a migration, call sites have other numbers, so all results of these targets count as masked
                self._add(*(_at_any_call_site(source) for source in self._sources if "#" in source))
        if program.secret_texts:
            self._add(_UNTRACED)
            known = notes.setdefault("texts", [])
            fingerprints = (_fingerprint(json_text(text)[1:-1]) for text in program.secret_texts)
            known += [fingerprint for fingerprint in fingerprints if fingerprint not in known]

    @property
    def has_sources(self) -> bool:
        """Whether any value of the run is masked."""
        return bool(self._sources)

    def _add(self, *sources: str) -> None:
        """Masks sources as a whole, and drops their partial masks. A caller may set a new partial mask afterwards."""
        self.is_active = True
        self._sources.update(sources)
        for source in sources:
            self._notes.get("partly", {}).pop(source, None)
        self._notes["masked"] = sorted(self._sources)
        self._notes["masked_in"] = self._program.bundle.code_digest

    def _add_partly(self, source: Source, value: VariableValue) -> bool:
        """Records a source whose value has masked fields. Returns False if it must be masked as a whole."""
        earlier = self._notes.get("partly", {}).get(source)
        if "by_field" not in self._flows or (source in self._sources and earlier is None):
            return False
        mask = partial_mask(source, value, self._flows["by_field"], earlier)
        if mask is not None:
            self._add(source)  # a worker of an earlier release ignores "partly", and masks the whole source
            self._notes.setdefault("partly", {})[source] = mask
            self._add_texts(secret_contents(value))
        return mask is not None

    def _add_unserialized(self, value: VariableValue) -> bool:
        """Records the excluded and private fields of a value by their texts. Returns False if it has other secrets."""
        contents = unserialized_contents(value)
        if contents:
            self._add(_UNTRACED)
            self._add_texts(contents)
        return bool(contents) and not has_declared_secrets(value)

    def hide_columns(self, names: set[str]) -> None:
        """Records the names of database columns that Variables must mask in every ORM row, as they are secret."""
        if names:
            self.is_active = True
            self._notes["columns"] = sorted(names.union(self._notes.get("columns", ())))

    def on_masked_fields(self, name: str, value: VariableValue) -> None:
        """Records that an input or a variable with masked fields has arrived."""
        if not (self._add_unserialized(value) or self._add_partly(name, value)):
            self.on_variable(name, value)

    def _add_texts(self, value: object) -> None:
        known = self._notes.setdefault("texts", [])
        for text in _texts_in(value):
            if len(known) >= _TEXTS_MAX:
                break
            fingerprint = _fingerprint(text)
            if fingerprint not in known:
                known.append(fingerprint)

    def on_variable(self, name: str, value: object) -> None:
        """Records that a masked input or variable has arrived."""
        is_named = name in self._program.facts["variables"].values()
        self._add(*([name] if is_named else self._flows["unnamed"]))
        self._add_texts(value)

    def on_unknown_call_site(self) -> None:
        """Records that a masked value has arrived, which any other value may derive from."""
        self._add(_EVERYTHING)

    def on_public(self, value: object) -> None:
        """Records that a value has arrived without a mask, so that its texts are no secrets."""
        if known := self._notes.get("texts"):
            text = _json(value) or ""
            known[:] = [fingerprint for fingerprint in known if not _occurs(fingerprint, text)]

    def on_outcome(self, outcome: OperationOutcome) -> None:
        """Records what an operation has given."""
        if not outcome.is_masked:
            self.on_public(outcome.value)
            return
        if outcome.is_partly_masked and self._add_unserialized(outcome.value):
            return
        sources = self._sources_of_outcome(outcome)
        is_known = len(sources) == 1 and sources[0] in self._flows["arguments"]
        if outcome.is_partly_masked and is_known and self._add_partly(sources[0], outcome.value):
            return
        has_failed = outcome.kind != OperationOutcome.FINISHED
        if not has_failed and set(sources).isdisjoint(self._flows.get("partly_masked", ())):
            self._add_texts(outcome.value)
        if not has_failed and outcome.value.WhichOneof("value") is None:  # nothing else can hold a part of None
            sources = [source for source in sources if source in self._flows["arguments"]]
        prefix = "!" if has_failed else ""
        self._add(*(prefix + source if source in self._flows["arguments"] else _EVERYTHING for source in sources))

    def _sources_of_outcome(self, outcome: OperationOutcome) -> list[Source]:
        for name, node in self._program.facts["nodes"].items():
            if outcome.node_name in (name, node["awaited"]):
                return [self.source_of(name)]
        return self._flows["unnamed"]

    def source_of(self, node: str) -> str:
        """Returns the source that stands for the result of a node: `TARGET#SITE`, or `#SITE` if the flows lack that."""
        facts = self._program.facts["nodes"][node]
        place = "" if facts["place"] is None else facts["place"]
        named = f"{facts['target']}#{place}"
        return named if named in self._flows["arguments"] else f"#{place}"

    def _is_masked(self, source: Source) -> bool:
        """Returns whether a source has had a masked value. A field of a partly masked source may still be public."""
        root = source.removeprefix(ITSELF).partition(FIELD_SEPARATOR)[0]
        if "#" in root and _at_any_call_site(root) in self._sources:
            return True
        mask = self._notes.get("partly", {}).get(root)
        return root in self._sources and (mask is None or source not in mask["public"])

    def _derives_from_masked(self, sources: Iterable[Source] | None) -> bool:
        if sources is None:  # it may derive from any source, but a secret without one is found only by its text
            return bool(self._sources - {_UNTRACED})
        return _EVERYTHING in self._sources or any(map(self._is_masked, sources))

    def _hides(self, sources_in: SourcesIn, value: object, shown: bytes | None = None) -> bool:
        """Returns whether a value derives from a masked source, or contains a masked text.

        If a source is only partly masked, the finer flows `by_field` are consulted too. They can clear a value that the
        ordinary flows suspect, but never mask a further value.
        """
        if not self._sources:
            return False
        by_field = self._flows.get("by_field") if self._notes.get("partly") else None
        derivations = filter(None, (self._flows, by_field))
        is_derived = all(self._derives_from_masked(sources_in(flows)) for flows in derivations)
        return is_derived or self._has_masked_text(value, shown)

    def _has_masked_text(self, value: object, shown: bytes | None = None) -> bool:
        """Returns whether the JSON of a value contains a masked text.

        If the value has no JSON, the serialized VariableValue `shown` is searched instead. A value that cannot be
        searched at all counts as masked.
        """
        if not (fingerprints := self._notes.get("texts")):
            return False
        text = _json(value)
        if text is None and shown is not None:
            text = _shown_text(shown)
        return text is None or any(_occurs(fingerprint, text) for fingerprint in fingerprints)

    def _with_masked_fields(self, sources_in: SourcesIn, written: bytes) -> bytes | None:
        """Returns a serialized value with only some fields masked; None if it must be masked as a whole.

        If only `order.card` is masked, `ship(order)` can show the rest of the order. That is safe only if the value is
        the partly masked source itself, derives from no other masked source, and still has the masked fields at their
        paths.
        """
        masks = {ITSELF + root: mask for root, mask in self._notes.get("partly", {}).items()}
        sources = sources_in(self._flows["by_field"]) if masks and "by_field" in self._flows else None
        if sources is None:
            return None
        # These are the partly masked sources that the value may be itself. After a migration, a result counts as
        # masked as a whole.
        own = {
            source
            for source in sources
            if source in masks and not ("#" in source and _at_any_call_site(source[1:]) in self._sources)
        }
        if self._derives_from_masked(set(sources) - own):
            return None
        paths = [path for source in sorted(own) for path in masks[source]["hidden"]]
        if [] in paths:  # the empty path masks the whole value
            return None
        data = data_of_message(VariableValue.FromString(written))
        has_other_shape = data is not None and not all(list(parts_at(data, path)) for path in paths)
        return (
            None
            if has_other_shape or self._has_masked_text(with_stars(data, paths))
            else with_masked_paths(written, paths)
        )

    def hides_argument(self, node: str, name: str | int, value: object) -> bool:
        """Returns whether an argument of an operation is masked."""
        return bool(self._sources) and self._hides(partial(self._sources_of_argument, node, name), value)

    def hides_derived(self, sources: Iterable[Source], value: object) -> bool:
        """Returns whether a value is masked that may derive from these sources, whichever of their fields it has."""
        return bool(self._sources) and (self._derives_from_masked(sources) or self._has_masked_text(value))

    def hides_parts(self, variable: str | None, parts: object) -> bool:
        """Returns whether parts of a variable may be masked. `variable` is None for one of a helper."""
        sources = None if variable is None else self._flows["variables"].get(variable)
        return "columns" in self._notes or variable in self._sources or self._hides(lambda _: sources, parts)

    def on_masked_result(self, node: str) -> None:
        """Records that the worker has added a masked value to the result of an operation."""
        self._add(self.source_of(node))

    def sources_of_argument(self, node: str, name: str) -> list[Source] | None:
        """Returns the sources from which an argument of a node derives; None if they are unknown."""
        return self._sources_of_argument(node, name, self._flows)

    def shown_argument(self, node: str, name: str, value: object, written: bytes) -> tuple[bytes, bool]:
        """Returns a serialized value of a signed form with its masked fields, and whether it is masked as a whole."""
        if "columns" in self._notes:
            written = without_columns(value, written, self._notes["columns"])
        return self.masked_argument(node, name, written) if self.hides_argument(node, name, value) else (written, False)

    def masked_argument(self, node: str, name: str, written: bytes) -> tuple[bytes, bool]:
        """Masks the secret fields of an argument for which `hides_argument` is true.

        Returns the serialized argument, and whether it must be masked as a whole instead.
        """
        partly = self._with_masked_fields(partial(self._sources_of_argument, node, name), written)
        return (written, True) if partly is None else (partly, False)

    def _sources_of_argument(self, node: str, name: str | int, flows: Flows) -> list[Source] | None:
        """Returns the sources from which an argument of a node derives; None if they are unknown.

        If the flows do not know the current line or the parameter, the result covers all lines or all parameters.
        """
        by_line = flows["arguments"].get(self.source_of(node), {})
        if not by_line:
            return None
        line = self._line_of_workflow()
        calls = [by_line[line]] if line in by_line else by_line.values()
        sources: list[Source] = []
        for parameters in calls:
            for parameter, its_sources in parameters.items():
                if parameter == name or name not in parameters:
                    sources += its_sources
        return sources

    def _line_of_workflow(self) -> str | None:
        """Returns the line at which the workflow function waits, if its own branch is running."""
        if scope.task is None or scope.task is not scope.loop.main:
            return None
        frame: Any = scope.task.coroutine
        return str(self._program.line(frame.step.__code__, frame.pc)) if hasattr(frame, "pc") else None

    def shown_variable(self, name: str, value: object, shown: bytes) -> tuple[bytes, bool]:
        """Returns a serialized variable with its secret fields masked, and whether it must be masked as a whole.

        A variable that was masked as a whole stays masked for the rest of the run.
        """
        if "columns" in self._notes:
            shown = without_columns(value, shown, self._notes["columns"])
        if name in self._sources and name not in self._notes.get("partly", ()):
            self._add_texts(value if name in self._declared else None)
            return shown, True
        sources_in = partial(_sources_of_variable, name)
        if not self._hides(sources_in, value, shown):
            return shown, False
        partly = self._with_masked_fields(sources_in, shown)
        if partly is not None:
            return partly, False
        self._mask_variable(name)
        return shown, True

    def _mask_variable(self, name: str) -> None:
        """Masks a variable for the rest of the run.

        If the flows by field explain why it is masked, they also track each field that the code reads from it. So these
        fields are not masked merely because they come from this variable.
        """
        masks = self._notes.get("partly", {})
        earlier = masks.get(name)
        by_field = self._flows.get("by_field") if masks else None
        origins = set(by_field["variables"].get(name, ()) if by_field else ()) - {ITSELF + name}
        self._add(name)
        if by_field and self._derives_from_masked(origins):
            masks[name] = {"hidden": [[]], "public": earlier["public"] if earlier else fields_read(name, by_field)}

    def hides_result(self, value: object) -> bool:
        """Returns whether the result of the run is masked."""
        return RESULT in self._declared or self._hides(_sources_of_result, value)

    def hides_reply(self, request: str, value: object) -> bool:
        """Returns whether the result of the handler of a request is masked."""
        return self._hides(partial(_sources_of_reply, request), value)

    def hides_text(self, lines: Iterable[str], text: str) -> bool:
        """Returns whether a logged text is masked. `lines` is the call stack as FILE:LINE, the innermost first."""
        return self._hides(partial(_sources_of_lines, list(lines)), text)

    def is_in_source(self, text: str) -> bool:
        """Returns whether the code of the workflow has a text, which is then no secret."""
        return self._program.mentions(text)

    def hides_error(self, error: BaseException) -> bool:
        """Returns whether an exception must be masked.

        That is so for the masked failure of an operation, for an exception that contains a masked text, and for an
        exception from a line that computes with a masked value, which it may quote.
        """
        if isinstance(error, BaseExceptionGroup) and any(map(self.hides_error, error.exceptions)):
            return True
        if not self._sources:
            return False
        locations = (f"{file}:{line}" for file, line, _ in reversed(tracebacks.entries_of(error.__traceback__)))
        sources = partial(_sources_of_lines, list(locations))
        # The line does not matter for an exception that cannot quote its values: the failure of an operation, a
        # Fault, or an exception without arguments and attributes.
        is_plain = MASKED_FAILURE in vars(error) or isinstance(error, Fault) or not (error.args or vars(error))
        said = [text_of(error), *(part for part in (*error.args, *vars(error).values()) if isinstance(part, str))]
        return bool(vars(error).get(MASKED_FAILURE)) or self._hides((lambda _: ()) if is_plain else sources, said)


def _without_masked_text(record: logging.LogRecord) -> bool:
    """Replaces an exception that the machine logs in an activation by its class, if the run has masked values."""
    masks = getattr(getattr(scope, "host", None), "masks", None)
    error = record.exc_info and record.exc_info[1]
    if masks is not None and masks.has_sources and isinstance(error, BaseException):
        record.msg = f"{record.msg}: {type(error).__name__}: {MASK}"
        record.exc_info = None
    return True


for _name in ("asyncio", "littlehorse.workflow"):
    logging.getLogger(_name).addFilter(_without_masked_text)
