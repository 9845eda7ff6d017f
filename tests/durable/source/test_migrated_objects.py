"""A run moves only if the objects that it holds mean the same in the new version."""

from __future__ import annotations

import re
from unittest.mock import patch

import pytest

from littlehorse.client import Client, Conflict
from tests.durable.source.test_migration import WAIT, Version, advance, finish, version
from tests.support.driver import eventually

__all__ = ["version"]

HEAD = """
import enum, typing
from dataclasses import dataclass, field
from pydantic import AliasChoices, BaseModel, Field
from littlehorse.durable import task
"""
TIER = "class Tier(enum.Enum):\n    GOLD = 'gold'\n"
FAILING = "@task(retries=0)\nasync def decline() -> None:\n    raise <<Declined||{}>>('funds')\n"
CAUGHT = "try:\n    await decline()\nexcept {} as error:\n    held = error"

# Each case has definitions, the statements before the wait, an expression after it, and its text or the refusal.
# `<<old||new>>` marks an edit.
MOVED = {
    "aliases-defaults-and-order": (
        """
@dataclass(slots=True)
class Line:
    <<cents: int = 0||amount: int = field(default=0, metadata={"formerly": "cents"})>>
    <<||log: list[str] = field(default_factory=list, init=False)>>
@dataclass
class Fee:
    <<cents: int||amount: float | None = field(metadata={"formerly": "cents"})>>
class Order(BaseModel):
    <<cents: int = 0||amount: int = Field(0, validation_alias=AliasChoices("amount", "cents"))>>
class Route(typing.NamedTuple):
    <<start||end>>: str
    <<end||start>>: str
class Speed(enum.Enum):
    <<||SLOW = enum.auto()>>
    FAST = enum.auto()
@dataclass
class <<Sale||Purchase>>:
    cents: int
""",
        "held = Line(1), Fee(2), Order(cents=3), Route(start='a', end='b'), Speed.FAST\nsale = <<Sale||Purchase>>(4)",
        "[*held[:2], held[2].model_dump(exclude_unset=True), held[3].start, held[4].name, sale]",
        "[Line(amount=1, log=[]), Fee(amount=2), {'amount': 3}, 'a', 'FAST', Purchase(cents=4)]",
    ),
    "generic-model": (
        "T = typing.TypeVar('T')\nclass Page(BaseModel, typing.Generic[T]):\n    item: T\n    <<||size: int = 1>>",
        "held = Page[int](item=3)",
        "[held.item, held.size, type(held).__name__]",
        "[3, 1, 'Page[int]']",
    ),
    "other-literals": ("", "held = <<3||5>>\n<<||most = 3>>\nleast = <<5||7>>", "held", "3"),
    "exception-alias": (
        "class <<Declined||Refused>>(Exception): pass\n<<||Declined = Refused>>\n" + FAILING.format("Refused"),
        CAUGHT.format("<<Declined||Refused>>"),
        "isinstance(held, <<Declined||Refused>>)",
        "True",
    ),
}
REFUSED = {
    "field": (
        "@dataclass\nclass Cart:\n    <<total||cents>>: int = 0",
        "held = Cart(5)",
        "Cart loses total while cents",
    ),
    "field-type": (
        TIER + "@dataclass\nclass Customer:\n    tiers: list[<<str||Tier>>]",
        "held = Customer([<<'gold'||Tier.GOLD>>])",
        "holds in Customer.tiers does not fit the new type",
    ),
    "attribute": (
        "class Saga:\n    def __init__(self):\n        self.undo = []\n        <<||self.done = 0>>",
        "held = Saga()",
        "lack a value for Saga.done",
    ),
    "exchanged": ("", "<<held||net>> = await reserve('a')\n<<gross = held||held = net>> + '!'", "variable held would"),
    "exchanged-literals": ("", "<<held, other||other, held>> = 'ann', 'bob'", "variable held would"),
    "reused-name": (
        "@dataclass\nclass Price:\n    <<||net: int = field(default=0, metadata={'formerly': 'amount'})>>\n"
        "    amount: int = 0",
        "held = Price(100)",
        "Price.amount is a field in both versions",
    ),
    "class-default": (
        "class Cart:\n    <<total||cents>> = 0",
        "held = Cart()\nheld.<<total||cents>> += 5",
        "Cart loses total while cents",
    ),
    "computed-field": (
        "@dataclass\nclass Cart:\n    count: int\n"
        "    <<||total: int = field(default=0, init=False)\n    def __post_init__(self): self.total = self.count>>",
        "held = Cart(5)",
        "lack a value for Cart.total",
    ),
    "local-class": (
        "",
        "class Saga:\n    def __init__(self):\n        self.undo = []\n        <<||self.done = 0>>\nheld = Saga()",
        "lack a value for Saga.done",
    ),
    "variable-type": (TIER, "held: <<list[str] = ['gold']||list[Tier] = [Tier.GOLD]>>", "holds in held does not fit"),
    "result-in-a-function": (
        TIER + "@task\nasync def load_tier() -> <<str||Tier>>:\n    return <<'gold'||Tier.GOLD>>\n"
        f"async def inner():\n    tier = await load_tier()\n    {WAIT}\n    return tier",
        "held = await inner()",
        "holds in tier does not fit",
    ),
    "result-of-a-branch": (
        TIER + "@task\nasync def find_tier() -> <<str||Tier>>:\n    return <<'gold'||Tier.GOLD>>",
        "held = asyncio.ensure_future(find_tier())\nawait asyncio.wait([held])",
        "does not fit the new type",
    ),
    "argument": (
        TIER + f"async def inner(tier):\n    {WAIT}\n    return tier",
        "given: <<str = 'gold'||Tier = Tier.GOLD>>\nheld = await inner(given)",
        "holds in given does not fit",
    ),
    "result-of-a-helper": (
        TIER + "def tiers() -> list[<<str||Tier>>]:\n    return [<<'gold'||Tier.GOLD>>]",
        "held = tiers()",
        "holds in held may be the result of tiers()",
    ),
    "parameter-of-a-helper": (
        TIER + "def first():\n    return <<'gold'||Tier.GOLD>>\n"
        f"async def inner(tier: <<str||Tier>>):\n    {WAIT}\n    return tier",
        "held = await inner(first())",
        "holds in tier may be tier of inner()",
    ),
    "key": (
        "class Cart(typing.TypedDict, total=False):\n    <<total||cents>>: int",
        "held: Cart = {'<<total||cents>>': 5}",
        "holds in held does not fit",
    ),
    "member": (
        "class Tier(enum.Enum):\n    <<GOLD||TOP>> = 1",
        "held = Tier(1)",
        "Tier.GOLD, which has no counterpart",
    ),
    "flag": (
        "class Right(enum.Flag):\n    <<READ||WRITE>> = 1\n    <<WRITE||READ>> = 2",
        "held = Right.READ",
        "Right.READ, which now has another number",
    ),
    "tuple": ("class Fee(typing.NamedTuple):\n    <<net||gross>>: int", "held = Fee(1)", "now has other fields"),
    "kind": ("<<@dataclass\nclass Fee||class Fee(BaseModel)>>:\n    net: int", "held = Fee(net=1)", "another kind"),
    "exception": (
        "class <<Declined||Refused>>(Exception): pass\n" + FAILING.format("Refused"),
        CAUGHT.format("<<Declined||Refused>>"),
        "the class Declined, which has no counterpart",
    ),
    "unknown-exception": (
        "class Declined(Exception): pass\n" + FAILING.format("Declined"),
        CAUGHT.format("<<Exception||Declined>>"),
        "received without the class Declined",
    ),
}
QUICK = "result-of-a-helper", "exchanged"


def side(text: str, number: int) -> str:
    """Returns a text before (1) or after (2) its edits."""
    return re.sub(r"<<(.*?)\|\|(.*?)>>", lambda it: it[number], text, flags=re.DOTALL)


def deploy(version: Version, number: int, definitions: str, before: str, after: str = "held") -> object:
    """Deploys one side of a case. Both are the same module to the workflow."""
    body = side(before, number), "str(held)", WAIT, f"await reserve(str({side(after, number)}))", f"str({number})"
    return version(*body, definitions=HEAD + side(definitions, number), module="edited_objects")


@pytest.mark.parametrize("case", MOVED)
def test_objects_keep_their_meaning(version: Version, client: Client, case: str) -> None:
    """03/E-1365, 03/E-1367, 03/E-1368"""
    *program, expected = MOVED[case]
    run = advance(client.start(deploy(version, 1, *program)))
    deploy(version, 2, *program)
    assert run.migrate()
    assert finish(run, events=1) == [expected]


@pytest.mark.parametrize("case", [pytest.param(it, marks=[] if it in QUICK else pytest.mark.slow) for it in REFUSED])
def test_a_run_whose_objects_would_mean_something_else_stays(version: Version, client: Client, case: str) -> None:
    """03/E-1365, 03/E-1366, 03/E-1367, 03/E-1368, 03/E-1369, 03/E-1391"""
    *program, reason = REFUSED[case]
    run = advance(client.start(deploy(version, 1, *program)))
    deploy(version, 2, *program)
    with pytest.raises(Conflict, match=re.escape(reason)):
        run.migrate()


@pytest.mark.slow
def test_a_renamed_parameter_does_not_get_its_default(version: Version, client: Client) -> None:
    """03/E-1365"""
    run = advance(client.start(version(WAIT, "await reserve(item)", parameters="item: str = ''"), "given"))
    version(WAIT, "await reserve(gift)", parameters="gift: str = ''")
    with pytest.raises(Conflict, match="The workflow loses item while gift would get its default"):
        run.migrate()
    assert finish(run, events=1) == ["given"]


@pytest.mark.parametrize(
    "statements",
    [
        ['verdict = await receive("verdict")'],
        ["await reserve(repr({1}))", 'verdict = await asyncio.wait_for(receive("verdict"), 3600)'],
        ['verdict = await asyncio.create_task(receive("verdict"))'],
    ],
)
def test_a_waiting_receive_without_a_type_gets_its_content(
    statements: list[str], version: Version, client: Client
) -> None:
    """03/E-5310. The old version ignores the content, like those of 0.3.0."""
    with patch("littlehorse.durable.compiler.pipeline.annotate_untyped_receives"):
        run = client.start(version(*statements, "await reserve(str(verdict))"))
    eventually(lambda: run.waits_for("verdict"), "the wait")
    version(*statements, "await reserve(str(verdict))")
    assert run.migrate()
    run.send_event("verdict", "fraud")
    assert finish(run, events=0)[-1] == "fraud"


def test_a_waiting_receive_cannot_gain_a_type(version: Version, client: Client) -> None:
    """03/E-5310."""
    run = advance(client.start(version('verdict = await receive("verdict", None)', "await reserve(repr(verdict))")))
    version('verdict = await receive("verdict", str)', "await reserve(repr(verdict))")
    with pytest.raises(Conflict, match="would ignore its content"):
        run.migrate()
