"""Decides from a module's source whether a global variable is a constant, is computed at import, or changes."""

from __future__ import annotations

import ast
import builtins
import enum
import importlib.util
from types import ModuleType
from typing import Any, NamedTuple

from littlehorse.durable.compiler.freezing.sources import Namespace, Project, globals_of, path_of
from littlehorse.durable.compiler.syntax.trees import children, walk

_PURE_MODULES = frozenset((
    "abc", "annotated_types", "attr", "attrs", "builtins", "collections", "dataclasses", "datetime", "decimal", "enum",
    "fractions", "functools", "json", "math", "operator", "pydantic", "re", "string", "textwrap", "types", "typing",
    "typing_extensions", "uuid", "zoneinfo",
))  # fmt: skip
_VARYING = frozenset((
    "now", "today", "utcnow", "uuid1", "uuid4", "uuid6", "uuid7", "uuid8", "getnode", "getcontext", "astimezone",
    "open", "input", "eval", "exec", "globals", "hash", "id", "__import__",
))  # fmt: skip
_HOLDERS = ("MappingProxyType", "dict", "frozenset", "len", "partial", "set", "sorted")
"""Functions that neither call their arguments nor depend on the order of a set."""

_CONTAINERS = ("Counter", "OrderedDict", "defaultdict", "deque", "dict", "list", "set")
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


class Origin(enum.IntEnum):
    """Where the value of a global comes from. A higher one is less constant."""

    LITERAL = 0
    """It follows from the source."""
    COMPUTED = 1
    """It may come from the environment or a file, so it may be a secret, and differ between processes."""
    CHANGING = 2


class Global(NamedTuple):
    """A variable of a module or of a closure."""

    namespace: Namespace
    name: str

    @property
    def key(self) -> tuple[int, str]:
        """Identifies the variable."""
        return id(self.namespace), self.name

    @property
    def value(self) -> Any:
        """Its value; None if it has none."""
        return self.namespace.get(self.name)


def variable_at(namespace: Namespace, path: tuple[str, ...]) -> tuple[Global, tuple[str, ...]]:
    """Follows a path through modules, and returns the last variable with the rest of the path."""
    variable = Global(namespace if path[0] in namespace else vars(builtins), path[0])
    if type(variable.value) is ModuleType and path[1:] and path[1] in vars(variable.value):
        return variable_at(vars(variable.value), path[1:])
    return variable, path[1:]


def imported_globals(statement: ast.ImportFrom, namespace: Namespace) -> Namespace:
    """Returns the globals of the module from which a statement imports."""
    try:
        name = importlib.util.resolve_name("." * statement.level + (statement.module or ""), namespace["__package__"])
    except (ImportError, KeyError):
        name = statement.module or ""
    return globals_of(name)


def is_empty_container(node: ast.AST | None) -> bool:
    """Returns whether an expression makes an empty container, which is of use only if something fills it."""
    if isinstance(node, ast.Call) and (path := path_of(node.func)) and path[-1] in _CONTAINERS:
        return len(node.args) <= (path[-1] == "defaultdict") and all(it.arg == "maxlen" for it in node.keywords)
    return isinstance(node, (ast.List, ast.Dict)) and not getattr(node, "elts", getattr(node, "keys", None))


def contradicts(node: ast.expr, value: Any) -> bool:
    """Returns whether an expression is a literal with another value, which the program has therefore replaced."""
    try:
        return bool(ast.literal_eval(node) != value)
    except (ValueError, TypeError):
        return False


class Origins:
    """The origins of the variables of a project."""

    def __init__(self, project: Project) -> None:
        self._project = project
        self._visited: set[tuple[Any, bool]] = set()

    def statements(self, variable: Global) -> list[ast.stmt]:
        """Returns the statements of its module that bind a variable, or change its object."""
        module = self._project.source(variable.namespace)
        return module.bindings.get(variable.name) or module.bindings.get("*", []) if module else []

    def changers(self, variable: Global) -> list[ast.AST]:
        """Returns the functions of its module that do so."""
        module = self._project.source(variable.namespace)
        changes = module.changes.items() if module else ()
        return [function for path, functions in changes if path[0] == variable.name for function in functions]

    def defining(self, variable: Global, depth: int = 16) -> Global:
        """Returns the variable from which one was imported, or that itself. It does not follow installed modules."""
        imports = (it for each in self.statements(variable) for it in walk(each) if isinstance(it, ast.ImportFrom))
        for statement in imports if depth and not self._is_defined(variable) else ():
            names = {it.asname or it.name: it.name for it in statement.names}
            source = Global(imported_globals(statement, variable.namespace), names.get(variable.name, variable.name))
            is_same = source.name in source.namespace and source.value is variable.value
            if is_same and names.keys() & {variable.name, "*"} and source.namespace is not variable.namespace:
                return self.defining(source, depth - 1)
        return variable

    def _is_defined(self, variable: Global) -> bool:
        return any(isinstance(each, _DEFINITIONS) for each in self.statements(variable))

    def of(self, variable: Global) -> Origin:
        """Returns how constant a variable is. For a function, it is about the variables of its decorators."""
        source, self._visited = self.defining(variable), set()
        if self.changers(variable) or self.changers(source):
            return Origin.CHANGING
        match self.statements(source):
            case [ast.FunctionDef(decorator_list=decorators) | ast.AsyncFunctionDef(decorator_list=decorators)]:
                is_literal = all(self._is_literal(each, source.namespace, True) for each in decorators)
            case [ast.Assign(value=value) | ast.AnnAssign(value=value)] if value and _is_replaceable(value, source):
                is_literal = False
            case _:
                is_literal = self._is_constant(source, False)
        return Origin.LITERAL if is_literal else Origin.COMPUTED

    def _is_constant(self, variable: Global, is_used: bool) -> bool:
        """Returns whether a variable follows from the source. If it `is_used`, so must whatever it computes."""
        variable = self.defining(variable)
        if (variable.key, is_used) in self._visited:
            return True
        self._visited.add((variable.key, is_used))
        if self._project.is_foreign(variable.namespace):
            is_pure = variable.namespace["__name__"].partition(".")[0] in _PURE_MODULES
            return (is_pure and variable.name not in _VARYING) or (callable(variable.value) and not is_used)
        if type(variable.value) is ModuleType or self._is_defined(variable):
            if not is_used:
                return True
        elif self.changers(variable):
            return False
        statements = self.statements(variable)
        return bool(statements) and all(self._is_literal(each, variable.namespace, is_used) for each in statements)

    def _is_literal(self, node: Any, namespace: Namespace, is_used: bool) -> bool:
        parts = [(child, is_used) for child in children(node)]
        match node:
            case ast.Name(ctx=ast.Load()) | ast.Attribute(ctx=ast.Load()) if path := path_of(node):
                variable, rest = variable_at(namespace, path)
                is_local = variable.name not in variable.namespace
                return _VARYING.isdisjoint(rest) and (is_local or self._is_constant(variable, is_used or bool(rest)))
            case ast.Import() | ast.ImportFrom() | ast.Global():
                return False
            case ast.Set() | ast.SetComp() if is_used:  # its order differs between processes
                return False
            case ast.Lambda() if not is_used:
                return True
            case ast.AsyncFunctionDef():
                return True
            case ast.FunctionDef():
                parts = [(it, True) for it in (*node.decorator_list, *node.args.defaults, *_executed(node))]
            case ast.AnnAssign():
                parts = [(node.value, is_used)] if node.value else []
            case ast.Call():
                path = path_of(node.func)
                callee = variable_at(namespace, path)[0].value if path else None
                holds = path[-1:] and (path[-1] in _HOLDERS or is_record_class(callee))
                if is_used and callee in (set, frozenset):
                    return False
                parts = [(child, is_used or not holds or child is node.func) for child, _ in parts]
            case ast.Attribute() | ast.comprehension() | ast.For() | ast.Starred() | ast.FormattedValue():
                parts = [(child, True) for child, _ in parts]
        return all(self._is_literal(child, namespace, is_child_used) for child, is_child_used in parts)


def _is_replaceable(node: ast.expr, variable: Global) -> bool:
    """Returns whether the source has only a placeholder for what the program assigns or fills."""
    is_blank = isinstance(node, ast.Constant) and node.value in (None, "")
    return is_blank or is_empty_container(node) or contradicts(node, variable.value)


def _executed(function: ast.FunctionDef) -> list[ast.stmt]:
    """Returns the body of a function without the innermost functions that it only returns, as a decorator does."""
    called = {path_of(it.func) for it in walk(function) if isinstance(it, ast.Call)}
    inner = [it for it in function.body if isinstance(it, ast.FunctionDef) and (it.name,) not in called]
    idle = [it for it in inner if not any(isinstance(part, _DEFINITIONS) for part in it.body)]
    return [each for each in function.body if each not in idle]


def is_record_class(cls: Any) -> bool:
    """Returns whether the instances of a class are data by declaration. Settings are not."""
    marks = ("_fields", "__dataclass_fields__", "__attrs_attrs__", "__pydantic_fields__", "model_fields")
    is_marked = isinstance(cls, type) and any(hasattr(cls, mark) for mark in marks)
    return is_marked and not any(base.__name__ == "BaseSettings" for base in cls.__mro__)
