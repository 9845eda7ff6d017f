"""Describes an exception as the object that a run stores for a failure."""

from __future__ import annotations

import re
import sys
from typing import Any

from littlehorse._definitions.spec_extensions import new_failure
from littlehorse.exceptions import LHTaskException
from littlehorse.worker.calling.exception_details import public_attributes

_TECHNICAL_PACKAGES = {*sys.stdlib_module_names, "pydantic", "pydantic_core"}


def failure_of_class(cls: type, text: str = "") -> dict[str, Any]:
    """Returns the failure for an exception that a workflow raises.

    The user's own classes end a run as EXCEPTION, named after the class; those of Python and Pydantic as ERROR.
    """
    words = re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", cls.__name__)
    if cls.__module__.partition(".")[0] in _TECHNICAL_PACKAGES or not words:
        return new_failure(cls, text)
    return new_failure(cls, text, name="-".join(words).lower())


def failure_of(error: BaseException) -> dict[str, Any]:
    """Returns the failure for an exception, including its public attributes."""
    failure = failure_of_class(type(error), str(error)) | {"fields": public_attributes(error)}
    if isinstance(error, LHTaskException):
        failure |= {"name": error.exception_name, "message": error.message}
    return failure
