"""Translates between the paths of our modules and the paths that stored code, rows and failures have for them.

Stored data never changes, so a module that it can name either keeps its path, or gets a row here. Programs cannot
import the stored paths.
"""

_PACKAGE = "littlehorse."

_WRITTEN = {
    "converter": "_values.converter",
    "durable.compiler.refusal": "durable.refusal",
    "durable.values.passing": "_values.passing.passage",
    "durable.values.losses": "_values.passing.losses",
    "values": "_values",
}
"""Stored path -> present path, for the paths that new data has too. A row for a package covers its modules.

Stored workflows catch errors by these names, and they are part of the digests of bundles.
"""

_ONLY_READ = {
    "definitions.limit": "durable.limit",
    "durable.deployment": "durable.deploying.deployment",
    "limit": "durable.limit",
    "pydantic_ai.agent_workflow": "agents.agent_workflow",
    "pydantic_ai.dependencies": "agents.dependencies",
    "pydantic_ai.in_memory": "agents.in_memory",
    "pydantic_ai.journal": "agents.journal",
    "pydantic_ai.step_context": "agents.step_context",
    "values.registry.forms": "_values.registry.encodings",
}
"""The same for the modules in which earlier releases defined public objects."""

_PRESENT = _WRITTEN | _ONLY_READ
_STORED = {present: stored for stored, present in _WRITTEN.items()}


def present_module(stored: str) -> str:
    """Returns the path under which a module that stored data names can be imported."""
    return _translated(stored, _PRESENT)


def stored_module(present: str) -> str:
    """Returns the path that stored data has for a module."""
    return _translated(present, _STORED)


def _translated(module: str, table: dict[str, str]) -> str:
    if not module.startswith(_PACKAGE):
        return module
    inner = row = module.removeprefix(_PACKAGE)
    while row and row not in table:
        row = row.rpartition(".")[0]
    return _PACKAGE + table[row] + inner.removeprefix(row) if row else module
