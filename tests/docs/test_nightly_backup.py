"""The nightly job in the manual removes old backups, and nothing else that the same page keeps beside them."""

import os
import re
import shlex
import subprocess
import time
from pathlib import Path

DAY_SECONDS = 24 * 60 * 60


def test_the_nightly_job_keeps_the_archive(repository: Path, tmp_path: Path) -> None:
    """The folder of an archive looks old, because the server only writes to its subfolders."""
    page = (repository / "docs" / "operating" / "backup.md").read_text("utf-8")
    (arguments,) = re.findall(r"\bfind /backups (.*)", page)
    ages_in_days = {"2026-05-01": 30, "2026-05-30": 1, "archive": 30, "old": 30}
    for name, days in ages_in_days.items():
        (tmp_path / name).mkdir()
        modified = time.time() - days * DAY_SECONDS
        os.utime(tmp_path / name, (modified, modified))

    subprocess.run(["find", str(tmp_path), *shlex.split(arguments)], check=True)

    assert sorted(path.name for path in tmp_path.iterdir()) == ["2026-05-30", "archive", "old"]
