"""Writes the rows of a stored constant much as Python would, without building its objects."""

from __future__ import annotations

from collections.abc import Callable

from littlehorse.durable.format.nodes import TASK
from littlehorse.durable.format.rows import NAMED, ConstantRows, Part


class ConstantText:
    """The text of one constant. `name_of` describes the objects that its rows refer to by name."""

    def __init__(self, rows: ConstantRows, name_of: Callable[[str], str]) -> None:
        self._unwritten = dict(enumerate(rows, 1))
        self._rows = rows
        self._name_of = name_of

    def write(self) -> str:
        """Returns the text of the value.

        Rows that the value does not refer to are appended, because a worker loads them too.
        """
        texts = [self._text([1]).removeprefix("[").removesuffix("]")]
        while self._unwritten:
            texts.append(self._text([next(iter(self._unwritten))]))
        return "; ".join(texts)

    def _text(self, part: Part) -> str:
        match part:
            case [int(number)]:
                # A row is written once, since rows may form cycles.
                return self._text(self._unwritten.pop(number)) if number in self._unwritten else "..."
            case [tag, str(name)] if tag == NAMED:
                return self._name_of(name)
            case ["str", str(text)]:
                return repr(text)
            case ["list", *items]:
                return f"[{self._items(items)}]"
            case ["tuple", *items]:
                return f"({self._items(items)}{',' if len(items) == 1 else ''})"
            case ["set", *items] if items:
                return f"{{{self._items(items)}}}"
            case ["dict", *items]:
                pairs = zip(items[::2], items[1::2], strict=True)
                return "{" + ", ".join(f"{self._text(key)}: {self._text(value)}" for key, value in pairs) + "}"
            case ["instance", cls, *items]:
                pairs = zip(items[::2], items[1::2], strict=True)
                return self._instance(self._text(cls), {plain_name(str(name)): value for name, value in pairs})
            case ["annotation", origin, *arguments]:
                return f"{self._text(origin)}[{self._items(arguments)}]"
            case [str(tag), *items]:
                return f"{plain_name(tag)}({self._items(items)})"
        return repr(part)

    def _items(self, parts: list[Part]) -> str:
        return ", ".join(map(self._text, parts))

    def _instance(self, cls: str, attributes: dict[str, Part]) -> str:
        if cls == "_rt_.Definition":
            return self._signature(attributes)
        return f"{cls}({', '.join(f'{name}={self._text(value)}' for name, value in attributes.items())})"

    def _signature(self, attributes: dict[str, Part]) -> str:
        """Describes a task or a workflow that the code calls. A version stores only its name, signature and options."""
        parameters = []
        for parameter in self._members(attributes["parameters"]):
            name, _kind, _input_name, *annotation_and_default = self._members(parameter)
            parameters.append(f"{plain_name(str(name))}: {' = '.join(map(self._text, annotation_and_default))}")
        kind = "task" if attributes["kind"] == TASK else "workflow"
        text = (
            f"{kind} {self._text(attributes['name'])} ({', '.join(parameters)}) -> {self._text(attributes['result'])}"
        )
        options = self._members(attributes["options"])
        return f"<{text} with {self._items(options)}>" if options else f"<{text}>"

    def _members(self, part: Part) -> list[Part]:
        """Returns the items of a tuple. Raises ValueError for anything else."""
        match part:
            case [int(number)]:
                self._unwritten.pop(number, None)
                return self._members(self._rows[number - 1])
            case ["tuple", *items]:
                return items
        raise ValueError(f"{part!r} is no tuple")


def plain_name(name: str) -> str:
    """Returns a stored name as it is, or in quotes if it could be taken for other code."""
    return name if all(character.isalnum() or character in "_.-:<>" for character in name) else repr(name)
