"""Recognises the installed packages that were written for workflows, which are frozen like the program's own."""

from __future__ import annotations

import sys
from types import FunctionType, ModuleType

from littlehorse.durable.analysis.sources import Project
from littlehorse.durable.compiler.freezing.classes import has_async_methods, is_async_function
from littlehorse.durable.definitions import DEFINITION_CLASSES

_SDK = "littlehorse.durable"


def shared_package_of(value: object, project: Project) -> str | None:
    """Returns the installed package of an `async` function, or of a class or an object with `async` methods.

    The result is None unless the package uses `littlehorse.durable`. The coroutines of any other package are assumed to
    need a real event loop.
    """
    if issubclass(type(value), (ModuleType, *DEFINITION_CLASSES)):
        return None
    code = value if issubclass(type(value), (type, FunctionType)) else type(value)
    module = str(getattr(code, "__module__", ""))
    package = module.partition(".")[0]
    if package == "littlehorse" or package in sys.stdlib_module_names or module not in sys.modules:
        return None
    if project.has_module(module):
        return None
    is_async = has_async_methods(code) if isinstance(code, type) else is_async_function(code)
    return package if is_async and _uses_sdk(package) else None


def _uses_sdk(package: str) -> bool:
    modules = [module for name, module in sys.modules.copy().items() if name.partition(".")[0] == package]
    return any(_is_of_sdk(value) for module in modules for value in list(getattr(module, "__dict__", {}).values()))


def _is_of_sdk(value: object) -> bool:
    if type(value) is ModuleType:
        return value.__name__.startswith(_SDK)
    if type(value) is FunctionType:
        return str(value.__module__).startswith(_SDK)
    return issubclass(type(value), DEFINITION_CLASSES)
