"""Describes the units of a bundle as the modules of a program: their global names, and their definitions."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from littlehorse.durable.deploying.review.constants import ConstantText, plain_name
from littlehorse.durable.deploying.review.definitions import source_of
from littlehorse.durable.format.rows import ConstantRows
from littlehorse.durable.format.trees import tree_of
from littlehorse.durable.format.units import DefinitionUnit, Entry, StoredNamespace, StoredUnit, unit_entry

FROM_WORKER = "<worker>"
"""Stands for the module of the objects that a worker imports, or takes from its own program."""


class Paragraph(NamedTuple):
    """An assignment or a definition. `module` is empty for an object that no global name stands for."""

    module: str
    text: str


class Units:
    """The units of one bundle. `data` has the rows of its computed constants."""

    def __init__(
        self, units: list[StoredUnit], namespaces: list[StoredNamespace], data: dict[Entry, ConstantRows]
    ) -> None:
        self._units = {unit_entry(index): unit for index, unit in enumerate(units)}
        self._namespaces = namespaces
        self._data = data
        self._globals: dict[Entry, tuple[str, str]] = {}
        """The module and the name of a global that refers to each unit, if there is such a global."""
        for namespace in namespaces:
            for name, entry in namespace["names"].items():
                self._globals.setdefault(entry, (namespace["module"], name))
        self._homes = {entry: self._home(entry, unit) for entry, unit in self._units.items()}
        self._name_counts = Counter(self._homes.values())

    def _home(self, entry: Entry, unit: StoredUnit) -> tuple[str, str]:
        """Returns the module of a unit, and its name there."""
        if unit["kind"] == "import":
            return unit["module"], unit["path"]
        if unit["kind"] == "live":
            return unit["module"], unit["name"]
        if (unit["kind"] == "function" or unit["kind"] == "class") and "qualname" in unit:
            return self._namespaces[unit["namespace"]]["module"], unit["qualname"]
        return self._globals.get(entry, ("", entry))

    def name_of(self, entry: Entry, inside: str = "") -> str:
        """Returns a unique name for an entry, as the code in the module `inside` would write it."""
        if entry not in self._homes:
            return plain_name(entry.replace("rt:", "_rt_.", 1))
        module, name = self._homes[entry]
        is_foreign = self._units[entry]["kind"] in ("import", "live")
        if self._name_counts[module, name] > 1:
            name += f"<{entry}>"
        if module == ("builtins" if is_foreign else inside):
            return plain_name(name or module)
        return plain_name(f"{module}.{name}".strip("."))

    def constant(self, rows: ConstantRows, inside: str = "") -> str:
        """Returns the text of a value."""
        return ConstantText(rows, lambda entry: self.name_of(entry, inside)).write()

    def paragraphs(self) -> Iterator[Paragraph]:
        """Yields an assignment for each global whose name differs from that of its unit, and then each unit."""
        for namespace in self._namespaces:
            module = namespace["module"]
            for name, entry in namespace["names"].items():
                if (meant := self.name_of(entry, module)) not in (name, _as_written(name)):
                    yield Paragraph(module, f"{_as_written(name)} = {meant}")
        for entry, unit in self._units.items():
            yield self._paragraph(entry, unit)

    def _paragraph(self, entry: Entry, unit: StoredUnit) -> Paragraph:
        module = self._homes[entry][0]
        name = self.name_of(entry, module)
        if unit["kind"] == "import" or unit["kind"] == "live":
            return Paragraph(FROM_WORKER, name)
        if unit["kind"] == "function" or unit["kind"] == "class" or unit["kind"] == "type":
            return self._definition(entry, unit)
        if unit["kind"] == "member":
            return Paragraph(module, f"{name} = {self.name_of(unit['owner'], module)}.{plain_name(unit['name'])}")
        values = [self.constant(rows, module) for rows in (unit.get("rows"), self._data.get(entry)) if rows]
        if unit["kind"] == "decorated":
            arguments = [self.name_of(unit["function"], module), *values]
            arguments += (f"{plain_name(option)}={value!r}" for option, value in (unit["options"] or {}).items())
            values = [f"{self.name_of(unit['decorator'], module)}({', '.join(arguments)})"]
        return Paragraph(module, f"{name} = {'; '.join(values)}")

    def _definition(self, entry: Entry, unit: DefinitionUnit) -> Paragraph:
        namespace = self._namespaces[unit["namespace"]]
        module = namespace["module"]
        name = self.name_of(entry, module)
        names = {stored: _as_written(stored) for stored in namespace["names"]}
        names |= {other: self.name_of(other) for other, stored in self._units.items() if stored["kind"] == "live"}
        source = source_of(tree_of(unit["tree"], itertools.repeat(1)), names)
        has_name = any(head in source for head in (f"def {name}(", f"class {name}(", f"class {name}:"))
        lines = [source] if has_name else [f"# {name}", source]
        if unit["kind"] != "type":
            for attribute, value in unit.get("attributes", {}).items():
                lines.append(f"{name}.{plain_name(attribute)} = {self.name_of(value, module)}")
        return Paragraph(module, "\n".join(lines))


def _as_written(name: str) -> str:
    """Reverses the renaming of `asyncio.sleep` to `asyncio__sleep`."""
    return plain_name(name if name.startswith("_") or name.endswith("_") else name.replace("__", "."))
