"""Describes an exception as the object that a run stores for a failure."""

from __future__ import annotations

import re
import sys
from typing import Any

from littlehorse.definitions.spec_extensions import new_failure
from littlehorse.durable.values.losses import Unstorable
from littlehorse.exceptions import LHTaskException
from littlehorse.worker.calling.exception_details import public_attributes


def failure_of_class(cls: type, text: str = "") -> dict[str, Any]:
    """Returns the failure for an exception that a workflow raises.

    The user's own classes end a run as EXCEPTION, named after the class; those of Python end it as ERROR.
    """
    words = re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", cls.__name__)
    if cls.__module__ == "builtins" or cls.__module__.partition(".")[0] in sys.stdlib_module_names or not words:
        return new_failure(cls, text)
    return new_failure(cls, text, name="-".join(words).lower())


def failure_of(error: BaseException) -> dict[str, Any]:
    """Returns the failure for an instance."""
    failure = failure_of_class(type(error), str(error)) | {"fields": public_attributes(error)}
    if isinstance(error, LHTaskException):
        failure |= {"name": error.exception_name, "message": error.message}
    return failure


def split(failures: list[Any], clauses: list[list[str]], answers: list[bool]) -> list[Any]:
    """Returns the failures that `except*` selects, with the same part of each nested group. Raises Unstorable.

    `clauses` has the names of the classes of each clause. A failure is selected if the answer for its first matching
    clause is true; the last answer is that for no match.
    """
    selected = []
    for failure in failures:
        if "BaseExceptionGroup" not in failure["classes"]:
            matching = (at for at, names in enumerate(clauses) if set(names) & set(failure["classes"]))
            selected += [failure] if answers[next(matching, -1)] else []
            continue
        members = failure["fields"].get("exceptions")
        if members is None:
            raise Unstorable(
                "a run cannot split the group of a task that has more than 8 KiB or a class of its own: "
                "catch it with `except`"
            )
        if (part := split(members, clauses, answers)) == members:
            selected.append(failure)
        elif part:
            message = failure["fields"]["message"]
            text = f"{message} ({len(part)} sub-exception{'s' if len(part) > 1 else ''})"
            fields = {"message": message, "exceptions": part}
            selected.append(failure_of_class(ExceptionGroup, text) | {"fields": fields})
    return selected
