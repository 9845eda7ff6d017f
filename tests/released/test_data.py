"""This build opens a data directory of every released stored format without any loss."""

import re
import subprocess
import time
from datetime import UTC, datetime
from itertools import takewhile, zip_longest
from pathlib import Path

import pytest

from littlehorse.model import SearchWfRunRequest
from tests.released import copies
from tests.released.endings import end
from tests.released.records import END, Record
from tests.support.driver import DEADLINE_SECONDS, LH, Client, EventLoopThread, ServerProcess, eventually

# Number of characters that are shown before and after the first difference of two results.
CONTEXT = 100
# Deliberate changes of later builds with their reasons. They are ignored in both records.
DECIDED = {
    r"thread_status: \w+ ": "a node that waits for threads shows the status that they have now",
    r"(?<=-[0-9a-f]{16})[0-9a-f]{8}\b": "a copy, as each of these directories is, has other names for its new tasks",
}
# Queries that the released builds refused, with their results. Runs of a deleted WfSpec can be found (07/E-5203).
NO_LONGER_REFUSED = {'SearchWfRun wf_spec_name: "deleted"': ['id: "without-wf-spec"']}
# Number of shards that the directories get; runs move there meanwhile.
SHARDS = {"stopped": 0, "crashed": 5, "resumed": 3}


def doctor(data_dir: Path) -> str:
    """Returns the output of `lh doctor`, which must find no problem.

    The time-out is for machines that compile at the same time.
    """
    command = [LH, "doctor", str(data_dir)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=4 * DEADLINE_SECONDS)
    assert result.returncode == 0, f"lh doctor: {result.stdout}{result.stderr}"
    return result.stdout


def comparable(lines: list[str]) -> list[str]:
    """Returns the lines without deliberate changes."""
    for pattern in DECIDED:
        lines = [re.sub(pattern, "", line) for line in lines]
    return lines


def difference(now: list[str], then: list[str]) -> str:
    """Returns the first line that differs, from shortly before the difference."""
    for ours, theirs in zip_longest(now, then, fillvalue=""):
        if ours != theirs:
            alike = takewhile(lambda pair: pair[0] == pair[1], zip(ours, theirs, strict=False))
            begin = max(sum(1 for _ in alike) - CONTEXT, 0)
            return f"  now:  ...{ours[begin : begin + 3 * CONTEXT]}\n  then: ...{theirs[begin : begin + 3 * CONTEXT]}"
    return "  nothing"


def check_results(client: Client, expected: Record) -> None:
    """Waits until the server returns the recorded results: due timers fire soon after the start."""
    wrong: dict[str, str] = {}

    def compare() -> bool:
        wrong.clear()
        for query, lines in expected.repeat(client).results.items():
            now, then = comparable(lines), comparable(NO_LONGER_REFUSED.get(query, expected.results[query]))
            if now != then:
                wrong[query] = difference(now, then)
        return not wrong

    try:
        eventually(compare, "the recorded results", seconds=2 * DEADLINE_SECONDS)  # a thousand calls per comparison
    except AssertionError:
        lines = "\n".join(f"{query}\n{how}" for query, how in list(wrong.items())[:10])
        raise AssertionError(f"{len(wrong)} results differ:\n{lines}") from None


def new_years_since(moment_s: int) -> int:
    """Returns the number of new years since this time."""
    return datetime.now(UTC).year - datetime.fromtimestamp(moment_s, UTC).year


def check_schedule(client: Client, since_s: int) -> None:
    """Checks that the yearly schedule has started a run for each missed new year."""
    yearly = SearchWfRunRequest(wf_spec_name="yearly")
    eventually(
        lambda: len(client.stub.SearchWfRun(yearly).results) == new_years_since(since_s), "one run for each new year"
    )


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("how_it_ended", copies.ENDS)
@pytest.mark.parametrize("stored_format", copies.stored_formats())
def test_a_released_directory_can_be_used(
    tmp_path: Path, loop_thread: EventLoopThread, stored_format: int, how_it_ended: str
) -> None:
    """03/E-001, 07/S-9: every object is unchanged, due timers fire, and open runs end as with the released build."""
    expected = Record.read(copies.record(stored_format, how_it_ended))
    assert time.time() > expected.opened_s, "the clock of this machine is wrong: the directory is from its future"
    data_dir = copies.unpack(copies.archive(stored_format, how_it_ended), tmp_path)
    doctor(data_dir)
    shards = SHARDS[how_it_ended]
    server = ServerProcess(data_dir, *(("--shards", str(shards)) if shards else ("--split", "off")))
    try:
        with Client(server.start(), loop_thread, "released") as client:
            check_results(client, expected)
            check_schedule(client, expected.opened_s)
            ends, then = comparable(end(client, expected.runs())), comparable(expected.results[END])
            assert ends == then, difference(ends, then)
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
    report = doctor(data_dir)
    assert not shards or re.search(rf"shard {shards - 1} .*[^0-9][1-9][0-9]* runs", report), report
