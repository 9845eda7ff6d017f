"""Defines the error of a request to a collector."""


class ExportFailed(Exception):
    """The collector has not accepted a request. The message is the reason."""

    def __init__(self, reason: str, *, may_retry: bool, delay_seconds: float = 0) -> None:
        """`delay_seconds` is the time that the collector has requested before the next attempt."""
        super().__init__(reason)
        self.may_retry = may_retry
        self.delay_seconds = delay_seconds
