"""Generates statements with `asyncio` whose outcome does not depend on timing.

Each branch has a lane of its own. At most one branch of a statement can fail, unless the failures are collected. The
lanes of its siblings end with `RACING`: how far they get before the failure is a matter of timing.
"""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial

from tests.durable.generated.expressions import Expressions, Function, Scope, Variable
from tests.durable.generated.forms import FREQUENT, TYPES
from tests.durable.generated.statements import Result, Rule, Statements
from tests.durable.generated.tree import NUMBER, STATEMENT, Node, block, clause, statement

RACING = "~"

_ALERT = "        await note(lane, -3, 'alert')\n"
_WRAP = "        raise SoldOut(str(error)) from error\n"
_PASS_ON = "        raise\n"
_REACTIONS = (_PASS_ON, _PASS_ON, _PASS_ON, _ALERT + _PASS_ON, _WRAP, _ALERT + _WRAP)
"""What a helper may do with an outage."""
_CLEANUP = "    finally:\n        await note(lane, -4, 'cleanup')\n"
_CLEANUP_SHARE = 0.25


class Concurrency:
    """The source of the concurrent statements of one program."""

    def __init__(
        self, draw: random.Random, expressions: Expressions, statements: Statements, passes_outages: bool = False
    ) -> None:
        self._draw = draw
        self._make = expressions
        self._statements = statements
        self._passes_outages = passes_outages
        self.definitions: list[Node] = []
        """The helpers that the statements so far need."""
        self.rules: list[Rule] = [
            self._gather, self._gather, self._failing_gather, self._collecting_gather, self._fan_out, self._fan_out,
            self._task_group, self._failing_group, self._timeout, self._expiry,
        ]  # fmt: skip
        with_child = partial(self._task_group, has_child=True)
        self.groups: list[Rule] = [self._gather, self._gather, self._task_group, with_child, with_child, self._fan_out]

    def _lane(self, scope: Scope, suffix: str = "") -> str:
        return f"lane + '/{self._make.site(scope)}{suffix}'"

    def _branch(self, scope: Scope, is_child: bool = False) -> tuple[Node, str]:
        """Returns a call that never fails, and the type of its result."""
        scope = replace(scope, can_await=False)
        children = [it for it in scope.functions if is_child and it.name.startswith("child_")]
        if children or (scope.functions and self._draw.random() < 0.6):
            function = self._guarded(self._draw.choice(children or scope.functions))
            return self._make.function_call(function, scope, 1, self._lane(scope)), function.result
        kind = self._draw.choice(FREQUENT)
        return self._make.fill("call", f"pass_{kind}({self._lane(scope)}, -1, ${kind})", scope, 1)[0], kind

    def _guarded(self, function: Function) -> Function:
        """Defines a helper that calls a function and catches its exceptions."""
        guarded = replace(function, name=f"{function.name}_guarded_{len(self.definitions)}")
        parameters = "".join(f", p{n}: {TYPES[kind].annotation}" for n, kind in enumerate(function.parameters))
        arguments = "".join(f", p{n}" for n in range(len(function.parameters)))
        result = TYPES[function.result]
        passing = cleanup = ""
        if self._passes_outages:
            passing = f"    except ConnectionAbortedError as error:\n{self._draw.choice(_REACTIONS)}"
            cleanup = _CLEANUP if self._draw.random() < _CLEANUP_SHARE else ""
        self.definitions.append(
            clause(
                f"async def {guarded.name}(lane: str{parameters}) -> {result.annotation}:\n"
                f"    try:\n        return await {function.name}(lane{arguments})\n{passing}"
                f"    except Exception as error:\n        await note(lane, -1, str(error))\n"
                f"        return {result.literals[0]}\n{cleanup}\n"
            )
        )
        return guarded

    def _unpacked(self, branches: list[tuple[Node, str]], scope: Scope) -> Result:
        variables = [Variable(self._make.name(), kind) for _, kind in branches]
        calls = [part for call, _ in branches for part in (call, ", ")][:-1]
        names = ", ".join(variable.name for variable in variables)
        return statement(f"{names} = await asyncio.gather(", *calls, ")"), scope.plus(*variables)

    def _gather(self, scope: Scope) -> Result:
        return self._unpacked([self._branch(scope) for _ in range(self._draw.randint(2, 3))], scope)

    def _failing_gather(self, scope: Scope) -> Result:
        site = self._make.site(replace(scope, is_in_try=True))
        calls = [f"pass_int({self._lane(scope)}, {site}, $int)", f"pass_int({self._lane(scope, RACING)}, -1, 0)"]
        self._draw.shuffle(calls)
        return self._unpacked([(self._make.fill("call", call, scope, 1)[0], "int") for call in calls], scope)

    def _collecting_gather(self, scope: Scope) -> Result:
        risky, name = replace(scope, is_in_try=True), self._make.name()
        calls = ", ".join(f"pass_int({self._lane(scope)}, {self._make.site(risky)}, $int)" for _ in range(2))
        form = (
            f"for {name} in await asyncio.gather({calls}, return_exceptions=True):\n"
            f"    if isinstance({name}, BaseException):\n        await note(lane, -1, str({name}))\n"
            f"    else:\n        await pass_int(lane, -1, {name})"
        )
        return self._make.fill(STATEMENT, form, scope, 1)[0], scope

    def _fan_out(self, scope: Scope) -> Result:
        result, index, item, slots = (self._make.name() for _ in range(4))
        lane, before = f"{self._lane(scope)} + '.' + str({index})", ""
        call = f"pass_int({lane}, -1, {item})"
        if self._draw.random() < 0.7:
            limited = f"limited_{NUMBER}_{len(self.definitions)}"
            self.definitions.append(
                clause(
                    f"async def {limited}(lane: str, slots: asyncio.Semaphore, value: int) -> int:\n"
                    "    async with slots:\n"
                    "        return await pass_int(lane, -1, await pass_int(lane, -2, value))\n\n"
                )
            )
            before = f"{slots} = asyncio.Semaphore({self._draw.randint(1, 2)})\n"
            call = f"{limited}({lane}, {slots}, {item})"
        opening, closing = self._draw.choice(
            (("asyncio.gather(*(", "))"), ("asyncio.gather(*[", "])"), ("each((", "), at_once=2)"))
        )
        form = f"{before}{result} = await {opening}{call} for {index}, {item} in enumerate("
        items = self._make.value("ints", scope, 1, is_stored=False)
        return statement(form, items, f"){closing}"), scope.plus(Variable(result, "ints"))

    def _task_group(self, scope: Scope, has_child: bool = False) -> Result:
        group, starts, readings, variables = self._make.name(), [], [], []
        for index in range(self._draw.randint(1 + has_child, 3)):
            (call, kind), handle = self._branch(scope, has_child and not index), self._make.name()
            variables.append(Variable(self._make.name(), kind))
            starts.append(statement(f"{handle} = {group}.create_task(", call, ")"))
            readings.append(clause(f"\n{variables[-1].name} = {handle}.result()"))
        head = f"async with asyncio.TaskGroup() as {group}:"
        return statement(head, block(*starts), *readings), scope.plus(*variables)

    def _failing_group(self, scope: Scope) -> Result:
        """Returns a group whose first task may fail, while the block still evaluates the arguments of the others."""
        group, error, risky = self._make.name(), self._make.name(), replace(scope, is_in_try=True)
        calls = [f"pass_int({self._lane(scope)}, {self._make.site(risky)}, $int)"]
        calls += [f"pass_str({self._lane(scope, RACING)}, -1, str($decimal * 2))" for _ in range(2)]
        starts = "".join(f"        {group}.create_task({call})\n" for call in calls)
        form = (
            f"try:\n    async with asyncio.TaskGroup() as {group}:\n{starts}"
            f"except ExceptionGroup as {error}:\n    await note(lane, -1, str({error}))"
        )
        return self._make.fill(STATEMENT, form, replace(scope, can_await=False), 1)[0], scope

    def _timeout(self, scope: Scope) -> Result:
        """Returns a timeout that does not expire."""
        if self._draw.random() < 0.5:
            return statement("async with asyncio.timeout(3600):", self._statements.body(scope)), scope
        variable = Variable(self._make.name(), self._draw.choice(FREQUENT))
        call = self._make.task_call(variable.type, scope, 1)
        return statement(f"{variable.name} = await asyncio.wait_for(", Node("call", call.parts), ", 3600)"), scope.plus(
            variable
        )

    def _expiry(self, scope: Scope) -> Result | None:
        """Returns a timeout that expires. It takes a second, so it is never in a loop."""
        if scope.loops:
            return None
        wait = self._draw.choice(
            (
                "await asyncio.wait_for(asyncio.sleep(3600), 1)",
                "async with asyncio.timeout(1):\n    await asyncio.sleep(3600)\n    await note(lane, -1, 'late')",
                "async with asyncio.timeout(1):\n    try:\n        await asyncio.sleep(3600)\n"
                "    except Exception:\n        await note(lane, -1, 'caught')\n"
                "    finally:\n        await note(lane, -1, 'finally')",
            )
        )
        return statement("try:", block(statement(wait)), "\nexcept TimeoutError:", self._statements.body(scope)), scope
