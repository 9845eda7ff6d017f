"""Finds the authorities that gRPC trusts without LHC_CA_CERT, so that the extension trusts the same (09/E-1870)."""

from __future__ import annotations

import os
from pathlib import Path

import grpc

_FILE_VARIABLE = "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"


def trusted_roots(given: bytes | None) -> bytes:
    """Returns the content of LHC_CA_CERT, or else gRPC's default roots, in PEM form.

    Raises ValueError if the environment has other TLS settings of gRPC, and OSError if a file cannot be read.
    """
    for name in os.environ:
        if name.startswith("GRPC_") and ("SSL" in name or "ROOTS" in name) and name != _FILE_VARIABLE:
            raise ValueError(f"only gRPC follows {name}")
    if given is not None:
        return given
    bundled = Path(grpc.__file__).parent / "_cython" / "_credentials" / "roots.pem"
    return Path(os.environ.get(_FILE_VARIABLE) or bundled).read_bytes()
