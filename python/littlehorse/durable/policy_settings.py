"""Gives a stored policy (`policies.py`) the settings of the worker (03/E-2484).

    @retry(stop=stop_after_attempt(settings.attempts), before_sleep=report)

The version has stored the number of attempts that the deploying process had. The worker has executed the same decorator
on import, so its own copy of the function has the worker's number, which replaces the stored number. Code such as
`report` still comes from the version, because a run can only store and await frozen code.

Bundles refer to the two public functions by their import paths, so these functions must not move.
"""

from __future__ import annotations

import copy
import inspect
import logging
import re
import sys
from collections.abc import Callable
from datetime import timedelta
from enum import Enum
from functools import partial
from numbers import Number
from types import FunctionType
from typing import Any

from littlehorse._text.class_names import stable_module_name
from littlehorse._values.libraries import RETRY_ENGINE
from littlehorse.durable.policies import LibraryFunction, options_in, package_of

_log = logging.getLogger("littlehorse.workflow")

OptionsPath = tuple[str, ...]
"""The stable name of a module, a global in it, and the attributes that lead from there to an object of a library."""

_SCALARS = (type(None), Number, str, bytes, timedelta, re.Pattern, logging.Logger)


def apply_with_settings(apply: Callable[..., object], stored: object, place: OptionsPath, /, *args: object) -> object:
    """Calls `apply` with a stored policy that has got the worker's settings, followed by `args`."""
    return apply(with_settings(stored, place), *args)


def with_settings(stored: object, place: OptionsPath) -> object:
    """Returns a stored policy, or a part of it, with the data of the worker's object at the path `place`."""
    module, *path = place
    renamed = (loaded for name, loaded in sys.modules.copy().items() if stable_module_name(name) == module)
    value: object = sys.modules.get(module) or next(renamed, None)
    for name in path:
        value = inspect.getattr_static(value, name, None)
    own = options_in(value)
    if own is None:
        _log.warning("This worker has no options in %s, so runs use those of their deployment", ".".join(place))
        return stored
    return _merged(stored, own)


def _is_data(value: object) -> bool:
    """Returns whether an option has no function, class or instance of the program."""
    if isinstance(value, (list, tuple)):
        return all(map(_is_data, value))
    if package_of(value) == RETRY_ENGINE and type(value) is not FunctionType:
        return all(map(_is_data, vars(value).values()))
    return isinstance(value, _SCALARS) and not isinstance(value, Enum)


def _merged(stored: Any, own: Any) -> Any:
    """Returns the stored code with the worker's data, as far as both have the same structure."""
    if stored is own or (_is_data(stored) and _is_data(own)):
        return own
    if type(stored).__qualname__ != type(own).__qualname__:
        return stored
    if isinstance(stored, Enum):
        return type(stored).__members__.get(own.name, stored)
    if type(stored) is dict:
        return {name: _merged(part, own.get(name, part)) for name, part in stored.items()}
    if type(stored) in (list, tuple) and len(stored) == len(own):
        return type(stored)(map(_merged, stored, own))
    if type(stored) is partial:
        return partial(stored.func, *_merged(stored.args, own.args), **_merged(stored.keywords, own.keywords))
    if type(stored) is LibraryFunction:
        return LibraryFunction(own.name, _merged(stored.options, own.options)) if stored.name == own.name else stored
    is_code = isinstance(stored, type) or inspect.isroutine(stored)
    if callable(stored) and hasattr(stored, "__dict__") and not is_code:
        strategy = copy.copy(stored)
        vars(strategy).update(_merged(vars(stored), vars(own)))
        return strategy
    return stored
