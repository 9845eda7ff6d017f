"""Lists the public names of the SDK, with a page for each module."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from importlib import import_module

from tools.manual.reference.definitions import describe
from tools.manual.reference.page import FOLDER, Page

MODULES = {
    "littlehorse.durable": "workflows and tasks as Python functions",
    "littlehorse.client": "clients that start runs, wait for them and control them",
    "littlehorse.worker": "workers, and the context of a task",
    "littlehorse.testing": "workflows in memory, and a server for tests",
    "littlehorse.testing.plugin": "the fixtures for pytest",
    "littlehorse.outbox": "starts and events in a database transaction",
    "littlehorse.outbox.sqlalchemy": "the outbox for SQLAlchemy",
    "littlehorse.django": "the outbox for Django",
    "littlehorse.django.testing": "test cases with a server and workers",
    "littlehorse.agents": "durable agents of any library",
    "littlehorse.pydantic_ai": "durable agents of Pydantic AI",
    "littlehorse.openai_agents": "durable agents of the OpenAI Agents SDK",
    "littlehorse.langgraph": "durable graphs of LangGraph",
    "littlehorse.workflow": "the builder",
    "littlehorse.config": "settings and connections",
    "littlehorse.exceptions": "exceptions of tasks and workers",
    "littlehorse.logs": "the task of a log record",
    "littlehorse.lh_struct": "classes as StructDefs",
    "littlehorse.utils": "conversions between Python values and those of the contract",
    "littlehorse.client_interceptors": "the gRPC interceptors of the published SDK",
    "littlehorse": "shortcuts of the published SDK",
}
_FIRST = {"task", "workflow", "Client", "Run", "Workers", "WorkerContext", "Workflow", "WorkflowThread", "LHConfig"}
# Modules whose other names are internal.
_ONLY = {
    "littlehorse.testing.plugin": ["lh_server", "lh_server_of_session", "world"],
    "littlehorse.logs": ["TaskFields"],
}


def public_names(module_name: str) -> list[str]:
    """Returns the names in `__all__`, or else those that the module defines, and its constants."""
    module = import_module(module_name)
    if module_name in _ONLY:
        return _ONLY[module_name]
    visible = {name: value for name, value in vars(module).items() if not name.startswith("_")}
    own = [name for name, value in visible.items() if getattr(value, "__module__", "") == module_name]
    constants = [name for name, value in visible.items() if name.isupper() and isinstance(value, str | float | tuple)]
    constants += [name for name in getattr(module, "__annotations__", ()) if name in visible]
    values = {name: getattr(module, name) for name in [*getattr(module, "__all__", own), *constants]}
    names = [name for name, value in values.items() if not inspect.ismodule(value)]
    return sorted(names, key=lambda name: _rank(name, values[name]))


def _rank(name: str, value: object) -> tuple[bool, ...]:
    """Puts the main classes first, then functions, other classes, their asynchronous twins, errors and constants."""
    is_error = inspect.isclass(value) and issubclass(value, BaseException)
    return name.isupper(), is_error, name.startswith("Async"), name not in _FIRST, not inspect.isfunction(value)


def pages() -> list[Page]:
    """Returns a page for each module."""
    return [
        Page(f"{FOLDER}/sdk/{module}.md", f"`{module}`", summary, list(_blocks(module, summary)))
        for module, summary in MODULES.items()
    ]


def _blocks(module: str, summary: str) -> Iterator[str]:
    yield f"{summary[0].upper()}{summary[1:]}."
    for name in public_names(module):
        yield from describe(module, name)
