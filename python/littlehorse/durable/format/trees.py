"""Converts syntax trees to JSON that is the same on every Python version, and back.

    x + 1       {"": "BinOp", "left": {"": "Name", "id": "x"}, "op": {"": "Add"}, "right": {"": "Constant", "value": 1}}

The key `""` has the class of a node, and `"#"` the first line that a function's code gets: see `FUNCTION_LINE`. Empty
fields are left out, so that the fields which later Python versions add change no digest. The lines of the nodes go into
a list of their own, so that a comment above a function changes no digest either.
"""

from __future__ import annotations
import __future__

import ast
import marshal
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from types import CodeType
from typing import NamedTuple, Union, cast

from littlehorse.durable.format.breakpoints import stop_once_per_line
from littlehorse.durable.format.corrections import correct
from littlehorse.durable.format.line_tables import with_real_lines

_Field = Union["TreeData", list["_Field"], str, int, bool, None]
TreeData = dict[str, _Field]

_CLASS, _FIRST_LINE = "", "#"
_LISTS = frozenset((
    "args", "bases", "body", "cases", "comparators", "decorator_list", "defaults", "elts", "finalbody", "generators",
    "handlers", "ifs", "items", "keys", "keywords", "kw_defaults", "kwd_attrs", "kwd_patterns", "kwonlyargs", "names",
    "ops", "orelse", "patterns", "posonlyargs", "targets", "type_ignores", "type_params", "values",
))  # fmt: skip
"""The fields that are lists when they are empty. Any other empty field is None."""
_LOAD = ast.Load()
_CONSTANTS: dict[str, Callable[[str], object]] = {
    "int": lambda text: int(text, 16),
    "bytes": bytes.fromhex,
    "float": float,
    "complex": complex,
    "ellipsis": lambda _: ...,
}
"""Reads the constants that JSON lacks, which are stored as `[class, text]`."""

_LAYOUTS = {
    cls: (sorted(set(cls._fields) - {"type_comment"}), "lineno" in cls._attributes)
    for cls in vars(ast).values()
    if isinstance(cls, type) and issubclass(cls, ast.AST)
}
"""The stored fields of each class in their order, and whether its nodes have lines."""


def tree_data(node: ast.AST, lines: list[int], first_lines: Mapping[ast.AST, int]) -> TreeData:
    """Returns a tree as JSON, and appends the lines of its nodes to `lines`.

    `first_lines` has the artificial first line of each function, which encodes its number.
    """
    cls = type(node)
    fields, has_line = _LAYOUTS[cls]
    held = vars(node)
    data: TreeData = {_CLASS: cls.__name__}
    if has_line:
        lines.append(held.get("lineno") or (lines[-1] if lines else 1))
    if node in first_lines:
        data[_FIRST_LINE] = first_lines[node]
    if cls is ast.Constant or cls is ast.MatchSingleton:
        data["value"] = _constant_data(held["value"])
        return data
    if cls is ast.JoinedStr:  # some versions of Python add empty parts
        held["values"] = [part for part in held["values"] if not (type(part) is ast.Constant and part.value == "")]
    for name in fields:
        value = held.get(name)
        if type(value) is list:
            if value:
                data[name] = [
                    tree_data(item, lines, first_lines) if isinstance(item, ast.AST) else item for item in value
                ]
        elif isinstance(value, ast.AST):
            if type(value) is not ast.Load:
                data[name] = tree_data(value, lines, first_lines)
        elif value is not None:
            data[name] = value
    return data


class MovableTree:
    """A stored tree whose functions can be renumbered. The tree is never changed, so bundles share most of it."""

    def __init__(self, tree: TreeData) -> None:
        self._tree = tree
        self._moving: set[int] = set()
        """The ids of the function nodes, and of the nodes and lists that contain a function. Only these are copied."""
        self._find_functions(tree)

    def _find_functions(self, data: TreeData | list[_Field]) -> bool:
        has_function = type(data) is dict and _FIRST_LINE in data
        for part in data.values() if isinstance(data, dict) else data:
            if type(part) is dict or type(part) is list:
                has_function |= self._find_functions(part)
        if has_function:
            self._moving.add(id(data))
        return has_function

    def moved_by(self, offset: int) -> TreeData:
        """Returns the tree with an offset added to the first lines of its functions."""
        return cast(TreeData, self._moved(self._tree, offset))

    def _moved(self, data: _Field, offset: int) -> _Field:
        if id(data) not in self._moving:
            return data
        if isinstance(data, list):
            return [self._moved(item, offset) for item in data]
        assert isinstance(data, dict)
        moved = {name: self._moved(part, offset) for name, part in data.items()}
        if _FIRST_LINE in data:
            moved[_FIRST_LINE] = cast(int, data[_FIRST_LINE]) + offset
        return moved


def _constant_data(value: object) -> _Field:
    if value is None or type(value) is bool or type(value) is str:
        return value
    if type(value) is int:
        return value if value.bit_length() < 64 else ["int", hex(value)]
    if type(value) is bytes:
        return ["bytes", value.hex()]
    return [type(value).__name__, repr(value)]


def tree_of(data: TreeData, lines: Iterator[int], real_lines: dict[int, int] | None = None) -> ast.AST:
    """Reverses `tree_data`. Raises LookupError for syntax that this Python lacks.

    `real_lines` gets the line in the source for each first line that stands for the number of a function.
    """
    cls: type[ast.AST] = vars(ast)[str(data[_CLASS])]
    fields, has_line = _LAYOUTS[cls]
    node = ast.AST.__new__(cls)
    held = vars(node)
    if has_line:
        line = real_line = next(lines)
        if _FIRST_LINE in data:
            line = cast(int, data[_FIRST_LINE])
            if real_lines is not None:
                real_lines[line] = real_line
        held.update(lineno=line, end_lineno=line, col_offset=-1, end_col_offset=-1)
    known_keys = 2 if _FIRST_LINE in data else 1
    for name in fields:
        if name in data:
            held[name] = _field_of(data[name], lines, real_lines)
            known_keys += 1
        elif name in _LISTS:
            held[name] = []
        else:
            held[name] = _LOAD if name == "ctx" else None
    if known_keys < len(data):
        raise LookupError(", ".join(data.keys() - {_CLASS, _FIRST_LINE, *fields}))
    if (cls is ast.Constant or cls is ast.MatchSingleton) and type(held["value"]) is list:
        class_name, text = held["value"]
        held["value"] = _CONSTANTS[class_name](text)
    if _FIRST_LINE in data and held.get("decorator_list"):  # the code of a function begins with its first decorator
        vars(held["decorator_list"][0]).update(lineno=held["lineno"], end_lineno=held["lineno"])
    return node


def _field_of(data: _Field, lines: Iterator[int], real_lines: dict[int, int] | None) -> object:
    if type(data) is dict:
        return tree_of(data, lines, real_lines)
    if type(data) is list:
        return [_field_of(item, lines, real_lines) for item in data]
    return data


class CompiledTree(NamedTuple):
    """The code of each statement of a tree, and the numbers of the functions in it by the ids of their code."""

    statements: list[CodeType]
    numbers: dict[int, int]


def codes_of(
    tree: TreeData, file: str, lines: list[int], is_lazy: bool, is_debugged: bool = False, is_workflow: bool = False
) -> CompiledTree:
    """Compiles each statement of a stored tree separately. A tree that is an expression is assigned to `_`.

    `is_lazy` says that the module has `from __future__ import annotations`, and `is_workflow` that a run calls this
    function itself.
    """
    arguments = tree, file, lines, is_lazy, is_debugged, is_workflow
    return _compiled(marshal.dumps(arguments, 2))  # a cache key; marshal versions above 2 vary with refcounts


@lru_cache(maxsize=256)  # workflows share their helpers and `library/`, and versions most of their code
def _compiled(arguments: bytes) -> CompiledTree:
    data, file, lines, is_lazy, is_debugged, is_workflow = marshal.loads(arguments)
    real_lines: dict[int, int] = {}
    tree = correct(tree_of(data, iter(lines), real_lines), file.startswith("<littlehorse"), is_workflow)
    if is_debugged:
        stop_once_per_line(tree)
    if isinstance(tree, ast.expr):
        target = ast.copy_location(ast.Name("_", ast.Store()), tree)
        tree = ast.copy_location(ast.Assign([target], tree), tree)
    statements = tree.body if isinstance(tree, ast.Module) else [cast(ast.stmt, tree)]
    flags = __future__.annotations.compiler_flag if is_lazy else 0
    codes = (compile(ast.Module([statement], []), file, "exec", flags, True) for statement in statements)
    numbers: dict[int, int] = {}
    return CompiledTree([with_real_lines(code, real_lines, numbers) for code in codes], numbers)
