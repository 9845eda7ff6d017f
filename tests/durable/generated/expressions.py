"""Generates typed expressions from the forms of `forms.py`."""

from __future__ import annotations

import itertools
import random
import re
from dataclasses import dataclass, replace

from tests.durable.generated.forms import TYPES
from tests.durable.generated.library import RISKY_SITE_MIN
from tests.durable.generated.tree import Node

_PLACEHOLDER = re.compile(rf"([$@?^&])({'|'.join(sorted(TYPES, key=len, reverse=True))})")
DEPTH_MAX = 2


@dataclass(frozen=True)
class Variable:
    name: str
    type: str
    is_owner: bool = False
    """Whether it has the only reference to its object, which the program may then change in place."""
    is_assignable: bool = True


@dataclass(frozen=True)
class Function:
    """An async helper or a child workflow. Its first parameter is the lane."""

    name: str
    parameters: tuple[str, ...]
    result: str


@dataclass(frozen=True)
class Scope:
    """What is allowed at a place in a program."""

    result: str
    variables: tuple[Variable, ...] = ()
    functions: tuple[Function, ...] = ()
    nesting: int = 0
    loops: int = 0
    can_await: bool = True
    is_in_try: bool = False
    is_in_f_string: bool = False
    is_in_handler: bool = False
    may_alias: bool = False
    """Whether any object may be changed in place."""

    def plus(self, *variables: Variable) -> Scope:
        names = {variable.name for variable in variables}
        return replace(self, variables=(*(it for it in self.variables if it.name not in names), *variables))


class Expressions:
    """The source of the expressions, names and sites of one program."""

    def __init__(self, draw: random.Random, is_simple: bool = False) -> None:
        """Most expressions of a simple program are variables and literals, for which the server has shortcuts."""
        self._draw, self._is_simple = draw, is_simple
        self._sites = itertools.count(1)
        self._names = itertools.count(1)
        self._call_share = 0 if is_simple else draw.choice((0.0, 0.15, 0.4))

    def begin_function(self) -> None:
        """Begins to use the same names again, so that the variables of functions collide unless they are kept apart."""
        self._names = itertools.count(1)

    def name(self) -> str:
        return f"v{next(self._names)}"

    def site(self, scope: Scope) -> int:
        return next(self._sites) + (RISKY_SITE_MIN if scope.is_in_try and self._draw.random() < 0.5 else 0)

    def value(self, kind: str, scope: Scope, depth: int = DEPTH_MAX, is_stored: bool = True) -> Node:
        """Returns an expression. If it `is_stored`, it shares no object with a variable that is changed in place."""
        found, draw = TYPES[kind], self._draw
        if depth <= 0 or draw.random() < (0.8 if self._is_simple else 0.5 if scope.may_alias else 0.3):
            names = [it.name for it in scope.variables if it.type == kind and not (is_stored and it.is_owner)]
            return Node(kind, (draw.choice(names if names and draw.random() < 0.8 else found.literals),))
        choice = draw.random()
        if choice < 0.12 and scope.can_await:
            return self.awaited(kind, scope, depth)
        if choice < 0.17:
            return self.fill(kind, f"(${kind} if $bool else ${kind})", scope, depth)[0]
        forms = found.calls if found.calls and draw.random() < self._call_share else found.operations + found.copies
        return self._one_of(kind, forms, scope, depth)

    def new_object(self, kind: str, scope: Scope) -> Node:
        """Returns an expression of a mutable type whose value no variable refers to."""
        choice = self._draw.random()
        if choice < 0.2:
            return self.task_call(kind, scope, DEPTH_MAX, "await ")
        return self._one_of(kind, TYPES[kind].literals if choice < 0.5 else TYPES[kind].copies, scope, DEPTH_MAX)

    def awaited(self, kind: str, scope: Scope, depth: int = DEPTH_MAX) -> Node:
        """Returns the result of a task, a helper or a child workflow."""
        functions = [function for function in scope.functions if function.result == kind]
        if functions and self._draw.random() < 0.7:
            return Node(kind, ("(await ", self.function_call(self._draw.choice(functions), scope, depth), ")"))
        return Node(kind, ("(", self.task_call(kind, scope, depth, "await "), ")"))

    def task_call(self, kind: str, scope: Scope, depth: int, prefix: str = "") -> Node:
        keyword = self._draw.choice(("", "", "value="))
        return self.fill(kind, f"{prefix}pass_{kind}(lane, {self.site(scope)}, {keyword}@{kind})", scope, depth)[0]

    def function_call(self, function: Function, scope: Scope, depth: int, lane: str = "lane") -> Node:
        arguments = "".join(f", ${kind}" for kind in function.parameters)
        return self.fill("call", f"{function.name}({lane}{arguments})", scope, depth)[0]

    def fill(
        self, kind: str, form: str, scope: Scope, depth: int = DEPTH_MAX, target: str = ""
    ) -> tuple[Node, tuple[Variable, ...]]:
        """Replaces the placeholders of a form. Returns it with the variables that it binds."""
        pieces = _PLACEHOLDER.split(form)
        placeholders = list(zip(pieces[1::3], pieces[2::3], strict=True))
        is_local = " for " in form or "lambda " in form
        bound = {name: self._bind(name, scope, is_local) for sign, name in placeholders if sign == "?"}
        if form.startswith('f"'):
            scope = replace(scope, is_in_f_string=True)
        inner = replace(scope.plus(*bound.values()), can_await=False)
        parts: list[str | Node] = [pieces[0]]
        for (sign, name), text in zip(placeholders, pieces[3::3], strict=True):
            if sign in "?&":
                parts += [bound[name].name if sign == "?" else target, text]
            else:
                parts += [self.value(name, inner if sign == "^" else scope, depth - 1, sign != "@"), text]
        return Node(kind, tuple(parts)), tuple(bound.values())

    def _one_of(self, kind: str, forms: tuple[str, ...], scope: Scope, depth: int) -> Node:
        allowed = [form for form in forms if not (scope.is_in_f_string and '"' in form)]
        return self.fill(kind, self._draw.choice(allowed), scope, depth)[0]

    def _bind(self, kind: str, scope: Scope, is_local: bool) -> Variable:
        """Returns a new variable. That of a comprehension or lambda sometimes hides one of the function."""
        hidden = [it.name for it in scope.variables if it.type == kind]
        name = self._draw.choice(hidden) if is_local and hidden and self._draw.random() < 0.3 else self.name()
        return Variable(name, kind, is_assignable=False)
