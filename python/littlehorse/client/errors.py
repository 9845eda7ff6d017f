"""Defines the exceptions of the client, and converts the status codes of gRPC to them.

ClientError
├─ NotFound        no such run, workflow, user task or variable
├─ InvalidRequest  the server rejected the request, and says why
├─ Conflict        the object exists already, or its state does not allow the operation
├─ NotAllowed      the client is not authenticated, or lacks the permission
├─ Unreachable     no server responds at the address
├─ TimedOut        the operation took longer than the caller wanted to wait
├─ MaskedValue     the result or variable is masked, so only workers get it
├─ RunFailed       the run ended with a failure
├─ RequestFailed   the handler of a request raised an exception
└─ StartsFailed    some items of `start_many` have failed
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import grpc

from littlehorse._connection.reads import ignoring
from littlehorse._connection.refusals import too_old
from littlehorse._connection.trouble import explained, is_connection_failure
from littlehorse._operations.refusal import OperationRefused
from littlehorse._text.class_names import class_name


class ClientError(Exception):
    """An operation failed. `__cause__` is the gRPC error, if there was one, with its code and metadata."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message


class NotFound(ClientError, LookupError):
    """The run, workflow, user task or variable does not exist."""


class InvalidRequest(ClientError, ValueError):
    """The server rejected the request; the message says why."""


class Conflict(ClientError):
    """The object already exists, or its state does not allow the operation."""


class NotAllowed(ClientError):
    """The server does not accept the client's identity, or the identity lacks the permission."""


class Unreachable(ClientError, ConnectionError):
    """No server responds at the address. The call may have been executed; it is safe to repeat `start` with a key."""


class TimedOut(ClientError, TimeoutError):
    """The operation took longer than the caller wanted to wait. The run itself continues."""


class MaskedValue(ClientError):
    """The result or variable is masked: the server gives it to tasks only."""


class RunFailed(ClientError):
    """The run ended with a failure.

    `status` is ERROR for a technical failure, EXCEPTION for a business exception. `name` is what handlers match, e.g.
    `out-of-stock` or `TASK_FAILURE`; `content` is the content of the exception. A run that was cancelled or replaced
    is EXCEPTION, with the name `cancelled` or `replaced`.

    If a Python exception is known to have ended the run, `classes` has the names of its class and base classes, `text`
    its `str()`, and `fields` its public attributes. Otherwise they are empty.

    `traceback` leads through the source of a Python workflow into the task, and is empty for other workflows. It is
    also a note of the exception, so Python prints it.
    """

    def __init__(self, message: str, status: str, name: str, content: Any) -> None:
        super().__init__(message)
        self.classes: tuple[str, ...] = ()
        self.text = ""
        self.traceback = ""
        self.fields: dict[str, Any] = {}
        self.status = status
        self.name = name
        self.content = content

    def is_instance(self, cls: type[BaseException]) -> bool:
        """Returns whether `except cls` would catch the exception that has ended the run."""
        return class_name(cls) in self.classes

    def __reduce__(self) -> tuple[type[RunFailed], tuple[str, str, str, Any], dict[str, Any]]:
        """Supports pickling, e.g. to return the exception from another process."""
        return type(self), (self.message, self.status, self.name, self.content), vars(self)


class RequestFailed(ClientError):
    """The handler of a request raised an exception, and the run continues.

    `classes` has the names of the exception's class and base classes, `text` its `str()`, and `fields` its public
    attributes.
    """

    def __init__(self, message: str, failure: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        failure = failure or {}
        self.classes: tuple[str, ...] = tuple(failure.get("classes", ()))
        self.text: str = failure.get("text", "")
        self.fields: dict[str, Any] = {
            name: it for name, it in failure.get("fields", {}).items() if name.isidentifier()
        }

    def is_instance(self, cls: type[BaseException]) -> bool:
        """Returns whether `except cls` would catch the exception of the handler."""
        return class_name(cls) in self.classes


class StartsFailed(ClientError):
    """Some items of `start_many` have failed, and the others were started.

    `outcomes` has the run or the exception of each item, in their order. `errors` has the exceptions by position.
    """

    def __init__(self, outcomes: Sequence[Any]) -> None:
        self.outcomes = outcomes
        self.errors = {position: each for position, each in enumerate(outcomes) if isinstance(each, Exception)}
        position, first = next(iter(self.errors.items()))
        super().__init__(
            f"{len(self.errors)} of {len(outcomes)} starts have failed, the first at position {position}: {first}"
        )
        self.__cause__ = first

    def __reduce__(self) -> tuple[type[StartsFailed], tuple[list[Exception | None]]]:
        """Supports pickling. Runs become None, because their connection belongs to this process."""
        return type(self), ([self.errors.get(position) for position in range(len(self.outcomes))],)


class ignoring_status(ignoring):
    """Leaves its block without an error if a ClientError was caused by one of these statuses of gRPC."""

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> bool:
        return isinstance(error, ClientError) and super().__exit__(cls, error.__cause__, traceback)


def detached(error: Exception) -> Exception:
    """Removes the tracebacks of an error and its causes, whose frames would keep requests and inputs in memory."""
    error.__traceback__ = error.__context__ = None
    if isinstance(error.__cause__, Exception):
        detached(error.__cause__)
    return error


_BY_CODE: dict[grpc.StatusCode, type[ClientError]] = {
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.INVALID_ARGUMENT: InvalidRequest,
    grpc.StatusCode.OUT_OF_RANGE: InvalidRequest,
    grpc.StatusCode.ALREADY_EXISTS: Conflict,
    grpc.StatusCode.FAILED_PRECONDITION: Conflict,
    grpc.StatusCode.ABORTED: Conflict,
    grpc.StatusCode.PERMISSION_DENIED: NotAllowed,
    grpc.StatusCode.UNAUTHENTICATED: NotAllowed,
    grpc.StatusCode.UNAVAILABLE: Unreachable,
    grpc.StatusCode.DEADLINE_EXCEEDED: TimedOut,
}


def _unavailable(details: str, address: str) -> str:
    if is_connection_failure(details):
        return f"No server answers at {address} ({details or 'no reason given'})"
    return f"The server at {address} is unavailable: {details}"


def client_error(error: grpc.RpcError, address: str) -> ClientError:
    """Converts a gRPC error to one of the exceptions above; `address` is the server's."""
    code, details = error.code(), (error.details() or "").strip()
    kind = _BY_CODE.get(code, ClientError)
    if kind is Unreachable:
        text = explained(details, address) or _unavailable(details, address)
    elif kind is TimedOut:
        text = f"The server at {address} did not answer in time"
    elif code is grpc.StatusCode.UNIMPLEMENTED:
        text = too_old(details)
    elif kind is ClientError:
        text = f"{details or 'The server gave no reason'} ({code.name})"
    else:
        text = details or f"The server gave no reason ({code.name})"
    converted = kind(text)
    converted.__cause__ = error
    return converted


@contextmanager
def as_client_errors(address: str) -> Iterator[None]:
    """Raises gRPC errors and refused operations as the exceptions above; `address` is the server's."""
    try:
        yield
    except grpc.RpcError as error:
        raise client_error(error, address) from error
    except OperationRefused as refusal:
        raise Conflict(str(refusal)) from refusal.__cause__


@contextmanager
def as_conflict() -> Iterator[None]:
    """Raises a refused operation as Conflict."""
    try:
        yield
    except OperationRefused as refusal:
        raise Conflict(str(refusal)) from refusal.__cause__
