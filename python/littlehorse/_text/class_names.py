"""Names classes so that all processes of a program agree, and finds the loaded class of a name."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from pathlib import Path

from littlehorse._text.stored_modules import present_module, stored_module

FROZEN_MODULE = "__frozen_module__"
"""Attribute of a module of frozen code: the name that its file had at the deployment."""


def cached_by_class[T](function: Callable[[type], T]) -> Callable[[type], T]:
    """Caches a function of a class. Type checkers do not know that classes are hashable."""
    return functools.lru_cache(maxsize=4096)(function)


def class_name(cls: type) -> str:
    """Returns the name of a class in failures and type notes: `ValueError`, `shop.payments.CardDeclined`.

    It depends on the file of the class, because a deployment and a worker may import that under different names.
    """
    if cls.__module__ == "builtins":
        return cls.__qualname__
    return f"{stable_module_name(cls.__module__)}.{cls.__qualname__}"


def stable_module_name(name: str) -> str:
    """Returns the name of an imported module that depends only on its file."""
    attributes = getattr(sys.modules.get(name), "__dict__", {})
    file = attributes.get("__file__")
    if file is None or name.partition(".")[0] in sys.stdlib_module_names:
        return str(attributes.get(FROZEN_MODULE, name))
    return stored_module(module_name_of_file(file))


@functools.cache
def module_name_of_file(file: str) -> str:
    """Returns the name of a file with those of the packages around it."""
    path = Path(file).absolute()
    stem = path.name.partition(".")[0]
    parts = [] if stem == "__init__" else [stem]
    for folder in path.parents:
        if not (folder / "__init__.py").exists():
            break
        parts.insert(0, folder.name)
    return ".".join(parts)


def loaded_class(name: str) -> type | None:
    """Returns the class that this process has under a name; None if there is none. Nothing is imported or called."""
    parts = name.split(".")
    for length in range(len(parts) - 1, 0, -1):
        module = ".".join(parts[:length])
        for key in _keys_of_module(module):
            found: object = sys.modules.get(key)
            for attribute in parts[length:]:
                found = getattr(found, "__dict__", {}).get(attribute)
            if isinstance(found, type):
                return found
    return None


def _keys_of_module(module: str) -> list[str]:
    """Returns the keys in `sys.modules` of the modules with a stable name."""
    if (present := present_module(module)) != module:
        return [present]
    if module in sys.modules and stable_module_name(module) == module:
        return [module]
    stems = (module.rpartition(".")[2], "__main__", "__mp_main__")
    similar = [key for key in list(sys.modules) if key.rpartition(".")[2] in stems]
    return [key for key in similar if stable_module_name(key) == module]


def has_library_folder(cls: type) -> bool:
    """Returns whether a class lies in a folder of libraries.

    Stored versions depend on this answer, so the rule must not change. Other code uses `values.classes.is_installed`.
    """
    file = getattr(sys.modules.get(cls.__module__), "__file__", None) or ""
    return cls.__module__.partition(".")[0] in sys.stdlib_module_names or "-packages" in file


def is_frozen(cls: type) -> bool:
    """Returns whether a class is the copy that the stored code of a version has made."""
    return hasattr(sys.modules.get(cls.__module__), FROZEN_MODULE)


def other_class_names(cls: type) -> list[str]:
    """Returns the further names that a class has in its module, such as its former one: `Refused = Declined`."""
    namespace, module = getattr(sys.modules.get(cls.__module__), "__dict__", {}), stable_module_name(cls.__module__)
    return [f"{module}.{name}" for name, each in list(namespace.items()) if each is cls and name != cls.__name__]


def class_names(cls: type) -> list[str]:
    """Returns the names of an exception class and of its base classes, in the order of method resolution."""
    return [class_name(each) for each in cls.__mro__ if issubclass(each, BaseException)]
