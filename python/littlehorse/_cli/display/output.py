"""Prints the results of commands: tables for people, protobuf JSON for programs (08/K-2)."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct

from littlehorse._connection.admin.struct_form import has_struct_form, to_struct
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.display.terminal import (
    ANYWHERE,
    Screen,
    columns,
    heading,
    one_line,
    status,
    truncate,
    visible,
    wrap,
)
from littlehorse._text.digits import dump_with_digits

# Longer cells are truncated in tables. JSON contains everything.
CELL_LENGTH_MAX = 60
# Minimum width to which cells are truncated on a narrow terminal.
CELL_LENGTH_MIN = 7
# Ids that people copy into their next command are never truncated.
IDS = ("WF RUN", "TASK RUN", "USER TASK RUN", "NODE RUN", "GUID", "SCHEDULE", "REPAIR", "JOB", "NAME", "KEY", "BACKUP")

# Characters that are valid in JSON, but that a terminal interprets. They occur in strings only.
_CONTROL_CHARACTERS = re.compile(r"[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")


def short_text(text: str) -> str:
    """Returns a value as part of a sentence."""
    return truncate(one_line(text), CELL_LENGTH_MAX)


# The dashboard's names for the contract's fields and columns.
# None of them can be the name of a variable, which may be a heading too.
_LABELS = {
    "WfRun": "Run",
    "WfSpec": "Workflow",
    "NodeRun": "Id",
    "Node": "Step",
    "TaskRun": "Task id",
    "TaskDef": "Task",
    "UserTaskRun": "User task",
    "Arrived": "Started",
    "Matures": "Until",
    "WF RUN": "RUN",
    "WF SPEC": "WORKFLOW",
    "TASK RUN": "TASK ID",
    "TASK DEF": "TASK",
    "USER TASK RUN": "USER TASK",
    "USER TASK DEF": "FORM",
    "STRUCT DEF": "STRUCT",
    "EXTERNAL EVENT DEF": "EVENT",
    "WORKFLOW EVENT DEF": "EVENT",
}


def label(name: str) -> str:
    """Returns the name of a field or a column, given that of the contract."""
    return _LABELS.get(name, name)


@dataclass(slots=True)
class Table:
    """Rows under headings, with aligned columns. If they do not fit the terminal, each row becomes a `FieldList`."""

    headings: Sequence[str]
    rows: list[list[str]] = field(default_factory=list)
    # Number of columns, from the last one, that are omitted before others are truncated.
    extras: int = 0
    # Headings of further columns that are never truncated.
    complete: Sequence[str] = ()

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the table as text, or "(none)" if it is empty."""
        if not self.rows:
            return "(none)"
        rows = [[one_line(cell) for cell in row] for row in self.rows]
        widths = self._widths(rows, screen.width)
        if self.extras and widths != self._widths(rows, None):
            rest = [row[:-1] for row in self.rows]
            return Table(self.headings[:-1], rest, self.extras - 1, self.complete).render(screen)
        if widths is None:
            return "\n\n".join(
                FieldList(list(zip(self.headings, row, strict=True))).render(screen) for row in self.rows
            )
        lines = [[heading(label(name)) for name in self.headings]]
        for row in rows:
            lines.append(
                [
                    status(cell) if name == "STATUS" else truncate(cell, width)
                    for name, cell, width in zip(self.headings, row, widths, strict=True)
                ]
            )
        return screen.finish("\n".join(_aligned(line, widths) for line in lines))

    def _widths(self, rows: list[list[str]], space: int | None) -> list[int] | None:
        """Returns the width of each column; None if the table does not fit into `space`."""
        widths, whole = [], (*IDS, *self.complete)
        for number, name in enumerate(self.headings):
            longest = max(columns(status_word(row[number]) if name == "STATUS" else row[number]) for row in rows)
            widths.append(max(len(label(name)), longest if name in whole else min(longest, CELL_LENGTH_MAX)))
        excess = 0 if space is None else sum(widths) + 2 * (len(widths) - 1) - space
        # The last columns have the longest texts, and it matters least that these are complete.
        for number in reversed(range(len(widths))):
            name = self.headings[number]
            if excess > 0 and name not in whole and name != "STATUS":
                reduction = min(excess, max(0, widths[number] - max(len(label(name)), CELL_LENGTH_MIN)))
                widths[number] -= reduction
                excess -= reduction
        return None if excess > 0 else widths


@dataclass(slots=True)
class FieldList:
    """Names and values of one object, one per line. Empty values are omitted."""

    pairs: list[tuple[str, str]]

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the fields as text."""
        shown = [(label(name), value) for name, value in self.pairs if value]
        width = max((len(name) for name, _ in shown), default=0)
        space = None if screen.width is None else max(CELL_LENGTH_MIN, screen.width - width - 2)
        lines = []
        for name, value in shown:
            text = status(value) if name.upper() == "STATUS" else visible(value)
            first, *more = [piece for line in text.split("\n") for piece in wrap(line, space)]
            lines.append(f"{heading(name)}{' ' * (width - len(name))}  {first}")
            lines.extend(" " * (width + 2) + line for line in more)
        return screen.finish("\n".join(lines))


@dataclass(slots=True)
class Sentences:
    """Sentences, each on a line of its own."""

    lines: list[str]

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the sentences as text."""
        return screen.finish("\n".join(piece for line in self.lines for piece in wrap(visible(line), screen.width)))


class Block(Protocol):
    """A part of the output for people."""

    def render(self, screen: Screen = ANYWHERE) -> str:
        """Returns the text, without a newline at its end."""
        ...


@dataclass(slots=True)
class CommandResult:
    """The result of a command: the response itself, and blocks that show it to people, separated by empty lines.

    `message` contains several responses by name if the command calls several RPCs. `details` are the objects
    behind the table, if the response lacks them; the JSON includes them. `next_page` says how
    to continue a list; it is printed to standard error, so that a pipe gets only the table.
    """

    message: Message | Mapping[str, Message]
    blocks: Sequence[Block]
    note: str = ""
    exit_code: int = 0
    next_page: str = ""
    details: Sequence[Message] | None = None


def struct_of(content: Mapping[str, Any]) -> Struct:
    """Returns JSON data as the message of a result that is not the response of an RPC."""
    message = Struct()
    message.update(content)
    return message


def print_result(result: CommandResult, form: str) -> None:
    """Prints the result as "table" or "json" on standard output."""
    screen = Screen.of(sys.stdout)
    if form == "json":
        print(json_for(screen, _json_content(result)))
        return
    pieces = [block.render(screen) for block in result.blocks]
    if text := "\n\n".join([*pieces, screen.finish(visible(result.note))] if result.note else pieces):
        print(text, flush=True)
    if result.next_page:
        print(result.next_page, file=sys.stderr)


def json_for(screen: Screen, content: Any) -> str:
    """Returns JSON in which escapes replace the characters that the encoding of the output lacks."""
    text = _text(content)
    return text if "utf" in screen.encoding.lower() else _escaped(text, re.compile(r"[^\x00-\x7f]"))


def to_json(message: Message) -> str:
    """Returns protobuf JSON: lowerCamelCase, indented by two spaces, with unset fields (08/K-2)."""
    return _text(_content(message))


def _json_content(result: CommandResult) -> dict[str, Any]:
    # The type must be checked first, because a Struct is also a Mapping.
    if not isinstance(result.message, Message):
        return {name: _content(message) for name, message in result.message.items()}
    content = _content(result.message)
    if result.details is not None:
        content["details"] = [_content(message) for message in result.details]
    return content


def _text(content: Any) -> str:
    try:
        text = json.dumps(content, indent=2, ensure_ascii=False)
    except TypeError:  # a result has a long number
        text = dump_with_digits(content, indent=2, ensure_ascii=False)
    return _escaped(text, _CONTROL_CHARACTERS)


def _escaped(text: str, characters: re.Pattern[str]) -> str:
    return characters.sub(lambda found: json.dumps(found[0])[1:-1].replace("\x7f", "\\u007f"), text)


def _content(message: Message) -> dict[str, Any]:
    if has_struct_form(type(message)):
        message = to_struct(message)
    content: dict[str, Any] = MessageToDict(message, always_print_fields_with_no_presence=True)
    return _with_integers(content) if isinstance(message, Struct) else content


def _with_integers(value: Any) -> Any:
    """Converts whole floats to integers and sorts names, because a Struct has only floats, and no order."""
    if isinstance(value, dict):
        return {name: _with_integers(inner) for name, inner in sorted(value.items())}
    if isinstance(value, list):
        return [_with_integers(inner) for inner in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _aligned(cells: list[str], widths: list[int]) -> str:
    padded = (cell + " " * (width - columns(cell)) for cell, width in zip(cells, widths, strict=True))
    return "  ".join(padded).rstrip()
