"""Imports the adapter of each agent library that the process uses (11/E-6600).

A tool may run an agent of another library than its own. Without that library's adapter, all tools of the inner agent
would share one idempotency key. The tool may even be the first to import the library, so imports are watched too.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, NamedTuple

from littlehorse.agents.failures import Unsupported
from littlehorse.agents.paths import EnclosingStep, enclosing_step
from littlehorse.agents.step_context import refuse_shared_key

_log = logging.getLogger("littlehorse.worker")


class Library(NamedTuple):
    """A library. `attribute` tells its package from a module of the application that has the same name."""

    adapter: str
    attribute: str


_LIBRARIES = {
    "pydantic_ai": Library("littlehorse.pydantic_ai", "Agent"),
    "agents": Library("littlehorse.openai_agents", "set_default_openai_key"),
    "langchain_core": Library("littlehorse.agents.inner_langchain", "__version__"),
}


@cache
def adapt_libraries() -> None:
    """Adapts the libraries that are imported now or later, once."""
    sys.meta_path.insert(0, _AdaptingFinder())
    for name in _LIBRARIES.keys() & sys.modules.keys():
        _adapt(import_module(name))  # waits if another thread is still importing it


def _adapt(package: ModuleType) -> None:
    library = _LIBRARIES[package.__name__]
    if not hasattr(package, library.attribute):
        return
    try:
        import_module(library.adapter)
    except ImportError as error:
        text = "If a tool runs an agent of %s, all tools of that agent share one idempotency key, because: %s"
        _log.warning(text, package.__name__, error)
        if package.__name__ == "agents":
            _guard_runner(package.Runner, text % (package.__name__, error))


def _guard_runner(runner: Any, problem: str) -> None:
    """Fails a run once a tool of an unrecorded agent reads the shared key, which a bank would take for a repetition."""

    def refuse(outer: EnclosingStep) -> None:
        if enclosing_step.get() is outer:  # a step inside that tool has its own key
            error = Unsupported(problem)
            # The SDK hands the exception of a tool to its model.
            outer.recorder._event_loop.call_soon_threadsafe(outer.recorder._steps.cancel_loop, error)
            raise error

    @contextmanager
    def guarding() -> Iterator[None]:
        outer = enclosing_step.get()
        token = refuse_shared_key.set(refuse_shared_key.get() if outer is None else partial(refuse, outer))
        try:
            yield
        finally:
            refuse_shared_key.reset(token)

    run: Callable[..., Any] = runner.run

    @wraps(run)
    async def run_async(*arguments: object, **options: object) -> object:
        with guarding():
            return await run(*arguments, **options)

    runner.run = staticmethod(run_async)
    for name in ("run_sync", "run_streamed"):
        setattr(runner, name, staticmethod(guarding()(getattr(runner, name))))


class _AdaptingFinder:
    """Lets the other finders find a library, and adapts it once it has been executed."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in _LIBRARIES:
            return None
        found = (finder.find_spec(name, path, target) for finder in sys.meta_path if finder is not self)
        spec = next(filter(None, found), None)
        if spec is not None and spec.loader is not None:
            spec.loader = _AdaptingLoader(spec.loader)  # type: ignore[assignment]
        return spec


class _AdaptingLoader:
    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        _adapt(module)
