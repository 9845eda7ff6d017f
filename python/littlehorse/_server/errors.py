"""Errors of the server: the gRPC status of a rejected cold RPC, and the reasons why a start or a copy fails."""

from __future__ import annotations

import errno
from enum import Enum, IntEnum, auto
from typing import NamedTuple

from littlehorse.shard.store_errors import DataDamaged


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


class FailureKind(Enum):
    """What the process and its operator can do about a failure. The engine's `ports/failure.rs` explains the kinds."""

    OTHER = auto()
    DISK_FULL = auto()
    DAMAGE = auto()
    OLDER_COPY = auto()
    LOST_WRITES = auto()
    MACHINE_PANIC = auto()

    @classmethod
    def of(cls, error: Exception) -> FailureKind:
        """Returns the kind of an error of a store, of the extension or of the operating system."""
        if isinstance(error, DataDamaged):
            return cls.DAMAGE
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
            return cls.DISK_FULL
        return cls.OTHER

    @property
    def has_left_history(self) -> bool:
        """Whether a member and its cluster disagree on what was confirmed, so that it must never run again."""
        return self in (FailureKind.OLDER_COPY, FailureKind.LOST_WRITES)

    @property
    def is_damage(self) -> bool:
        """Whether files are damaged, missing or outdated."""
        return self is FailureKind.DAMAGE or self.has_left_history


class ServerFailure(NamedTuple):
    """Why a server cannot start or continue."""

    kind: FailureKind
    cause: str
    lead: str = ""
    """What precedes the cause in the log, unless the kind has advice of its own."""

    def __str__(self) -> str:
        return self.lead + self.cause


class StartError(Exception):
    """The server cannot start; the message is one sentence with the reason and the remedy.

    `is_permanent`: a restart fails again until the configuration or the environment changes.
    """

    def __init__(
        self, message: str, *, is_permanent: bool = False, kind: FailureKind = FailureKind.OTHER, lead: str = ""
    ) -> None:
        super().__init__(lead + message)
        self.failure = ServerFailure(kind, message, lead)
        self.is_permanent = is_permanent


class CopyError(Exception):
    """A backup or restore failed and left no files behind; the message is one sentence with the reason."""


class DamagedCopy(CopyError):
    """A copy was not made, because it or its original is damaged."""


class EngineFailed(StartError):
    """The engine failed beyond repair during the start, so that its threads may still be blocked."""


class ServerExpelled(StartError):
    """The cluster goes on without this server, whose threads may still wait for replies from it."""
