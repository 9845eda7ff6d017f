"""Long values travel once per report, and a value that grows costs only its growth."""

import json
import random
from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse._connection.admin.workflow_activation_pb2 import PackedResult, StateChange
from littlehorse._server.internal.record_pb2 import ActivationRecord
from littlehorse._server.rpc.runs.erasure import stored_objects
from littlehorse.client import Client, Conflict
from littlehorse.durable import receive, task, workflow
from littlehorse.durable.activation import run_state
from littlehorse.durable.activation.variables import Variables
from littlehorse.durable.serving import early, states
from littlehorse.durable.serving.cache import RunCache
from littlehorse.durable.serving.packed_results import pack
from littlehorse.model import VariableValue
from littlehorse.testing import Server, World
from littlehorse.worker.concurrency.total_limit import TOTAL_CONCURRENCY_DEFAULT
from littlehorse.worker.reporting import ReportSender
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS, eventually


def text_of(seed: int, size: int) -> str:
    """Returns a text that needs escapes in JSON, and that compression does not shorten much."""
    digits = random.Random(seed).randbytes(size // 2).hex()
    return f'<{digits.replace("aa", chr(10)).replace("bb", "é")}">'


class Rows(BaseModel):
    rows: list[list[str]]


@task
async def fetch(seed: int, size: int) -> str:
    return f" {text_of(seed, size)} "


@task
async def fetch_rows(count: int) -> Rows:
    return Rows(rows=[[str(number)] for number in range(count)])


@task
async def reverse(page: str) -> str:
    return page[::-1]


@task
async def length(page: str) -> int:
    return len(page)


@workflow
async def ingest(size: int) -> bool:
    page = (await fetch(1, size)).strip()
    turned = (await reverse(page)).strip()
    return await length(turned) == len(page) and turned[::-1] == text_of(1, size)


@workflow
async def tabulate(count: int) -> int:
    return len({tuple(row) for row in (await fetch_rows(count)).rows})


@workflow
async def collect(kind: str, steps: int) -> bool:
    items: list[str] = []
    table: dict[int, str] = {}
    book: dict[str, list[str]] = {"pages": [], "notes": []}
    report = ""
    for step in range(steps):
        piece = (await fetch(step, 2_000)).strip()
        if kind == "list":
            items.append(piece)
        elif kind == "new list":
            items = [*items, piece]
        elif kind == "dict":
            table[step] = piece
        elif kind == "nested":
            book["pages"].append(piece)
        else:
            report += piece
    found = "".join((*items, *table.values(), *book["pages"], report))
    return found == "".join([text_of(step, 2_000) for step in range(steps)])


def edited(texts: list[str], seed: int, piece: str) -> None:
    """Changes one of some long texts, in a way that may share its beginning with earlier ones."""
    choice = random.Random(seed)
    target, source = choice.randrange(len(texts)), choice.choice(texts)
    ends = piece, piece, "", "\ud800" + piece
    texts[target] = choice.choice((texts[target], texts[target], source, source[1:])) + choice.choice(ends)


@workflow
async def edit(steps: int) -> bool:
    texts = [text_of(number, 17_000) for number in range(3)]
    for step in range(steps):
        edited(texts, step, await fetch(step, 300))
    expected = [text_of(number, 17_000) for number in range(3)]
    for step in range(steps):
        edited(expected, step, f" {text_of(step, 300)} ")
    return texts == expected


@workflow
async def summarize(is_short_first: bool) -> int:
    document = text_of(1, 20_000)
    prompts = [document, document + "Summarize this."][:: 1 if is_short_first else -1]
    return await length(prompts[0].strip()) + await length(prompts[1].strip())


@workflow
async def draft() -> None:
    report = ""
    for step in range(4):
        report += (await fetch(step, 9_000)).strip()
    await receive("sent")


@workflow
async def hold_book() -> int:
    book = "page" * 1_000_000
    await receive("sent")
    return len(book)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = ingest, tabulate, collect, edit, summarize, draft, hold_book
    with served(lh_server_of_session, *workflows) as client:
        # Polls from before the worker has opened its stream for activations bring no preview, so these use them up.
        for _ in range(TOTAL_CONCURRENCY_DEFAULT):
            client.start(ingest, 10).result(timeout=DEADLINE_SECONDS)
            client.start(tabulate, 1).result(timeout=DEADLINE_SECONDS)
        yield client


@pytest.fixture
def reports(client: Client, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Collects the sizes of the reports, and keeps a slow machine from deciding whether an activation is early."""
    monkeypatch.setattr("littlehorse.worker.PREVIEW_SECONDS", DEADLINE_SECONDS)
    monkeypatch.setattr("littlehorse.worker.EARLY_WAIT_SECONDS", 4)
    monkeypatch.setattr(early, "_CLOCK_LAG_MAX", float("inf"))  # the clock of this server is ahead
    sizes: list[int] = []
    send = ReportSender.send

    def record(sender: ReportSender, attempt: Any, report: bytes) -> None:
        sizes.append(len(report))
        send(sender, attempt, report)

    monkeypatch.setattr(ReportSender, "send", record)
    return sizes


@pytest.mark.parametrize("size", [20_000, 300_000, 2_000_000])
def test_a_report_has_a_value_once(client: Client, reports: list[int], size: int) -> None:
    """03/E-6100: each text is an output, a row, a Variable and an argument."""
    assert client.start(ingest, size).result(timeout=DEADLINE_SECONDS)
    assert len(reports) <= 4, "the activations after the long results are early"
    assert sum(reports) < 2 * size + 10_000


def test_an_activation_of_its_own_has_a_value_once(
    client: Client, reports: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-6100: each text is the output of one report, and occurs once in the next."""
    monkeypatch.setattr("littlehorse.worker.USE_EARLY_ACTIVATIONS", False)
    assert client.start(ingest, 100_000).result(timeout=DEADLINE_SECONDS)
    assert len(reports) == 6
    assert sum(reports) < 4 * 100_000 + 10_000


def test_a_result_with_many_brackets_has_an_early_activation(client: Client, reports: list[int]) -> None:
    assert client.start(tabulate, 200).result(timeout=DEADLINE_SECONDS) == 200
    assert len(reports) == 1, "a shortcut has begun the task"


@pytest.mark.parametrize("kind", ["list", "new list", "dict", "nested", "text"])
def test_four_times_the_steps_send_at_most_six_times_the_bytes(client: Client, reports: list[int], kind: str) -> None:
    """03/E-6103, E-6104."""
    totals = []
    for steps in (20, 80):
        assert client.start(collect, kind, steps).result(timeout=DEADLINE_SECONDS)
        totals.append(sum(reports))
        reports.clear()
    assert totals[1] <= 6 * totals[0]


@pytest.mark.parametrize("kind", ["list", "new list", "dict", "text"])
def test_a_growing_value_is_not_serialized_in_each_step(
    client: Client, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """03/E-6104."""
    sizes: list[int] = []
    serialized = Variables.serialized

    def record(variables: Variables, variable: Any, value: Any) -> bytes:
        shown = serialized(variables, variable, value)
        sizes.append(len(shown))
        return shown

    monkeypatch.setattr(Variables, "serialized", record)
    assert client.start(collect, kind, 40).result(timeout=DEADLINE_SECONDS)
    assert sum(size > 30_000 for size in sizes) < 5, "only at the end"


class Alternating(RunCache):
    """Stands for two workers that serve a run in turns, and sometimes lose it."""

    def __init__(self) -> None:
        super().__init__()
        self._states: list[Any] = []
        self._random = random.Random(1)

    def take(self, run_id: str) -> Any:
        has_lost = len(self._states) < 2 or self._random.random() < 0.2
        del self._states[:-2]
        return None if has_lost else self._states.pop(0)

    def put(self, run_id: str, state: Any) -> None:
        self._states.append(state)


@pytest.mark.parametrize("uses_extension", [True, False])
def test_texts_that_share_their_beginnings_survive_any_worker(
    client: Client, monkeypatch: pytest.MonkeyPatch, uses_extension: bool
) -> None:
    """03/E-6103: the workflow compares its texts with the result of plain Python."""
    monkeypatch.setattr("littlehorse.worker.USE_EXTENSION", uses_extension)
    monkeypatch.setattr(states, "RUNS", Alternating())
    assert client.start(edit, 40).result(timeout=DEADLINE_SECONDS)


@pytest.mark.parametrize("is_short_first", [True, False])
def test_a_whole_state_in_which_one_text_continues_another_is_loaded(
    client: Client, monkeypatch: pytest.MonkeyPatch, is_short_first: bool
) -> None:
    """03/E-6103: each activation loads the run."""
    monkeypatch.setattr(RunCache, "take", lambda cache, run_id: None)
    expected = 2 * len(text_of(1, 20_000)) + len("Summarize this.")
    assert client.start(summarize, is_short_first).result(timeout=DEADLINE_SECONDS) == expected


def test_a_growing_text_is_shown_at_a_wait_and_found_by_an_erasure(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1138, E-6103."""
    changes: list[StateChange] = []
    add_change = run_state.RunState.add_change

    def record(state: run_state.RunState, result: Any, accepts_long_texts: bool) -> None:
        add_change(state, result, accepts_long_texts)
        changes.append(StateChange(rows=result.change.rows))

    monkeypatch.setattr(run_state.RunState, "add_change", record)
    run = client.start(draft)
    pieces = [text_of(step, 9_000) for step in range(4)]
    eventually(lambda: run.waits_for("sent"), "the run waits for the event")
    assert run.variable("report") == "".join(pieces)
    assert run_state._decoded(changes[-1]).texts
    stored = stored_objects.text_of(ActivationRecord(parts=[VariableValue(bytes=changes[-1].rows)]))
    assert any(str(value).endswith(pieces[-1]) for _, value in stored_objects.values_in(stored))
    monkeypatch.setattr(run_state, "STATE_VERSION", 3)
    with pytest.raises(run_state.CannotExecute, match="newer release"):  # type: ignore[attr-defined]
        run_state._decoded(changes[-1])


def test_a_value_that_is_too_large_to_show_is_refused(client: Client, world: World) -> None:
    """03/E-1138."""
    served_run = client.start(hold_book)
    eventually(lambda: served_run.waits_for("sent"), "the run waits for the event")
    for run in (served_run, world.start(hold_book)):
        with pytest.raises(Conflict, match=r"book .* is too large to show"):
            run.variable("book")


def unpacked(packed: PackedResult, output: bytes) -> bytes:
    result, literals = b"", packed.literals
    for copy in packed.copies:
        result, literals = result + literals[: copy.preceding_literals], literals[copy.preceding_literals :]
        source = output if copy.is_from_output else result
        assert copy.offset + copy.length <= len(source)
        result += source[copy.offset : copy.offset + copy.length]
    return result + literals


def test_any_result_can_be_unpacked() -> None:
    copies = 0
    for seed in range(200):
        choice = random.Random(seed)
        blocks = [choice.randbytes(choice.choice((1, 7, 900))) * choice.choice((1, 3, 2_000)) for _ in range(4)]
        blocks = [block[:30_000] for block in blocks]
        output = blocks[0] + blocks[1]
        result = b"".join(choice.choice(blocks)[choice.randrange(3) :] for _ in range(choice.randrange(12)))
        packed = pack(result, VariableValue(bytes=output))
        assert unpacked(packed, output) == result, seed
        copies += len(packed.copies)
    assert copies > 200


@pytest.mark.parametrize(("depth", "is_refused"), [(1, False), (60, False), (65, True), (200, True)])
def test_the_depth_of_json_is_judged_by_its_brackets(depth: int, is_refused: bool) -> None:
    text = json.dumps(json.loads("[" * depth + "]" * depth))
    assert early._may_be_too_deep(text.encode()) is is_refused
