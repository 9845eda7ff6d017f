"""When and how often a waiting client checks runs, by a simulated clock."""

import random

import pytest

from littlehorse._connection.polling import POLL_SECONDS_MAX
from littlehorse.client import Client, ClientError, Run, TimedOut, Unreachable
from littlehorse.client.synchronous.completion import UNFINISHED_READS_PER_SECOND
from littlehorse.client.waiting import OUTAGE_SECONDS_MAX
from tests.client.simulated import READ_SECONDS, SimulatedConnection


@pytest.fixture
def connection(monkeypatch: pytest.MonkeyPatch) -> SimulatedConnection:
    """A connection whose clock is at 0."""
    monkeypatch.setattr(Run, "explain", lambda _: "no worker")
    return SimulatedConnection(monkeypatch)


@pytest.mark.parametrize("seconds", [0.0005, 0.002, 0.03, 1, 600])
def test_an_end_is_noticed_in_proportion(connection: SimulatedConnection, seconds: float) -> None:
    """A short job is not kept waiting by a fixed delay, and a long run causes few reads."""
    assert connection.run(end=seconds).wait() == "COMPLETED"
    assert connection.now <= seconds + min(seconds / 2, POLL_SECONDS_MAX) + 0.001
    assert connection.reads <= 25 + seconds / POLL_SECONDS_MAX


def test_ten_thousand_runs_are_noticed_with_bounded_reads(connection: SimulatedConnection) -> None:
    """Each is yielded once, not before its end, and at most a round of checks after it."""
    chance = random.Random(1)
    runs = [connection.run(end=chance.uniform(0, 15)) for _ in range(10_000)]
    delays = [(run.id, connection.now - connection.ends[run.id]) for run in Client().as_completed(runs)]
    assert sorted(id for id, _ in delays) == sorted(connection.ends)
    assert all(0 <= delay <= len(runs) / UNFINISHED_READS_PER_SECOND + POLL_SECONDS_MAX for _, delay in delays)
    assert connection.reads <= len(runs) + connection.now * UNFINISHED_READS_PER_SECOND


def test_ended_runs_cost_one_read_and_no_pause(connection: SimulatedConnection) -> None:
    """Including their results. Afterwards a handle reads its run again."""
    runs = [connection.run(end=0) for _ in range(1000)]
    assert [run.result() for run in Client().as_completed(runs)] == [None] * 1000
    assert (connection.reads, connection.now) == (1000, pytest.approx(1000 * READ_SECONDS))
    runs[0].result()
    assert connection.reads == 1001


def test_a_slow_run_does_not_delay_later_ones(connection: SimulatedConnection) -> None:
    """The order is that of the ends."""
    runs = [connection.run(end) for end in (300, 200, 100, 0)]
    assert list(Client().as_completed(runs)) == runs[::-1]


def test_the_timeout_is_for_all_runs_together(connection: SimulatedConnection) -> None:
    """It does not begin again with each result, and the error says how many are missing."""
    runs = [connection.run(end) for end in (0, 10, 20, 30)]
    ended = Client().as_completed(runs, timeout=11)
    assert [next(ended), next(ended)] == runs[:2]
    with pytest.raises(TimedOut, match="2 of 4 runs have not ended within 11 s, such as 2: no worker"):
        next(ended)
    assert connection.now == pytest.approx(11, abs=0.01)


def test_no_ended_run_is_reported_as_late(connection: SimulatedConnection) -> None:
    """Although the checks, or the caller's loop, take longer than the timeout."""
    runs = [connection.run(end=0.9) for _ in range(5000)]
    count = 0
    for _ in Client().as_completed(runs, timeout=1):
        connection.sleep(1)
        count += 1
    assert count == len(runs)


@pytest.mark.parametrize("error", [Unreachable, TimedOut])
def test_an_outage_is_borne_until_the_timeout(
    connection: SimulatedConnection, caplog: pytest.LogCaptureFixture, error: type[ClientError]
) -> None:
    """09/E-2850: whether the server refuses connections or is silent."""
    connection.outage_error = error
    connection.outage_end = 600
    assert len(list(Client().as_completed([connection.run(end=0)], timeout=700))) == 1
    assert caplog.text.count("No server answers. The client keeps waiting") == 10
    connection.outage_end = connection.now + 600
    with pytest.raises(error, match="No server answers"):
        list(Client().as_completed([connection.run(end=0)], timeout=500))


def test_a_short_outage_is_borne(connection: SimulatedConnection) -> None:
    """Without a timeout, a long one is an error."""
    connection.outage_end = OUTAGE_SECONDS_MAX - 1
    assert len(list(Client().as_completed([connection.run(end=0)]))) == 1
    connection.outage_end = connection.now + OUTAGE_SECONDS_MAX + 5
    with pytest.raises(Unreachable):
        list(Client().as_completed([connection.run(end=0)]))
