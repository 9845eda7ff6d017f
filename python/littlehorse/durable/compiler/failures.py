"""Handles the compiler's own bugs, so that none of them reaches a user as a bare traceback (03/E-5110).

An analysis that has a safe answer gives that answer when it fails. Any other failure refuses the workflow.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator

from littlehorse.durable.refusal import CompileError, Location

_log = logging.getLogger("littlehorse.workflow")


@contextlib.contextmanager
def optional_analysis(location: Location, consequence: str, *expected: type[Exception]) -> Iterator[None]:
    """Logs and suppresses an error in the `with` statement, except a CompileError and the `expected` exceptions.

    `consequence` completes the log message, and says what the workflow loses without the analysis.
    """
    try:
        yield
    except Exception as error:
        if isinstance(error, (CompileError, *expected)):
            raise
        _log.warning("%s:%d: An analysis of this workflow has failed, so %s", *location, consequence, exc_info=True)


@contextlib.contextmanager
def refusing_on_failure(location: Location) -> Iterator[None]:
    """Converts any error of its block to a CompileError."""
    try:
        yield
    except CompileError:
        raise
    except Exception as error:
        raise CompileError(f"this workflow cannot be compiled: {type(error).__name__}: {error}", location) from error
