"""Reasons why a receiver has not accepted a message."""

from __future__ import annotations


class DeliveryRejected(Exception):
    """The receiver did not accept a message; the text says why. `retry_after_ms` is the delay that it has requested.

    `body` is the beginning of its response, which may contain secrets, such as the path of the URL.
    """

    def __init__(self, reason: str, retry_after_ms: int = 0, body: str = "") -> None:
        super().__init__(reason)
        self.retry_after_ms = retry_after_ms
        self.body = body


class MessageTooLarge(DeliveryRejected):
    """The receiver limits the size of messages, or did not process this one in time."""


class ReceiverGone(DeliveryRejected):
    """The receiver accepts no further messages."""
