"""Lists the saved runs: how each gets to its place, how it continues, and what Python makes of its function."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from littlehorse.client import AsyncClient, AsyncRun, AsyncUserTask, MaskedValue, RunFailed
from littlehorse.durable import WorkflowDefinition
from littlehorse.testing import async_until
from tests.released import copies
from tests.released.workflows import computing, waiting
from tests.released.workflows.computing import Customer, Invoice, Tier
from tests.released.workflows.waiting import CENTURY_SECONDS, DAY_SECONDS, Approval, Payment

# The folder `server`, and in `effects.json` what the released workers have executed.
ARCHIVE = copies.FOLDER / "workflows-af9c8fda.tar.xz"
SECONDS = 120
MASKED = "a masked result"
NOON = datetime(2024, 2, 28, 12, tzinfo=UTC)

Action = Callable[[AsyncClient, AsyncRun], Awaitable[object]]


@dataclass(frozen=True)
class Failure:
    """The outcome of a run that does not complete: its status, and a part of the message."""

    status: str
    text: str


@dataclass(frozen=True)
class Scene:
    """A run of a workflow."""

    workflow: WorkflowDefinition[..., Any]
    inputs: Mapping[str, Any]
    outcome: object
    effects: Sequence[str] = ()
    """The texts that its tasks receive from start to end, each exactly once."""
    waits: Sequence[str] = ()
    """The names of all that the saved run waits for; `child` stands for a child run."""
    before: Sequence[Action] = field(default=(), kw_only=True)
    after: Sequence[Action] = field(default=(), kw_only=True)

    async def start(self, client: AsyncClient, key: str) -> AsyncRun:
        """Starts a run of the stored WfSpec, and takes the actions that precede the saving."""
        reference = {"reference": key} if self.workflow is waiting.payment else {}
        run = await client.start(self.workflow.name, key=key, inputs={**self.inputs, **reference})
        for action in self.before:
            await action(client, run)
        return run


async def outcome(run: AsyncRun, scene: Scene) -> Any:
    """Returns the result of a run, or its failure. A message that contains the expected text is reduced to it."""
    expected = scene.outcome
    try:
        return await run.result(Any if isinstance(expected, Failure) else type(expected), timeout=SECONDS)
    except MaskedValue:
        return MASKED
    except RunFailed as error:
        has_text = isinstance(expected, Failure) and expected.text in str(error)
        return Failure(error.status, expected.text if has_text else str(error))


def send(name: str, content: object = None) -> Action:
    """Returns the action that sends an event to the run."""
    return lambda _client, run: run.send_event(name, content)


async def pay(client: AsyncClient, run: AsyncRun) -> None:
    """Sends an event by its key."""
    await client.send_event("paid", run.id, Payment(Decimal("10.05"), NOON))


async def approve(_client: AsyncClient, run: AsyncRun) -> None:
    """Completes the user task."""
    await (await _user_task(run)).complete("ada", Approval(True, "fine"))


async def dismiss(_client: AsyncClient, run: AsyncRun) -> None:
    """Cancels the user task."""
    await (await _user_task(run)).cancel()


async def cancel(_client: AsyncClient, run: AsyncRun) -> None:
    """Cancels the run once it waits for its event."""
    await async_until(lambda: run.waits_for("go"), seconds=SECONDS)
    await run.cancel("not needed")


async def _user_task(run: AsyncRun) -> AsyncUserTask:
    async def look() -> list[AsyncUserTask]:
        return [it async for it in run.user_tasks()]

    (found,) = await async_until(look, f"{run.id} has a user task", SECONDS)
    return found


GO = send("go")
TEA = Scene(waiting.deliver, {"item": "tea"}, "TEA SHIPPED", ["tea", "TEA shipped"], ["ship"])
LATE = ["a", "late", "late shipped"]
CANCELLED = Failure("EXCEPTION", "not needed")
PAID = "20.10 on 2024-02-28"

# Each has one saved run, whose id is its key.
WAITING = {
    "queued": TEA,
    "loop": Scene(
        waiting.loop,
        {"items": ["a", "late", "b"]},
        {"a": "A", "late": "LATE SHIPPED", "b": "B"},
        [*LATE, "b"],
        ["ship"],
    ),
    "external": Scene(waiting.external, {"text": "stressed"}, "desserts", [], ["translate"]),
    "retry": Scene(waiting.retry, {"text": "again"}, "AGAIN", ["again"], ["insist"]),
    "short-sleep": Scene(waiting.sleep, {"seconds": DAY_SECONDS}, "BEFOREAFTER", ["before", "after"], ["sleep"]),
    "long-sleep": Scene(waiting.sleep, {"seconds": CENTURY_SECONDS}, "BEFOREAFTER", ["before", "after"], ["sleep"]),
    "in-time": Scene(waiting.deadline, {}, "early", [], ["word"], after=[send("word", "early")]),
    "too-late": Scene(waiting.deadline, {}, "TOO LATE", ["too late"], ["word"]),
    "event": Scene(waiting.words, {}, "a b", [], ["word"], before=[GO, send("word", "a")], after=[send("word", "b")]),
    "early-events": Scene(
        waiting.words, {}, "a b", [], ["go"], before=[send("word", "a"), send("word", "b")], after=[GO]
    ),
    "keyed-event": Scene(waiting.payment, {}, PAID, [], ["paid"], before=[GO], after=[pay]),
    "early-keyed-event": Scene(waiting.payment, {}, PAID, [], ["go"], before=[pay], after=[GO]),
    "handlers": Scene(
        waiting.basket,
        {},
        [1, 2, 3],
        [],
        ["until", "add", "close"],
        before=[send("add", 1), send("add", 2)],
        after=[send("add", 3), send("close")],
    ),
    "approved": Scene(waiting.approval, {}, "True fine", [], ["approval"], after=[approve]),
    "dismissed": Scene(waiting.approval, {}, "nobody answered", [], ["approval"], after=[dismiss]),
    "gather": Scene(waiting.gather, {}, ["A", "(declined with 51)", "LATE SHIPPED"], LATE, ["ship"]),
    "each": Scene(
        waiting.fan_out,
        {"items": ["a", "late", "later", "b"]},
        ["A", "LATE SHIPPED", "LATER SHIPPED", "B"],
        [*LATE, "later", "later shipped", "b"],
        ["ship", "ship"],
    ),
    "group": Scene(waiting.group, {}, "A, LATE SHIPPED", LATE, ["ship"]),
    "failing-group": Scene(waiting.failing_group, {}, "1 declined", ["cleaned"], ["go", "word"], after=[GO]),
    "locks": Scene(
        waiting.locks, {"items": ["a", "bb", "cccc"]}, 7, ["a", "bb", "cccc"], ["ship", "lock", "semaphore"]
    ),
    "children": Scene(waiting.parent, {"items": ["a", "late"]}, "A, LATE SHIPPED", LATE, ["child"]),
    "failing-child": Scene(
        waiting.parent, {"items": ["late failure"]}, "child 7", ["late failure", "late failure shipped"], ["child"]
    ),
    "except": Scene(waiting.saga, {}, "declined with 42 (42)", ["reserve", "release"], ["ship"]),
    "finally-returns": Scene(waiting.cleanup, {"ending": "return"}, "RESULT", ["result", "cleaned"], ["ship"]),
    "finally-raises": Scene(waiting.cleanup, {"ending": "raise"}, Failure("ERROR", "with 9"), ["cleaned"], ["ship"]),
    "finally-cancelled": Scene(waiting.cleanup, {"ending": "wait"}, CANCELLED, ["cleaned"], ["ship"], before=[cancel]),
    "to-cancel": Scene(waiting.cleanup, {"ending": "wait"}, CANCELLED, ["cleaned"], ["go"], after=[cancel]),
    "masked": Scene(waiting.secret, {"pin": "4711"}, "open", [], ["go"], after=[GO]),
    "within-limit": Scene(waiting.limited, {"text": "first"}, "FIRST", ["first"], ["ship"]),
    "beyond-limit": Scene(waiting.limited, {"text": "second"}, "SECOND", ["second"], ["one-at-a-time"]),
}
# These runs end only when the clock moves.
TIMED = ("retry", "short-sleep", "long-sleep", "too-late")
# These have a second run, `answered-KEY`. It has got all its input, and a step that reads it is queued.
ANSWERED = ("event", "keyed-event", "handlers", "approved")

# Each has a saved run at every one of its steps, with the id `NAME-step-N`: N steps have ended and the next is queued.
COMPUTING = {
    "functions": Scene(computing.functions, {"cents": 250}, "251 25 750 300"),
    "exceptions": Scene(computing.exceptions, {"count": 5}, ["2 too many: 2", "ValueError", "5 too many"]),
    "methods": Scene(
        computing.methods,
        {"cents": 1050, "issued": NOON},
        Invoice(Decimal("2.625"), datetime(2024, 3, 1, tzinfo=UTC), Tier.GOLD, ["EUR", "2024-03-29"]),
    ),
    "models": Scene(
        computing.models,
        {"customer": Customer(name="ada king", credit=Decimal("1.11"))},
        '{"name":"Ada King","credit":"1.4"}',
    ),
    "formats": Scene(
        computing.formats,
        {"price": 1234.5, "issued": NOON, "text": "tea"},
        ["  1,234.50|28.02.2024|'tea'", "1234.5", "t__", "dGVh", '{"price": 1234.5}'],
    ),
    "containers": Scene(
        computing.containers,
        {"numbers": [3, 9, 1, 5], "words": ["ccc", "a", "bb"]},
        "9 [7, 1] ['a', 'ccc'] ['bb', 'ccc'] 7",
    ),
    "conversions": Scene(
        computing.conversions, {"prices": [Decimal("0.50")], "issued": NOON}, "1.50 29 {'count': 1, 'tags': ['a']}"
    ),
    "impure": Scene(computing.impure, {"sides": 6}, [True, True, True]),
    "first-quote": Scene(computing.first_quote, {"cents": 1000}, "first 2,000"),
    "quote": Scene(computing.quote, {"cents": 1000}, "second 3,000"),
}

# What the workers of the program list.
WORKFLOWS = [
    *{scene.workflow.name: scene.workflow for scene in (*WAITING.values(), *COMPUTING.values())}.values(),
    waiting.report,
]
OTHER_PROGRAM = {"translate": waiting.translate_in_other_program}
