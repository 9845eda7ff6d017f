"""Generates the program of a seed: a workflow with its helpers, child workflows and inputs."""

from __future__ import annotations

import random
import re
from dataclasses import dataclass

from tests.durable.generated import snippets
from tests.durable.generated.concurrency import Concurrency
from tests.durable.generated.expressions import Expressions, Function, Scope, Variable
from tests.durable.generated.forms import FREQUENT, MUTABLE, TYPES
from tests.durable.generated.statements import Statements
from tests.durable.generated.tree import MODULE, NUMBER, Node, block, clause, statement

SIMPLE_SHARE = 0.2
"""Share of programs for which the server has many shortcuts."""
ALIASING_SHARE = 0.5
"""Share of programs that change any object in place."""
CONCURRENT_SHARE = 0.4
REPAIRED_CONCURRENT_SHARE = 0.7
EXECUTIONS = 2
"""Number of executions of a program, each with its own inputs and failures of tasks."""
_MAIN_LENGTHS = (1, 2, 2, 2, 3, 3, 4, 6)
"""Numbers of statements of a workflow. Most programs are short, since a run executes a larger share of a short one."""
_MAIN_PARAMETERS = ("int", "int", "float", "str", "bool", "ints", "strs", "counts", "item")
"""Types of the first inputs. Without variables of these types, most expressions would be constants."""


@dataclass(frozen=True)
class Program:
    seed: int
    tree: Node
    """The functions. The workflow to start is `main_NUMBER`."""
    inputs: tuple[str, ...] = ("",)
    """The arguments after the lane as source text, for each execution."""

    def __str__(self) -> str:
        return f"# seed {self.seed}, inputs {' and '.join(f'({it})' for it in self.inputs)}\n{self.tree}"


def generate(
    seed: int, concurrent_share: float = CONCURRENT_SHARE, may_race: bool = True, is_repaired: bool = False
) -> Program:
    """Returns the program of a seed. Unless it `may_race`, its effects do not depend on the order of outcomes.

    If it `is_repaired` and concurrent, it begins with a group, mostly of child workflows, that an outage can end.
    """
    draw = random.Random(seed)
    is_simple = draw.random() < SIMPLE_SHARE
    expressions = Expressions(draw, is_simple)
    statements = Statements(draw, expressions, is_simple)
    concurrency = Concurrency(draw, expressions, statements, is_repaired)
    is_concurrent = not is_simple and draw.random() < (REPAIRED_CONCURRENT_SHARE if is_repaired else concurrent_share)
    may_alias = not is_simple and (may_race or not is_concurrent) and draw.random() < ALIASING_SHARE
    if is_concurrent:
        statements.compound += concurrency.rules
    names = [f"helper_{NUMBER}_{index}" for index in range(0 if is_simple else draw.choice((0, 0, 0, 1, 1, 2)))]
    names += [f"child_{NUMBER}"] if is_concurrent and draw.random() < (0.7 if is_repaired else 0.4) else []
    draw.shuffle(names)
    functions: list[Function] = []
    definitions = []
    for name in [*names, f"main_{NUMBER}"]:
        is_main = name.startswith("main")
        expressions.begin_function()
        kinds = [*(_MAIN_PARAMETERS if is_main else ("int",)), *draw.choices(FREQUENT, k=draw.randint(0, 2))]
        kinds += draw.choices(MUTABLE, k=2 if may_alias else 0)
        parameters = tuple(Variable(expressions.name(), kind) for kind in kinds)
        function = Function(name, tuple(kinds), draw.choice(FREQUENT))
        scope = Scope(function.result, parameters, tuple(functions), nesting=0 if is_main else 1, may_alias=may_alias)
        first = []
        if is_main and not is_simple:
            forms = snippets.RACING if is_concurrent and may_race else snippets.SEQUENTIAL
            statements.compound += [lambda inner: statements.snippet(inner, draw.choice(forms))] * 8  # noqa: B023
            opening = draw.choice(concurrency.groups)(scope) if is_repaired and is_concurrent else None
            first, scope = (
                ([opening[0]], opening[1]) if opening else ([statements.snippet(scope, draw.choice(forms))[0]], scope)
            )
        length = draw.choice(_MAIN_LENGTHS) if is_main else draw.randint(1, 2)
        body, scope = statements.sequence(scope, length + may_alias)
        shown = [statements.show(variable) for variable in _assigned(scope, body)] if is_main else []
        last = statement("return ", expressions.value(function.result, scope))
        definitions.append(clause(_signature(function, parameters), block(*first, *body, *shown, last), "\n\n"))
        functions.append(function)
    literals = [TYPES[kind].literals for kind in functions[-1].parameters]
    inputs = tuple(", ".join(draw.choice(choices) for choices in literals) for _ in range(EXECUTIONS))
    return Program(seed, Node(MODULE, (*concurrency.definitions, *definitions)), inputs)


def only(snippet: str) -> Program:
    """Returns a program that has nothing but one of `snippets.py`."""
    draw = random.Random(snippet)
    expressions = Expressions(draw)
    parameters = tuple(Variable(expressions.name(), kind) for kind in ("int", "bool", "float"))
    body, _ = Statements(draw, expressions).snippet(Scope("int", parameters), snippet)
    head = _signature(Function(f"main_{NUMBER}", (), "int"), parameters)
    return Program(0, clause(head, block(body, statement("return 0"))), ("3, True, 0.5", "-2, False, 2.0"))


def _assigned(scope: Scope, body: list[Node]) -> list[Variable]:
    """Returns the variables that the statements may have changed."""
    if scope.may_alias:
        return [variable for variable in scope.variables if variable.type in MUTABLE][-5:]
    names = set(re.findall(r"^\s*(?:del )?(v\d+)(?:, (v\d+))?", "\n".join(map(str, body)), re.MULTILINE))
    return [variable for variable in scope.variables if any(variable.name in pair for pair in names)]


def _signature(function: Function, parameters: tuple[Variable, ...]) -> str:
    decorator = "@workflow\n" if function.name.endswith(NUMBER) else ""
    listed = "".join(f", {it.name}: {TYPES[it.type].annotation}" for it in parameters)
    return f"{decorator}async def {function.name}(lane: str{listed}) -> {TYPES[function.result].annotation}:"
