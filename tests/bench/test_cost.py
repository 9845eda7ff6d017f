"""The command that counts costs: how it judges, and that its meters notice added work. Speeds are not tested."""

import shutil
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from bench.cost import callgrind, run
from bench.cost.builds import Build
from bench.cost.meters import METERS, Reading
from bench.cost.paired_time import interleave
from bench.cost.probes.workloads import Recording
from bench.driver import driver_path
from bench.server import BenchError

LH = Path(sys.executable).with_name("lh")
needs_valgrind = pytest.mark.skipif(shutil.which("valgrind") is None, reason="valgrind is not installed")

SLOWER_REPORTS = """
from littlehorse.worker.session.worker_session import WorkerSession

def report(*arguments, original=WorkerSession.report):
    sum(range(100))
    return original(*arguments)

WorkerSession.report = report
"""


@pytest.mark.parametrize(
    ("meter", "cost", "problem"),
    [
        ("server_task", 500, None),
        ("server_task", 1_019, None),
        ("server_task", 1_021, "server_task exceeds the other build by 2.1%, and the limit is 2%"),
        ("server_task", 0, "server_task: nothing was counted"),
        ("time_order", 1_100, None),
    ],
)
def test_a_count_above_the_limit_fails_the_command(
    meter: str,
    cost: int,
    problem: str | None,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """A meter that is broken fails it too, but a time never does."""
    monkeypatch.setattr("os.environ", {})
    monkeypatch.setitem(METERS, meter, replace(METERS[meter], measure=lambda _: Reading.from_rounds([cost], [1_000])))
    code = run.main([f"--only={meter}", f"--compare-lh={LH}", "--limit=2", f"--folder={tmp_path}"])
    errors = capsys.readouterr().err.splitlines()[1:]
    assert (code, errors) == ((1, [f"bench: {problem}"]) if problem else (0, []))


@pytest.mark.parametrize(
    ("option", "error"),
    [
        ("--limit=2", "--limit needs --compare"),
        ("--limit=nan", "give a number above 0"),
        ("--only=worker", "choose from worker_task"),
        ("--compare-lh=missing/lh", "is not the `lh` of a checkout"),
    ],
)
def test_wrong_options_are_refused(option: str, error: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A limit without another build would always pass."""
    with pytest.raises(SystemExit):
        run.main([option])
    assert error in capsys.readouterr().err


def test_recordings_of_different_lengths_advance_together() -> None:
    """A build with fewer activations may need fewer deliveries."""
    assert interleave([2, 2]) == [0, 1, 0, 1]
    assert interleave([2, 4]) == [1, 0, 1, 1, 0, 1]


def test_an_inlined_function_does_not_look_like_a_saving(tmp_path: Path) -> None:
    """Callgrind silently counts nothing for a function that it does not find."""
    profile = tmp_path / "profile"
    profile.write_text("fn=(1) log::replay\n0 5\nfn=(2) log::encode_key\n0 2\ntotals: 7\n")
    assert callgrind.instructions_in(profile, ["::replay"]) == 7
    with pytest.raises(BenchError, match="lacks the function ::encode"):
        callgrind.instructions_in(profile, ["::replay", "::encode"])


@pytest.mark.slow
def test_a_replay_must_send_the_recorded_reports(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    """A worker that skips work would otherwise look cheaper."""
    build = Build(LH, tmp_path, driver_path())
    path = build.recording("order")
    recording = Recording.read(path)
    replace(recording, reports=[*recording.reports[:-1], b"another report"]).write(path)
    with pytest.raises(BenchError, match="a worker ended with 1"):
        METERS["time_order"].measure([build])
    assert "reports differ" in capfd.readouterr().err


@needs_valgrind
@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_few_percent_of_added_work_are_noticed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Adding up a hundred numbers takes between 4,000 and 15,000 instructions, depending on the build of Python."""
    builds = [Build(LH, tmp_path, driver_path())]
    (without_sum,) = METERS["worker_task"].measure(builds).values
    (tmp_path / "sitecustomize.py").write_text(SLOWER_REPORTS)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    (with_sum,) = METERS["worker_task"].measure(builds).values
    assert 4_000 < with_sum - without_sum < 15_000


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_large_store_compacts_little_per_order(tmp_path: Path) -> None:
    """09/E-5000: with random ids it compacts 18 KB. Each order's 2 KB are compacted at least once."""
    (compacted_bytes,) = METERS["store_order"].measure([Build(LH, tmp_path, driver_path())]).values
    assert 1_500 < compacted_bytes < 9_000
