"""Errors of the server: the gRPC status of a rejected cold RPC, and the reasons why a start or a copy fails."""

from __future__ import annotations

from enum import IntEnum


class Code(IntEnum):
    """gRPC status codes by their wire numbers (08 section 13 defines their use)."""

    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    UNAUTHENTICATED = 16


_NAMES = {int(code): code.name for code in Code}


class EngineStopped(RuntimeError):
    """Raised by the methods of an engine that was not started, or has stopped."""


class RpcError(Exception):
    """Error status of a cold RPC. `code` is a gRPC status number, `message` one sentence for the client.

    `may_retry`: the cause is temporary, and the status tells the client when to retry (08/Q-8).
    `reason` is a constant for programs, and `parameters` has the names and values in the message (03/E-1230).
    """

    def __init__(
        self,
        code: int,
        message: str,
        may_retry: bool = False,
        reason: str = "",
        parameters: dict[str, str] | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code = int(code)
        self.message = message
        self.may_retry = may_retry
        self.reason, self.parameters = reason, parameters or {}

    def __str__(self) -> str:
        return f"{_NAMES.get(self.code, self.code)}: {self.message}"


def invalid(message: str) -> RpcError:
    """Returns INVALID_ARGUMENT: the request itself is wrong."""
    return RpcError(Code.INVALID_ARGUMENT, message)


def not_found(message: str) -> RpcError:
    """Returns NOT_FOUND: the object of a Get or Delete does not exist."""
    return RpcError(Code.NOT_FOUND, message)


def missing(kind: str, name: str, detail: str = "", verb: str = "specified") -> RpcError:
    """Returns NOT_FOUND for a definition. `kind` is the name of its message, and `detail` names a version."""
    id = f"'{name}' {detail}".rstrip()
    parameters = {"kind": kind, "id": id} | ({} if detail else {"name": name})
    return RpcError(Code.NOT_FOUND, f"Couldn't find {verb} {kind} {id}.", reason="NOT_FOUND", parameters=parameters)


def missing_permission(message: str, resource: str, action: str) -> RpcError:
    """Returns PERMISSION_DENIED for a caller that lacks this action over this resource."""
    parameters = {"resource": resource, "action": action}
    return RpcError(Code.PERMISSION_DENIED, message, reason="MISSING_PERMISSION", parameters=parameters)


class StartError(Exception):
    """The server cannot start; the message is one sentence with the reason and the remedy.

    `is_permanent`: a restart fails again until the configuration or the environment changes.
    """

    def __init__(self, message: str, *, is_permanent: bool = False) -> None:
        super().__init__(message)
        self.is_permanent = is_permanent


class CopyError(Exception):
    """A backup or restore failed and left no files behind; the message is one sentence with the reason."""


class EngineFailed(StartError):
    """The engine failed beyond repair during the start, so that its threads may still be blocked."""


class ServerExpelled(StartError):
    """The cluster goes on without this server, whose threads may still wait for replies from it."""
