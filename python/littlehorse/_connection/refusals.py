"""Reads the reason that the server gives a refusal in its error details (03/E-1230)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from google.protobuf.message import DecodeError
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from littlehorse.client_interceptors import STATUS_DETAILS_HEADER


class Reason(NamedTuple):
    """A constant such as `NOT_FOUND`, which is empty if there is none, and the names and values in the message."""

    code: str
    parameters: Mapping[str, str]


def reason_of(error: BaseException | None) -> Reason:
    """Returns the reason of a gRPC error. LittleHorse servers give none."""
    trailers: Iterable[tuple[str, bytes]] = getattr(error, "trailing_metadata", tuple)() or ()
    info = ErrorInfo()
    try:
        statuses = (Status.FromString(value) for key, value in trailers if key == STATUS_DETAILS_HEADER)
        is_found = any(detail.Unpack(info) for status in statuses for detail in status.details)
    except DecodeError:  # a proxy has replaced the details; the message remains
        is_found = False
    return Reason(info.reason, dict(info.metadata)) if is_found and info.domain == "littlehorse" else Reason("", {})


def input_difference(error: BaseException | None) -> str:
    """Returns the sentence of a refusal with the reason `OTHER_INPUTS` that names the key and the differing inputs."""
    # The details omit a long parameter, which the message has in front of its advice.
    message: str = getattr(error, "details", str)() or ""
    return reason_of(error).parameters.get("difference") or message.rsplit(" Use another key,", 1)[0]


def too_old(details: str) -> str:
    """Explains the status UNIMPLEMENTED."""
    refusal = details.rstrip(".") or "The server does not support this call"
    return f"{refusal}: the server may be older than this program, so upgrade the servers first."
