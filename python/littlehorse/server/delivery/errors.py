"""Reasons why a receiver has not accepted a message."""

from __future__ import annotations


class DeliveryRejected(Exception):
    """The receiver did not accept a message; the text says why. `retry_after_ms` is the delay that it has requested."""

    def __init__(self, reason: str, retry_after_ms: int = 0) -> None:
        super().__init__(reason)
        self.retry_after_ms = retry_after_ms


class MessageTooLarge(DeliveryRejected):
    """The receiver limits the size of messages, or did not process this one in time."""


class ReceiverGone(DeliveryRejected):
    """The receiver accepts no further messages."""
