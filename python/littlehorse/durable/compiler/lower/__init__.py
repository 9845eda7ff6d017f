"""Lowers the syntax tree of a workflow to a control-flow graph, and infers the types of its values on the way.

`Lowering` is the state of one pass. A loop can carry a new type back to code that is already lowered, so passes repeat
until their `Facts` no longer change. The other files register functions for Python's constructs in `hooks.py`.

| File | Job |
|---|---|
| `lowering.py`, `flow.py`, `value.py` | the current place in the graph, what is known there, and computed values |
| `scopes.py`, `variables.py` | the variables of each inlined call; reading and assigning them |
| `aliases.py`, `places.py` | changes of lists, dicts and records, and the other variables that would see them |
| `steps.py`, `conversion.py` | nodes that workers execute; values between types, and to and from tasks |
| `statements.py`, `loops.py`, `patterns.py`, `exceptions.py`, `jumps.py` | control flow |
| `expressions.py`, `operators.py`, `access.py` | expressions other than calls |
| `calls.py`, `functions.py`, `methods.py`, `library.py`, `results.py` | calls, and the types of their results |
| `workflow.py` | parameters and result |
"""

from __future__ import annotations

from typing import Any

from littlehorse.durable.compiler.graph import Graph
from littlehorse.durable.compiler.lower import (  # noqa: F401  # they register their constructs
    access,
    calls,
    expressions,
    library,
    loops,
    operators,
    patterns,
    statements,
)
from littlehorse.durable.compiler.lower.flow import Facts
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.workflow import lower_function
from littlehorse.durable.compiler.names import UserCode
from littlehorse.durable.compiler.parse.source import Source
from littlehorse.durable.definitions import WorkflowDefinition

_PASSES_MAX = 100
"""Number of passes after which the inference is given up. Types only grow, and most workflows need two or three."""


def lower_workflow(definition: WorkflowDefinition[..., Any], source: Source, user_code: UserCode) -> Graph:
    """Returns the graph of a workflow. Raises CompileError."""
    facts = Facts()
    for _ in range(_PASSES_MAX):
        facts.has_changed = False
        code = Lowering(definition, source, user_code, facts)
        lower_function(code)
        if not facts.has_changed:
            if code.doubts:
                raise code.doubts[0]
            return code.graph
    raise code.refusal("its types cannot be inferred: move a part of it into a task", source.tree)
