"""Decides from a module's source whether a global variable is a constant, is computed at import, or changes.

    RATES = {"tea": Decimal("0.07")}        LITERAL: it follows from the source, so it is part of the code
    KEY = os.environ["KEY"]                 COMPUTED: it may be a secret, and differ between processes
    CACHE = {}   # a function fills it      CHANGING: it belongs to the worker

Only the source decides, and not the object, because every process must come to the same result.

An expression is literal if everything that it *evaluates* is literal. It may merely hold any function, as in
`HANDLERS = [send]`. But a function that it calls, as in `RATE = compute()`, must read only constants and pure modules.

Two methods call each other: `_is_constant` follows a variable to its statements, and `_is_literal` follows a statement
or an expression to the variables that it names. Both pass on `is_evaluated`, and `_visited` ends cycles. Each public
query begins with an empty `_visited`. The `OriginRules` say how strict the search is.
"""

from __future__ import annotations

import ast
import enum
from dataclasses import dataclass
from types import ModuleType

from littlehorse._values.schemas.settings import stores_settings
from littlehorse.durable.analysis.names import Function
from littlehorse.durable.analysis.replaced import exposes_globals, gives_other_value, selectors_of
from littlehorse.durable.analysis.sources import Namespace, Project
from littlehorse.durable.analysis.trees import children, path_of, walk
from littlehorse.durable.analysis.variables import (
    Global,
    VariableKey,
    imported_globals,
    is_record_class,
    variable_at,
)
from littlehorse.durable.policies import RETRY_FACTORIES

PURE_MODULES = frozenset((
    "abc", "annotated_types", "attr", "attrs", "builtins", "collections", "dataclasses", "datetime", "decimal", "enum",
    "fractions", "functools", "json", "math", "operator", "pydantic", "re", "string", "textwrap", "types", "typing",
    "typing_extensions", "uuid", "zoneinfo",
))  # fmt: skip
FURTHER_PURE_MODULES = frozenset((
    "base64", "binascii", "bisect", "calendar", "copy", "hashlib", "heapq", "http", "ipaddress", "itertools", "pytz",
    "statistics", "struct", "unicodedata",
))  # fmt: skip
"""Further modules whose results follow from the source. These results stay in `data`, so that digests stay the same."""
_OPTION_MODULES = frozenset((*RETRY_FACTORIES, "logging", "loguru", "opentelemetry"))
"""The modules that create the options of decorators. They only hold the functions and classes that they get."""
_VARYING = frozenset((
    "now", "today", "utcnow", "uuid1", "uuid4", "uuid6", "uuid7", "uuid8", "getnode", "getcontext", "astimezone",
    "open", "input", "eval", "exec", "globals", "hash", "id", "__import__",
))  # fmt: skip
"""The names in pure modules whose results differ between processes."""
_HOLDERS = ("MappingProxyType", "dict", "frozenset", "len", "partial", "set", "sorted")
"""Functions that neither call their arguments nor depend on the order of a set."""

_CONTAINERS = ("Counter", "OrderedDict", "defaultdict", "deque", "dict", "list", "set")
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)

_IMPORTS_MAX = 16
"""Maximum number of imports through which a variable is followed, since modules may import from each other."""


@dataclass(frozen=True)
class OriginRules:
    """What counts as following from the source."""

    pure_modules: frozenset[str] = PURE_MODULES | FURTHER_PURE_MODULES
    verifies_values: bool = False
    """Whether a constant must still have the value that its statement gives it, as `replaced.py` explains."""
    trusts_mutable: bool = True
    """Whether the members of a mutable constant are constant."""
    knows_decorators: bool = False
    """Whether the SDK's decorators, and the options of a library's decorators, are as constant as their arguments."""


IN_CODE = OriginRules(PURE_MODULES)
"""The rules for constants that become part of a version's code, and thereby of its digest."""
IN_DATA = OriginRules()
"""The rules for constants that are stored beside that code."""
# Like `IN_DATA`, but a constant that the program has changed does not count.
VERIFIED = OriginRules(verifies_values=True)
# The rules for decorators and their options.
OF_DECORATORS = OriginRules(IN_DATA.pure_modules | _OPTION_MODULES, knows_decorators=True)
_IMMUTABLE = OriginRules(verifies_values=True, trusts_mutable=False)
"""The rules for defaults and enum values. They are strictest, because no worker compares these values with its own."""


class Origin(enum.IntEnum):
    """Where the value of a global comes from. A higher member is less constant."""

    LITERAL = 0
    COMPUTED = 1
    CHANGING = 2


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
    """Returns whether an expression is a literal that differs from `value`, so the program must have changed it."""
    try:
        return bool(ast.literal_eval(node) != value)
    except ValueError, TypeError:
        return False


class Origins:
    """The origins of the variables of a project."""

    def __init__(self, project: Project, rules: OriginRules = IN_CODE) -> None:
        self._project = project
        self._rules = rules
        self._is_strict = rules.verifies_values or not stores_settings.get()
        """Whether the defaults of a lambda and a reassigned `def` count. They need not if all settings are stored."""
        self._visited: set[tuple[VariableKey, bool]] = set()
        self._selected: dict[VariableKey, bool] = {}

    def statements(self, variable: Global) -> list[ast.stmt]:
        """Returns the statements of its module that bind a variable, or change its object."""
        module = self._project.source(variable.namespace)
        if module is None:
            return []
        return module.bindings.get(variable.name) or module.bindings.get("*", [])

    def changers(self, variable: Global) -> list[Function]:
        """Returns the functions in a variable's module that assign the variable, or change its object."""
        module = self._project.source(variable.namespace)
        if module is None:
            return []
        changes = module.changes.items()
        return [function for path, functions in changes if path[0] == variable.name for function in functions]

    def registrations(self, variable: Global) -> list[ast.stmt]:
        """Returns the top-level statements that only call one of the `changers`, such as `register(Card)`."""
        module = self._project.source(variable.namespace)
        names = {(changer.name,) for changer in self.changers(variable) if not isinstance(changer, ast.Lambda)}
        bare = [node for node in module.tree.body if isinstance(node, ast.Expr)] if module is not None else []
        return [node for node in bare if isinstance(node.value, ast.Call) and path_of(node.value.func) in names]

    def defining(self, variable: Global, imports_left: int = _IMPORTS_MAX) -> Global:
        """Follows `from ... import` statements of the project, and returns the variable that was originally defined."""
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
        """Returns the origin of a variable. For a function, it is the origin of its decorators with their arguments."""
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

    def is_constant(self, variable: Global, is_evaluated: bool = False) -> bool:
        """Returns whether a variable follows from the source. `_is_constant` explains `is_evaluated`."""
        self._visited = set()
        return self._is_constant(variable, is_evaluated)

    def is_unpacked_constant(self, variable: Global) -> bool:
        """Returns whether a variable is a constant that is assigned as in `A, B = "a", "b"`.

        `of` returns COMPUTED for such a variable, so its value is stored beside the code.
        """
        match self.statements(variable):
            case [ast.Assign([ast.Tuple(targets)], ast.Tuple(values))] if len(targets) == len(values):
                value = dict(zip(map(path_of, targets), values, strict=True)).get((variable.name,))
                return value is not None and not _is_placeholder(value, variable) and self.is_constant(variable)
        return False

    def is_replaced(self, variable: Global) -> bool:
        """Returns whether a variable would be a constant if the program had not changed it, or one of its operands."""
        return Origins(self._project, IN_DATA).is_constant(variable) and not self.is_constant(variable)

    def is_literal(self, node: ast.AST, namespace: Namespace) -> bool:
        """Returns whether a statement or an expression of a module has the same result on every machine."""
        self._visited = set()
        return self._is_literal(node, namespace, False)

    def is_selected(self, variable: Global) -> bool:
        """Returns whether the environment may decide which object a variable gets, as in `A if IS_LIVE else B`.

        The modules through which the variable is imported count too.
        """
        if variable.key not in self._selected:
            self._selected[variable.key] = False  # for a statement that reads the variable itself
            visited = self._visited
            self._selected[variable.key] = self._has_selector(variable)
            self._visited = visited
        return self._selected[variable.key]

    def _has_selector(self, variable: Global) -> bool:
        value = variable.value
        is_library = type(value) is ModuleType and not self._project.has_module(value.__name__)
        if is_library or self._project.is_foreign(self.defining(variable).namespace):
            return False  # alternative imports of libraries stand for the same thing
        selectors = selectors_of(variable, self.statements(variable))
        is_fixed = all(self.is_literal(node, variable.namespace) for node in selectors)
        return not is_fixed or self.is_selected(self.defining(variable, imports_left=1))

    def _is_constant(self, variable: Global, is_evaluated: bool) -> bool:
        """Returns whether a variable follows from the source.

        A variable `is_evaluated` if the code calls it, iterates over it or reads from it, and does not merely hold it.
        Then its results must follow from the source too.
        """
        variable = self.defining(variable)
        # This ends cycles. If the variable is not constant, its first visit says so.
        if (variable.key, is_evaluated) in self._visited:
            return True
        self._visited.add((variable.key, is_evaluated))
        if not self._has_constant_source(variable, is_evaluated):
            return False
        return not self._rules.verifies_values or self._has_written_value(variable)

    def _has_written_value(self, variable: Global) -> bool:
        """Returns whether a variable still has the value that its only assignment gives it."""
        match self.statements(variable):
            case [ast.Assign([ast.Name()], value) | ast.AnnAssign(value=ast.expr() as value)]:
                return not (self._may_be_rebound(variable) or gives_other_value(value, variable))
        return True

    def _may_be_rebound(self, variable: Global) -> bool:
        """Returns whether a module may replace a scalar through `globals()`. A shortcut could contain such a value."""
        module = self._project.source(variable.namespace)
        is_scalar = type(variable.value) in (bool, int, float, str)
        return is_scalar and module is not None and exposes_globals(module.tree)

    def _has_constant_source(self, variable: Global, is_evaluated: bool) -> bool:
        """Returns whether the statements that define a variable read only constants and pure modules."""
        if self._project.is_foreign(variable.namespace):
            is_pure = variable.module.partition(".")[0] in self._rules.pure_modules and variable.name not in _VARYING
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
        """Like `_is_constant`, for a statement or an expression."""
        if not self._rules.trusts_mutable and self._reads_mutable(node, namespace):
            return False
        if self._rules.verifies_values and self._reads_selected(node, namespace):
            return False
        if self._rules.knows_decorators:
            if isinstance(node, ast.Call) and self._package_of(node.func, namespace) in _OPTION_MODULES:
                return all(self._is_literal(child, namespace, False) for child in children(node))
            if self._is_of_sdk(node, namespace):
                return True
        return self._has_literal_parts(node, namespace, is_evaluated)

    def _reads_mutable(self, node: ast.AST, namespace: Namespace) -> bool:
        """Returns whether a node reads an attribute or an item of a project's global that may be mutable."""
        if not (isinstance(node, ast.Attribute | ast.Subscript) and (path := path_of(node.value))):
            return False
        owner, _ = variable_at(namespace, path)
        is_own = not self._project.is_foreign(self.defining(owner).namespace)
        is_fixed = isinstance(owner.value, ModuleType | enum.EnumType | enum.Enum | str | tuple)
        return is_own and not is_fixed and owner.name in owner.namespace

    def _reads_selected(self, node: ast.AST, namespace: Namespace) -> bool:
        path = path_of(node) if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load) else ()
        on_path = (variable_at(namespace, path[: length + 1])[0] for length in range(len(path)))
        return any(variable.name in variable.namespace and self.is_selected(variable) for variable in on_path)

    def _package_of(self, node: ast.AST, namespace: Namespace) -> str:
        path = path_of(node)
        return self.defining(variable_at(namespace, path)[0]).module.partition(".")[0] if path else ""

    def _is_of_sdk(self, node: ast.AST, namespace: Namespace) -> bool:
        """Returns whether a node is a name of the SDK, or `__name__`, by which loggers and tracers are made."""
        if not (path := path_of(node)):
            return False
        variable, _ = variable_at(namespace, path)
        return variable.name == "__name__" or self.defining(variable).module.startswith("littlehorse.")

    def _has_literal_parts(self, node: ast.AST, namespace: Namespace, is_evaluated: bool) -> bool:
        """Returns whether the children of a node are literal. It decides for each child whether it is evaluated."""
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
            case ast.AsyncFunctionDef():  # calling it executes nothing of its body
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
                # A call evaluates its callee. It evaluates its arguments too, unless it only holds them, like `dict`.
                only_holds = bool(path) and (path[-1] in _HOLDERS or is_record_class(callee))
                parts = [(child, is_evaluated or not only_holds or child is node.func) for child, _ in parts]
            case ast.Attribute() | ast.comprehension() | ast.For() | ast.Starred() | ast.FormattedValue():
                parts = [(child, True) for child, _ in parts]
        return all(self._is_literal(part, namespace, is_part_used) for part, is_part_used in parts)


def follows_from_source(expression: ast.expr, namespace: Namespace) -> bool:
    """Returns whether the expression of a default or of an enum member has the same value on every machine."""
    names = [node for node in walk(expression) if isinstance(node, ast.Name)]
    own = {name.id for name in names if not isinstance(name.ctx, ast.Load)}
    variables = [variable_at(namespace, (name.id,))[0] for name in names if name.id not in own]
    if any(variable.name not in variable.namespace for variable in variables):  # a local of the function around it
        return False
    package = str(namespace.get("__name__")).partition(".")[0]
    return Origins(Project(package), _IMMUTABLE).is_literal(expression, namespace)


def _is_placeholder(node: ast.expr, variable: Global) -> bool:
    """Returns whether an expression only stands in for what the program assigns or fills later."""
    is_blank = isinstance(node, ast.Constant) and node.value in (None, "")
    return is_blank or is_empty_container(node) or contradicts(node, variable.value)


def _executed(function: ast.FunctionDef) -> list[ast.stmt]:
    """Returns the statements that a call of a function executes.

    An innermost function that is defined but not called, such as the wrapper in a decorator, is left out.
    """
    called = {path_of(node.func) for node in walk(function) if isinstance(node, ast.Call)}

    def is_only_returned(statement: ast.stmt) -> bool:
        if not isinstance(statement, ast.FunctionDef) or (statement.name,) in called:
            return False
        return not any(isinstance(inner, _DEFINITIONS) for inner in statement.body)

    return [statement for statement in function.body if not is_only_returned(statement)]
