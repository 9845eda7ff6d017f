"""Decides from a module's source whether a global variable is a constant, is computed at import, or changes.

    RATES = {"tea": Decimal("0.07")}        LITERAL: it follows from the source, so it is part of the code
    KEY = os.environ["KEY"]                 COMPUTED: it may be a secret, and differ between processes
    CACHE = {}   # a function fills it      CHANGING: it belongs to the worker

Only the source decides, and not the object, because every process must come to the same result. An expression is
literal if all that it *uses* is: it may hold any function, as in `HANDLERS = [send]`, but the functions that it calls
must themselves read only constants and pure modules.
"""

from __future__ import annotations

import ast
import builtins
import enum
import importlib.util
from types import ModuleType
from typing import NamedTuple

from littlehorse.durable.compiler.freezing.sources import Namespace, Path, Project, globals_of
from littlehorse.durable.compiler.syntax.names import Function
from littlehorse.durable.compiler.syntax.trees import children, path_of, walk
from littlehorse.values.schemas.settings import stores_settings

PURE_MODULES = frozenset((
    "abc", "annotated_types", "attr", "attrs", "builtins", "collections", "dataclasses", "datetime", "decimal", "enum",
    "fractions", "functools", "json", "math", "operator", "pydantic", "re", "string", "textwrap", "types", "typing",
    "typing_extensions", "uuid", "zoneinfo",
))  # fmt: skip
_VARYING = frozenset((
    "now", "today", "utcnow", "uuid1", "uuid4", "uuid6", "uuid7", "uuid8", "getnode", "getcontext", "astimezone",
    "open", "input", "eval", "exec", "globals", "hash", "id", "__import__",
))  # fmt: skip
"""The names in those modules whose results differ between processes."""
_HOLDERS = ("MappingProxyType", "dict", "frozenset", "len", "partial", "set", "sorted")
"""Functions that neither call their arguments nor depend on the order of a set."""

_CONTAINERS = ("Counter", "OrderedDict", "defaultdict", "deque", "dict", "list", "set")
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
_RECORD_MARKS = ("_fields", "__dataclass_fields__", "__attrs_attrs__", "__pydantic_fields__", "model_fields")

_IMPORTS_MAX = 16
"""Number of the modules through which an imported variable is followed. They may import from each other."""

VariableKey = tuple[int, str]


class Origin(enum.IntEnum):
    """Where the value of a global comes from. A higher one is less constant."""

    LITERAL = 0
    COMPUTED = 1
    CHANGING = 2


class Global(NamedTuple):
    """A variable of a module or of a closure."""

    namespace: Namespace
    name: str

    @property
    def key(self) -> VariableKey:
        """Identifies the variable."""
        return id(self.namespace), self.name

    @property
    def value(self) -> object:
        """Its value; None if it has none."""
        return self.namespace.get(self.name)

    @property
    def module(self) -> str:
        """The name of its module; empty in a closure."""
        return str(self.namespace.get("__name__", ""))


def variable_at(namespace: Namespace, path: Path) -> tuple[Global, Path]:
    """Follows a path through modules, and returns the last variable with the rest of the path."""
    name, rest = path[0], path[1:]
    variable = Global(namespace if name in namespace else vars(builtins), name)
    if type(variable.value) is ModuleType and rest and rest[0] in vars(variable.value):
        return variable_at(vars(variable.value), rest)
    return variable, rest


def imported_globals(statement: ast.ImportFrom, namespace: Namespace) -> Namespace:
    """Returns the globals of the module from which a statement imports."""
    written = statement.module or ""
    package = namespace.get("__package__")
    try:
        name = importlib.util.resolve_name("." * statement.level + written, str(package or ""))
    except ImportError:
        name = written
    return globals_of(name)


def is_empty_container(node: ast.AST | None) -> bool:
    """Returns whether an expression makes an empty container, which is of use only if something fills it."""
    match node:
        case ast.List(elts=[]) | ast.Dict(keys=[]):
            return True
        case ast.Call(callee, arguments, keywords) if path_of(callee) and path_of(callee)[-1] in _CONTAINERS:
            factories = 1 if path_of(callee)[-1] == "defaultdict" else 0
            return len(arguments) <= factories and all(keyword.arg == "maxlen" for keyword in keywords)
    return False


def contradicts(node: ast.expr, value: object) -> bool:
    """Returns whether an expression is a literal with another value, which the program has therefore replaced."""
    try:
        return bool(ast.literal_eval(node) != value)
    except (ValueError, TypeError):
        return False


def is_record_class(cls: object) -> bool:
    """Returns whether the instances of a class are data by declaration. Settings are not."""
    if not isinstance(cls, type) or not any(hasattr(cls, mark) for mark in _RECORD_MARKS):
        return False
    return not is_settings(cls)


def is_settings(cls: type) -> bool:
    """Returns whether the instances of a class read the environment by themselves."""
    return any(base.__name__ == "BaseSettings" for base in cls.__mro__)


class Origins:
    """The origins of the variables of a project."""

    def __init__(self, project: Project, pure_modules: frozenset[str] = PURE_MODULES) -> None:
        self._project = project
        self._pure_modules = pure_modules
        self._is_strict = not stores_settings.get()
        """False in the forms of earlier releases, which ignore a lambda's defaults and a rebound `def`."""
        self._visited: set[tuple[VariableKey, bool]] = set()

    def statements(self, variable: Global) -> list[ast.stmt]:
        """Returns the statements of its module that bind a variable, or change its object."""
        module = self._project.source(variable.namespace)
        if module is None:
            return []
        return module.bindings.get(variable.name) or module.bindings.get("*", [])

    def changers(self, variable: Global) -> list[Function]:
        """Returns the functions of its module that do so."""
        module = self._project.source(variable.namespace)
        if module is None:
            return []
        changes = module.changes.items()
        return [function for path, functions in changes if path[0] == variable.name for function in functions]

    def defining(self, variable: Global, imports_left: int = _IMPORTS_MAX) -> Global:
        """Returns the variable from which one was imported, or that itself. It does not follow installed modules."""
        if not imports_left or self._is_definition(variable):
            return variable
        nodes = (node for statement in self.statements(variable) for node in walk(statement))
        for node in nodes:
            if not isinstance(node, ast.ImportFrom):
                continue
            originals = {alias.asname or alias.name: alias.name for alias in node.names}
            source = Global(imported_globals(node, variable.namespace), originals.get(variable.name, variable.name))
            is_listed = variable.name in originals or "*" in originals
            is_same = source.name in source.namespace and source.value is variable.value
            if is_listed and is_same and source.namespace is not variable.namespace:
                return self.defining(source, imports_left - 1)
        return variable

    def _is_definition(self, variable: Global) -> bool:
        return any(isinstance(statement, _DEFINITIONS) for statement in self.statements(variable))

    def of(self, variable: Global) -> Origin:
        """Returns how constant a variable is. For a function, it is about the variables of its decorators."""
        source = self.defining(variable)
        if self.changers(variable) or self.changers(source):
            return Origin.CHANGING
        self._visited = set()
        match self.statements(source):
            case [ast.FunctionDef(decorator_list=decorators) | ast.AsyncFunctionDef(decorator_list=decorators)]:
                is_literal = all(self._is_literal(decorator, source.namespace, True) for decorator in decorators)
            case [ast.Assign(value=value) | ast.AnnAssign(value=value)] if value and _is_placeholder(value, source):
                is_literal = False
            case _:
                is_literal = self._is_constant(source, False)
        return Origin.LITERAL if is_literal else Origin.COMPUTED

    def _is_constant(self, variable: Global, is_evaluated: bool) -> bool:
        """Returns whether a variable follows from the source.

        A variable `is_evaluated` if the code calls it, iterates over it or reads from it, and does not merely hold it.
        Then its results must follow from the source too.
        """
        variable = self.defining(variable)
        if (variable.key, is_evaluated) in self._visited:
            return True
        self._visited.add((variable.key, is_evaluated))
        if self._project.is_foreign(variable.namespace):
            is_pure = variable.module.partition(".")[0] in self._pure_modules and variable.name not in _VARYING
            return is_pure or (callable(variable.value) and not is_evaluated)
        is_code = type(variable.value) is ModuleType or self._is_definition(variable)
        if is_code and not is_evaluated:
            assignments = [node for node in self.statements(variable) if isinstance(node, ast.Assign)]
            rebinding = [node for node in assignments if self._is_strict and isinstance(node.targets[0], ast.Name)]
            return all(self._is_literal(node, variable.namespace, False) for node in rebinding)
        if not is_code and self.changers(variable):
            return False
        statements = self.statements(variable)
        return bool(statements) and all(self._is_literal(node, variable.namespace, is_evaluated) for node in statements)

    def _is_literal(self, node: ast.AST, namespace: Namespace, is_evaluated: bool) -> bool:
        """Returns the same for a statement or an expression."""
        parts = [(child, is_evaluated) for child in children(node)]
        match node:
            case ast.Name(ctx=ast.Load()) | ast.Attribute(ctx=ast.Load()) if path_of(node):
                variable, rest = variable_at(namespace, path_of(node))
                is_local = variable.name not in variable.namespace
                return _VARYING.isdisjoint(rest) and (
                    is_local or self._is_constant(variable, is_evaluated or bool(rest))
                )
            case ast.Import() | ast.ImportFrom() | ast.Global():
                return False
            case ast.Set() | ast.SetComp() if is_evaluated:  # its order differs between processes
                return False
            case ast.Lambda() if not is_evaluated:
                parts = [(node.args, False)] if self._is_strict else []
            case ast.AsyncFunctionDef():
                return True
            case ast.FunctionDef():
                parts = [(part, True) for part in (*node.decorator_list, *node.args.defaults, *_executed(node))]
            case ast.AnnAssign():
                parts = [(node.value, is_evaluated)] if node.value else []
            case ast.Call():
                path = path_of(node.func)
                callee = variable_at(namespace, path)[0].value if path else None
                if is_evaluated and callee in (set, frozenset):
                    return False
                only_holds = bool(path) and (path[-1] in _HOLDERS or is_record_class(callee))
                parts = [(child, is_evaluated or not only_holds or child is node.func) for child, _ in parts]
            case ast.Attribute() | ast.comprehension() | ast.For() | ast.Starred() | ast.FormattedValue():
                parts = [(child, True) for child, _ in parts]
        return all(self._is_literal(part, namespace, is_part_used) for part, is_part_used in parts)


def _is_placeholder(node: ast.expr, variable: Global) -> bool:
    """Returns whether an expression only stands in for what the program assigns or fills later."""
    is_blank = isinstance(node, ast.Constant) and node.value in (None, "")
    return is_blank or is_empty_container(node) or contradicts(node, variable.value)


def _executed(function: ast.FunctionDef) -> list[ast.stmt]:
    """Returns the body of a function without the innermost functions that it only returns, as a decorator does."""
    called = {path_of(node.func) for node in walk(function) if isinstance(node, ast.Call)}

    def is_only_returned(statement: ast.stmt) -> bool:
        if not isinstance(statement, ast.FunctionDef) or (statement.name,) in called:
            return False
        return not any(isinstance(inner, _DEFINITIONS) for inner in statement.body)

    return [statement for statement in function.body if not is_only_returned(statement)]
