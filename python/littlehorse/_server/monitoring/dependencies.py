"""Reports problems of what a server depends on: certificates that expire, and an identity provider that is silent."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.monitoring.metric_samples import Sample
from littlehorse._server.ports import IdentityProvider, TokenOwner

EXPIRY_NOTICE_SECONDS = 14 * 86_400.0
"""Certificates are reported this long before they expire: many are renewed by hand."""
READ_SECONDS = 60.0
"""Interval between two readings of the files; probes may ask every second."""


class CertificateExpiry:
    """Reports certificates that have expired or soon will."""

    def __init__(self, files: Iterable[Path], valid_until: Callable[[str], int]) -> None:
        """`valid_until` returns when the certificate in a PEM file expires, in s since the epoch; it raises OSError."""
        self._files = sorted(set(files))
        self._valid_until = valid_until
        self._next_reading = 0.0
        self._ends: dict[Path, float] = {}
        self._lock = threading.Lock()

    def problems(self) -> list[str]:
        """Returns a sentence for each certificate that has expired or soon will."""
        return [
            f"the certificate {file} {'has expired' if end <= time.time() else 'expires'} on "
            f"{datetime.fromtimestamp(end, UTC):%Y-%m-%d at %H:%M} UTC: renew it"
            for file, end in self._present_ends()
            if end - time.time() < EXPIRY_NOTICE_SECONDS
        ]

    def samples(self) -> list[Sample]:
        """Returns the time that is left for each certificate."""
        ends = self._present_ends()
        return [("lh_certificate_valid_seconds", [("file", str(file))], end - time.time()) for file, end in ends]

    def _present_ends(self) -> list[tuple[Path, float]]:
        with self._lock:
            if time.monotonic() >= self._next_reading:
                self._next_reading = time.monotonic() + READ_SECONDS
                self._read()
            return list(self._ends.items())

    def _read(self) -> None:
        for file in self._files:
            try:
                self._ends[file] = float(self._valid_until(str(file)))
            except OSError:
                # The engine logs unreadable files, and goes on with the previous certificate.
                continue


class MonitoredIdentityProvider:
    """Passes tokens to an identity provider, and remembers whether it responds."""

    def __init__(self, provider: IdentityProvider) -> None:
        self._provider = provider
        self._problem: str | None = None

    def __call__(self, token: str, /) -> TokenOwner:
        """Implements `littlehorse._server.ports.IdentityProvider`."""
        try:
            found = self._provider(token)
        except RpcError as error:
            self._problem = error.message.rstrip(".") if error.code == Code.UNAVAILABLE else None
            raise
        self._problem = None
        return found

    def problems(self) -> list[str]:
        """Returns why the latest token could not be checked; nothing if the provider has answered."""
        problem = self._problem
        return [] if problem is None else [problem[0].lower() + problem[1:]]
