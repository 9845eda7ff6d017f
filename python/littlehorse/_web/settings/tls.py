"""Loads the certificate for browsers, and again when its files change."""

from __future__ import annotations

import ssl
from pathlib import Path

from littlehorse._process.loggers import logger_of

logger = logger_of(__name__)


def load_context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Returns the context of a server with these PEM files. Raises ValueError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        # Without a password, OpenSSL would ask for one on the terminal.
        context.load_cert_chain(certificate, key, password="")
    except ssl.SSLError as error:
        raise ValueError(f"{certificate} and {key} are not a certificate and its key without a password") from error
    except OSError as error:
        raise ValueError(f"{certificate} or {key} cannot be read: {error.strerror}") from error
    return context


class Certificate:
    """The files of a certificate that may be renewed while the process runs. Raises ValueError."""

    def __init__(self, certificate: Path, key: Path) -> None:
        self._files = certificate, key
        self._loaded = self._versions()
        self._context = load_context(*self._files)

    def context(self) -> ssl.SSLContext:
        """Returns the context for a new connection. While the files are unusable, that is the previous one."""
        versions = self._versions()
        if versions != self._loaded:
            self._loaded = versions
            try:
                self._context = load_context(*self._files)
                logger.info("The dashboard uses the new certificate in %s", self._files[0])
            except ValueError as error:
                logger.warning("The dashboard keeps its previous certificate: %s", error)
        return self._context

    def _versions(self) -> list[tuple[int, int, int]]:
        try:
            return [(found.st_ino, found.st_size, found.st_mtime_ns) for found in map(Path.stat, self._files)]
        except OSError:  # loading names the reason
            return []
