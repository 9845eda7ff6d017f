"""Defines the refusal of an operation."""

import grpc

REFUSAL_CODES = (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.INVALID_ARGUMENT)
"""The statuses with which the server refuses an operation because of the state of its run."""


class OperationRefused(Exception):
    """The state of a run does not allow an operation.

    The client raises it as `Conflict`, `lh` exits with 1, and the web server responds with 409.
    """
