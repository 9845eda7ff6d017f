"""The benchmark of one large file runs, and reports its figures."""

import json
import subprocess
import sys
from pathlib import Path


def test_it_reports_rates_memory_and_small_jobs(repository: Path) -> None:
    command = [sys.executable, "-m", "bench.large_file", "8"]
    figures = json.loads(subprocess.run(command, cwd=repository, check=True, capture_output=True).stdout)
    assert figures["mib_per_s"].keys() == {"disk", "upload", "read"}
    assert figures["added_mib"].keys() == {"server", "worker", "client"}
    assert figures["small_jobs"]["before"]["p99_ms"] > 0
