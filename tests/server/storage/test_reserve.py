"""The reserve of disk space occupies real blocks."""

import os
import zlib
from pathlib import Path

import pytest

from littlehorse._server.storage import reserve


def test_the_reserve_is_written_where_allocating_reserves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-6711: on ZFS, the call only sets the size of the file."""
    monkeypatch.setattr(reserve, "RESERVE_BYTES", size := 1 << 20)
    monkeypatch.setattr(reserve, "RENEWAL_FREE_BYTES", 0)
    monkeypatch.setattr(os, "posix_fallocate", lambda file, _, length: os.ftruncate(file, length), raising=False)
    reserve.renew_reserve(tmp_path)
    content = (tmp_path / reserve.RESERVE).read_bytes()
    assert len(content) == size <= len(zlib.compress(content))
