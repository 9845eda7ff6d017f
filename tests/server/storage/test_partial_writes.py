"""A copy of a store fails if the disk accepts only a part of a file."""

import subprocess
import sys
from pathlib import Path

PROGRAM = """
import resource, sys
from pathlib import Path
from littlehorse._server.storage.data_copy import copy_store

resource.setrlimit(resource.RLIMIT_FSIZE, (600, 600))  # like a disk that fills up, this shortens the first write
copy_store(Path(sys.argv[1]), Path(sys.argv[2]), lambda: None)
"""


def test_a_truncated_file_is_not_taken_for_a_copy(tmp_path: Path) -> None:
    original = tmp_path / "original"
    original.mkdir()
    (original / "000001.sst").write_bytes(bytes(1000))
    command = [sys.executable, "-c", PROGRAM, str(original), str(tmp_path / "copy")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert "OSError: [Errno 27] File too large" in done.stderr
