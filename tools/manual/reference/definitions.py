"""Describes a function, a class or a constant of the SDK in Markdown.

Griffe reads the source instead of the imported objects, so annotations and defaults appear as they were written, and
the pages are the same on every version of Python.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from functools import cache
from itertools import groupby

import griffe

from tools.manual.pages import ROOT
from tools.manual.reference.page import escape, wrap

# A longer signature gets a line for each parameter, so that it fits on a page without scrolling.
_SIGNATURE_LENGTH_MAX = 88
_RULE = r"(?:\d\d/)?(?!UTF|SHA|ISO)[A-Z]{1,4}-\d+[a-z]?"
# Docstrings cite rules of the specification for contributors, as in "(09/PY-34, PY-35)".
_CITATION = re.compile(rf"\s\({_RULE}(?:(?:,|\sto|\sand)\s{_RULE})*\)")
_STARS = {griffe.ParameterKind.var_positional: "*", griffe.ParameterKind.var_keyword: "**"}


def describe(module: str, name: str) -> Iterator[str]:
    """Yields the blocks for a public name, including those for the members of a class."""
    definition = _resolve(_package().modules_collection[f"{module}.{name}"])
    yield f"## `{name}`"
    yield from _declaration_and_text(name, definition)
    if isinstance(definition, griffe.Class):
        yield from _members(name, definition)


@cache
def _package() -> griffe.Object:
    return _resolve(griffe.load("littlehorse", search_paths=[ROOT / "python"], allow_inspection=False))


def _resolve(found: griffe.Object | griffe.Alias) -> griffe.Object:
    return found.final_target if isinstance(found, griffe.Alias) else found


def _members(class_name: str, cls: griffe.Class) -> Iterator[str]:
    """Lists the attributes without a docstring together, and gives every other public member a heading."""
    members = cls.members | cls.inherited_members
    public = {name: _resolve(member) for name, member in members.items() if not name.startswith("_")}
    listed = [name for name, member in public.items() if _is_bare_attribute(member)]
    if listed:
        declarations = (f"`{_declaration(name, public[name])}`" for name in listed)
        yield wrap(f"Attributes: {', '.join(declarations)}.")
    for name, member in public.items():
        if name not in listed:
            yield f"### `{class_name}.{name}`"
            yield from _declaration_and_text(name, member)


def _is_bare_attribute(member: griffe.Object) -> bool:
    return member.is_attribute and member.docstring is None and "property" not in member.labels


def _declaration_and_text(name: str, definition: griffe.Object) -> Iterator[str]:
    declaration = _declaration(name, definition)
    if declaration != name:
        yield f"```python\n{declaration}\n```"
    if isinstance(definition, griffe.Class):
        bases = [f"`{base}`" for base in definition.bases if not str(base).startswith(("_", "Generic["))]
        if bases:
            yield f"Inherits from {', '.join(bases)}."
    yield from _docstring(definition)
    if "__init__" in definition.members:
        yield from _docstring(_resolve(definition.members["__init__"]))


def _declaration(name: str, definition: griffe.Object) -> str:
    if isinstance(definition, griffe.Class):
        return _signature(f"class {name}", list(definition.parameters)[1:], "").removesuffix("()")
    if isinstance(definition, griffe.Function):
        return _function(name, definition)
    assert isinstance(definition, griffe.Attribute), definition
    annotation = f": {definition.annotation}" if definition.annotation else ""
    value = f" = {definition.value}" if name.isupper() and definition.value else ""
    return name + annotation + value


def _function(name: str, function: griffe.Function) -> str:
    decorators = [str(decorator.value).rpartition(".")[2] for decorator in function.decorators]
    shown = ("classmethod", "staticmethod", "contextmanager", "asynccontextmanager")
    lines = [f"@{decorator}" for decorator in decorators if decorator in shown]
    parameters = list(function.parameters)
    if isinstance(function.parent, griffe.Class) and "staticmethod" not in decorators:
        del parameters[0]
    keyword = "async def" if "async" in function.labels else "def"
    result = f" -> {function.returns}" if function.returns else ""
    return "\n".join([*lines, _signature(f"{keyword} {name}", parameters, result)])


def _signature(beginning: str, parameters: list[griffe.Parameter], result: str) -> str:
    parts = [_parameter(parameter) for parameter in parameters]
    kinds = [parameter.kind for parameter in parameters]
    if griffe.ParameterKind.keyword_only in kinds and griffe.ParameterKind.var_positional not in kinds:
        parts.insert(kinds.index(griffe.ParameterKind.keyword_only), "*")
    if griffe.ParameterKind.positional_only in kinds:
        parts.insert(kinds.count(griffe.ParameterKind.positional_only), "/")
    line = f"{beginning}({', '.join(parts)}){result}"
    if len(line) <= _SIGNATURE_LENGTH_MAX:
        return line
    return "\n".join([f"{beginning}(", *(f"    {part}," for part in parts), f"){result}"])


def _parameter(parameter: griffe.Parameter) -> str:
    annotated = f"{parameter.name}: {parameter.annotation}" if parameter.annotation else parameter.name
    if parameter.kind in _STARS:
        return _STARS[parameter.kind] + annotated
    return annotated if parameter.default is None else f"{annotated} = {parameter.default}"


def _docstring(definition: griffe.Object) -> Iterator[str]:
    if definition.docstring is None:
        return
    # Docstrings describe only the parameters that need it, about which Griffe would warn.
    for section in griffe.parse_google(definition.docstring, warnings=False):
        if isinstance(section, griffe.DocstringSectionText):
            yield from _text(section.value)
        elif isinstance(section, griffe.DocstringSectionParameters | griffe.DocstringSectionAttributes):
            yield "\n".join(wrap(f"* `{item.name}`: {_prose(item.description)}") for item in section.value)
        else:
            raise ValueError(f"The docstring of {definition.path} has a section other than Args and Attributes")


def _text(text: str) -> Iterator[str]:
    for is_example, paragraphs in groupby(text.split("\n\n"), key=lambda paragraph: paragraph.startswith("    ")):
        if is_example:
            example = textwrap.dedent("\n\n".join(paragraphs))
            yield f"```python\n{example}\n```"
        else:
            yield from (wrap(_prose(paragraph)) for paragraph in paragraphs)


def _prose(text: str) -> str:
    return escape(_CITATION.sub("", text))
