"""Generates statements. Every loop ends, and no value grows faster than a polynomial of the number of rounds."""

from __future__ import annotations

import random
import re
from collections.abc import Callable
from dataclasses import replace

from tests.durable.generated import forms, snippets
from tests.durable.generated.expressions import Expressions, Scope, Variable
from tests.durable.generated.forms import FREQUENT, MUTABLE, TYPES
from tests.durable.generated.library import RISKY_SITE_MIN
from tests.durable.generated.tree import CLAUSE, STATEMENT, Node, block, clause, statement

NESTING_MAX = 3
LOOPS_MAX = 2

Result = tuple[Node, Scope]
"""A statement, and the scope that follows it."""
Rule = Callable[[Scope], Result | None]
"""Generates one kind of statement; returns None where the scope does not allow it."""


class Statements:
    """The source of the statements of one program."""

    def __init__(self, draw: random.Random, expressions: Expressions, is_simple: bool = False) -> None:
        self._draw = draw
        self._make = expressions
        self.simple: list[Rule] = [
            *[self._declaration] * 4, *[self._assignment, self._change, self._call, self._show] * 3,
            self._swap, self._assertion, self._narrowing,
        ]  # fmt: skip
        self.compound: list[Rule] = [*[self._if, self._try] * 3, self._for, self._for, self._while, self._match]
        if is_simple:
            self.simple = [*[self._call] * 4, self._assignment, self._assignment, self._declaration]
        else:
            self.compound += [self._saga, self._closure, self._suppression]
            self.compound += [lambda scope: self.snippet(scope, draw.choice(snippets.SEQUENTIAL))] * 12

    def sequence(self, scope: Scope, count: int) -> tuple[list[Node], Scope]:
        """Returns statements, and the scope after them."""
        found: list[Node] = []
        while len(found) < count:
            is_compound = scope.nesting < NESTING_MAX and self._draw.random() < 0.45 - 0.1 * scope.nesting
            simple = self.simple + [self._declaration, self._change] * (3 if scope.may_alias else 0)
            if result := self._draw.choice(self.compound if is_compound else simple)(scope):
                found.append(result[0])
                scope = result[1]
        return found, scope

    def body(self, scope: Scope, jump_share: float = 0.25) -> Node:
        """Returns a nested block, which may end with a jump."""
        found, scope = self.sequence(replace(scope, nesting=scope.nesting + 1), self._draw.choice((1, 1, 2)))
        # Outside of these statements, a jump would only skip the rest of the program.
        jump_share *= 1 if scope.loops or scope.is_in_try or scope.is_in_handler else 0.4
        return block(*found, *([self._jump(scope)] if self._draw.random() < jump_share else []))

    def show(self, variable: Variable) -> Node:
        """Returns a call that records the value of a variable and never fails."""
        return statement(f"await pass_{variable.type}(lane, -1, {variable.name})")

    def snippet(self, scope: Scope, form: str) -> Result:
        """Returns the statements of one of `snippets.py`."""
        names = {letter: self._make.name() for letter in "ABCDEFGH"}
        form = re.sub(r"\b[A-H]\b", lambda it: names[it[0]], form)
        form = re.sub(r"show\((.*)\)$", r"await note(lane, -1, repr(\1))", form, flags=re.MULTILINE)
        form = form.replace("safe(", "pass_int(lane, -1, ")
        form = re.sub(r"risky\(", lambda _: f"pass_int(lane, {RISKY_SITE_MIN + self._make.site(scope)}, ", form)
        parts: list[str | Node] = []
        for piece in re.split(r"(\n *BODY|\n *INNER)", form):
            if piece.strip() not in ("BODY", "INNER"):
                parts += self._make.fill(STATEMENT, piece, scope, 1)[0].parts
                continue
            inner = replace(scope, nesting=max(scope.nesting, 1))
            if piece.strip() == "INNER":
                variables = tuple(replace(it, is_assignable=False) for it in scope.variables)
                inner = replace(inner, variables=variables, result="int", loops=0, is_in_handler=False)
            depth = piece.count(" ") // 4
            body = self.body(inner) if depth else clause("\n", self.sequence(inner, 1)[0][0])
            for _ in range(depth - 1):
                body = block(body)
            parts.append(body)
        return statement(*parts), scope

    def _jump(self, scope: Scope) -> Node:
        error = self._draw.choice(forms.RAISED)
        raising = self._draw.choice((f"raise {error}($str)",) * 4 + (f"raise {error}",))
        jumps = [f"return ${scope.result}"] * 2 + [raising] * (3 if scope.is_in_try else 1)
        jumps += ["break", "continue"] * (4 if scope.loops else 0)
        jumps += ["raise", "raise"] if scope.is_in_handler else []
        return self._make.fill(STATEMENT, self._draw.choice(jumps), scope)[0]

    def _declaration(self, scope: Scope) -> Result:
        kind, name = self._draw.choice(MUTABLE if scope.may_alias else FREQUENT), self._make.name()
        is_owner = kind in MUTABLE and not scope.may_alias and self._draw.random() < 0.7
        value = self._make.new_object(kind, scope) if is_owner else self._make.value(kind, scope)
        is_annotated = kind == "maybe" or self._draw.random() < 0.2
        if is_annotated and is_owner and kind in ("ints", "strs", "items", "counts"):
            value = Node(kind, ("{}" if kind == "counts" else "[]",))
        target = f"{name}: {TYPES[kind].annotation}" if is_annotated else name
        return statement(target, " = ", value), scope.plus(Variable(name, kind, is_owner))

    def _sources(self, target: Variable, scope: Scope) -> Scope:
        """Returns the scope of a new value. In a loop it has older variables only, so that no value doubles."""
        return replace(scope, variables=scope.variables[: scope.variables.index(target)]) if scope.loops else scope

    def _assignment(self, scope: Scope) -> Result | None:
        if not (targets := [it for it in scope.variables if it.is_assignable]):
            return None
        target = self._draw.choice(targets)
        sources = self._sources(target, scope)
        if target.type in forms.AUGMENTED and self._draw.random() < 0.5:
            form = self._draw.choice(forms.AUGMENTED[target.type])
            return self._make.fill(STATEMENT, form, sources, target=target.name)[0], scope
        value = (self._make.new_object if target.is_owner else self._make.value)(target.type, sources)
        return statement(target.name, " = ", value), scope

    def _change(self, scope: Scope) -> Result | None:
        owners = [it for it in scope.variables if it.is_owner and it.is_assignable]
        if not (targets := [it for it in scope.variables if it.type in MUTABLE] if scope.may_alias else owners):
            return None
        target = self._draw.choice(targets[-4:])
        form = self._draw.choice(TYPES[target.type].changes)
        return self._make.fill(STATEMENT, form, self._sources(target, scope), target=target.name)[0], scope

    def _swap(self, scope: Scope) -> Result | None:
        names = [it.name for it in scope.variables if it.type == "int" and it.is_assignable]
        if len(names) < 2:
            return None
        one, other = self._draw.sample(names, 2)
        return statement(f"{one}, {other} = {other}, {one} + 1"), scope

    def _call(self, scope: Scope) -> Result:
        kind = self._draw.choice([function.result for function in scope.functions] * 8 + list(FREQUENT))
        name = self._make.name()
        if self._draw.random() < 0.5:
            return statement(self._make.awaited(kind, scope)), scope
        return statement(name, " = ", self._make.awaited(kind, scope)), scope.plus(Variable(name, kind))

    def _show(self, scope: Scope) -> Result:
        return self._make.fill(STATEMENT, f"await note(lane, {self._make.site(scope)}, $str)", scope)[0], scope

    def _assertion(self, scope: Scope) -> Result | None:
        return (self._make.fill(STATEMENT, "assert $bool, $str", scope)[0], scope) if scope.is_in_try else None

    def _narrowing(self, scope: Scope) -> Result:
        name = self._make.name()
        form = self._draw.choice(
            (
                f"if ({name} := await pass_maybe(lane, -1, $maybe)) is not None:",
                f"{name} = await pass_maybe(lane, -1, $maybe)\nif {name}:",
            )
        )
        body = self.body(scope.plus(Variable(name, "int", is_assignable=False)))
        return statement(*self._make.fill(STATEMENT, form, scope)[0].parts, body), scope

    def _condition(self, scope: Scope) -> Node:
        kind = "bool" if self._draw.random() < 0.7 else self._draw.choice(FREQUENT)
        return self._make.value(kind, scope, is_stored=False)

    def _else(self, scope: Scope, share: float) -> list[Node]:
        return [clause("\nelse:", self.body(scope))] if self._draw.random() < share else []

    def _if(self, scope: Scope) -> Result:
        parts = ["if ", self._condition(scope), ":", self.body(scope, 0.4)]
        if self._draw.random() < 0.2:
            parts.append(clause("\nelif ", self._condition(scope), ":", self.body(scope)))
        return statement(*parts, *self._else(scope, 0.4)), scope

    def _for(self, scope: Scope) -> Result | None:
        if scope.loops >= LOOPS_MAX:
            return None
        head, bound = self._make.fill("head", self._draw.choice(forms.LOOPS), scope)
        read = set(re.findall(r"\w+", str(head)))
        kept = tuple(
            replace(it, is_assignable=False) if it.is_owner and it.name in read else it for it in scope.variables
        )
        inner = replace(scope, variables=kept, loops=scope.loops + 1).plus(*bound)
        start, colon, name = "for ", ":", self._make.name()
        if scope.may_alias:  # a list may grow through an alias in each round
            start, colon = f"{name} = 0\nfor ", f":\n    if ({name} := {name} + 1) > 4:\n        break"
        return statement(start, head, colon, self.body(inner, 0.1), *self._else(scope, 0.25)), scope

    def _while(self, scope: Scope) -> Result | None:
        if scope.loops >= LOOPS_MAX:
            return None
        name, rounds = self._make.name(), self._draw.randint(1, 3)
        scope = scope.plus(Variable(name, "int", is_assignable=False))
        count = f"\n    {name} += 1"  # no node of its own: a loop without it would never end
        heads = (
            f"{name} < {rounds}:{count}",
            f"{name} < {rounds} and $bool:{count}",
            f"True:{count}\n    if {name} > {rounds}:\n        break",
        )
        head = self._make.fill("head", self._draw.choice(heads), scope)[0]
        body = self.body(replace(scope, loops=scope.loops + 1), 0.1)
        return statement(f"{name} = 0\nwhile ", head, body, *self._else(scope, 0.25)), scope

    def _match(self, scope: Scope) -> Result:
        kind = self._draw.choice(list(forms.PATTERNS))
        cases = []
        for form in self._draw.sample(forms.PATTERNS[kind], 2) + ["_"] * self._draw.randint(0, 1):
            pattern, bound = self._make.fill("pattern", form, scope)
            cases.append(clause("case ", pattern, ":", self.body(scope.plus(*bound))))
        return statement("match ", self._make.value(kind, scope), ":", block(*cases)), scope

    def _try(self, scope: Scope) -> Result:
        has_finally = self._draw.random() < 0.4
        parts = ["try:", self.body(replace(scope, is_in_try=True))]
        handlers = [self._handler(scope) for _ in range(self._draw.randint(0 if has_finally else 1, 2))]
        if handlers and self._draw.random() < 0.1:
            handlers.append(clause("\nexcept:", self.body(replace(scope, is_in_handler=True))))
        parts += handlers + (self._else(scope, 0.3) if handlers else [])
        if has_finally:
            parts.append(clause("\nfinally:", self.body(replace(scope, is_in_handler=False), 0.15)))
        return statement(*parts), scope

    def _handler(self, scope: Scope) -> Node:
        caught, inner = self._draw.choice(forms.CAUGHT), replace(scope, is_in_handler=True)
        if self._draw.random() < 0.3:
            return clause(f"\nexcept {caught}:", self.body(inner))
        error, text = f"error_{self._make.name()}", Variable(self._make.name(), "str")
        reading = self._draw.choice(
            ("str(E)", 'f"failed: {E}"', 'f"{type(E).__name__}: {E}"', "'a' if isinstance(E, CardDeclined) else 'b'")
        )
        reading = "str(E.seconds + 1)" if caught == "Throttled" else reading
        first = [statement(f"{text.name} = ", re.sub(r"\bE\b", error, reading)), self.show(text)]
        rest = self.body(inner.plus(text), 0.15).parts
        if self._draw.random() < 0.15:
            again = (f"raise {error}", f"raise SoldOut({text.name}) from {error}", "raise ValueError('b') from None")
            rest = (*rest[:1], statement(self._draw.choice(again)))
        return Node(CLAUSE, (f"\nexcept {caught} as {error}:", block(*first, *rest)))

    def _suppression(self, scope: Scope) -> Result:
        caught = self._draw.choice(forms.CAUGHT).strip("()")
        return statement(f"with suppress({caught}):", self.body(replace(scope, is_in_try=True))), scope

    def _closure(self, scope: Scope) -> Result | None:
        """Returns a nested function that changes a variable, and an expression that reads it around a call."""
        targets = [it.name for it in scope.variables if it.type == "int" and it.is_assignable]
        if scope.nesting or not targets:
            return None
        target, function, parameter = self._draw.choice(targets), self._make.name(), self._make.name()
        form = (
            f"async def {function}({parameter}: int) -> int:\n    nonlocal {target}\n"
            f"    {target} += await pass_int(lane, {self._make.site(scope)}, {parameter})\n    return {target}\n"
            f"await pass_int(lane, -1, {target} + await {function}($int) - {target} * 2)"
        )
        return self._make.fill(STATEMENT, form, scope)[0], scope

    def _saga(self, scope: Scope) -> Result | None:
        if scope.nesting:
            return None
        undo, step, inner = self._make.name(), self._make.name(), replace(scope, is_in_try=True)
        steps = []
        for _ in range(self._draw.randint(1, 3)):
            name = self._make.name()
            steps.append(statement(name, " = ", self._make.task_call("int", inner, 1, "await ")))
            steps.append(statement(f"{undo}.append(lambda: pass_int(lane, {self._make.site(scope)}, {name}))"))
        compensate = statement(f"for {step} in reversed({undo}):\n    await {step}()")
        handler = block(compensate, *[statement("raise")] * self._draw.randint(0, 1))
        head = f"{undo}: list[Callable[[], Awaitable[int]]] = []\ntry:"
        return statement(head, block(*steps), "\nexcept Exception:", handler), scope
