"""Defines the exceptions of the SDK. Each has its text in `.message`."""

import math
from datetime import timedelta
from typing import Any, Self

from littlehorse.model.type_definition_pb2 import VariableValue


class TaskSchemaMismatchException(Exception):
    """A task function does not match its TaskDef; raised when the worker starts."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message


class OAuthException(Exception):
    """No access token is available: a setting is missing, or the token endpoint rejects the request."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message


class SerdeException(Exception):
    """A value cannot be converted to or from a VariableValue; `__cause__` is the original error."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message


class LHTaskException(Exception):
    """Raised by a task function to report a business exception that the workflow can handle (PY-34).

    Parameters: `exception_name` is the name that handlers match; `message` is for people; `content` is any value for
    the handler (None = an empty value). It differs from the protobuf message `littlehorse.model.LHTaskException`.
    """

    def __init__(self, exception_name: str, message: str, content: Any = None) -> None:
        super().__init__(message)
        self.exception_name = exception_name
        self.message = message
        self.content: Any = VariableValue() if content is None else content

    def __reduce__(self) -> tuple[type[Self], tuple[str, str, VariableValue]]:
        """Supports pickling, e.g. to return the exception from another process."""
        return type(self), (self.exception_name, self.message, self.content)


class RetryAfter(Exception):
    """Raised by a task function to fail its attempt, and to have the next one begin after `delay`.

        raise RetryAfter(int(response.headers["Retry-After"]), "the API is busy")

    The delay is in seconds or a timedelta, and replaces that of the backoff; a negative one counts as 0. The retry
    is one of the task's `retries`. Raises TypeError or ValueError if the delay is no finite number.
    """

    def __init__(self, delay: float | timedelta, message: str = "") -> None:
        seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
        if not isinstance(seconds, int | float):
            raise TypeError(f"The delay is {delay!r}: give a number of seconds or a timedelta")
        if not math.isfinite(seconds):
            raise ValueError(f"The delay is {delay}: give a finite number of seconds")
        self.seconds = max(seconds, 0)
        self.message = message or f"try again in {self.seconds:g} s"
        super().__init__(self.message)

    def __reduce__(self) -> tuple[type[Self], tuple[float, str]]:
        """Supports pickling, e.g. to return the exception from another process."""
        return type(self), (self.seconds, self.message)
