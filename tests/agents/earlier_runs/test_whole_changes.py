"""A change is restored whole or fails the run, and an agent of 0.4.0 keeps what 0.4.0 kept (11/E-6619)."""

import io
import itertools
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace
from typing import Any, TypedDict

import httpx
import pytest
import requests
from pydantic import BaseModel, PrivateAttr, SecretStr

from littlehorse.agents.earlier_runs.built_deps import BuiltDeps
from littlehorse.agents.run_data import RunData
from tests.agents.earlier_runs.replays import recorded, replay
from tests.agents.provider import Provider
from tests.agents.runs import PATIENT, Crashes, failure, in_event_loop, log_of, started, with_both_rules


def respond(request: httpx.Request) -> httpx.Response:
    """Accepts any credential."""
    if request.url.path == "/login":
        return httpx.Response(200, headers={"set-cookie": "session=sesame"})
    is_known = "authorization" in request.headers or "cookie" in request.headers or request.url.query
    return httpx.Response(200 if is_known else 401)


def connect(**options: Any) -> httpx.Client:
    """Returns a client of `respond`."""
    return httpx.Client(transport=httpx.MockTransport(respond), base_url="http://shop.invalid", **options)


@dataclass
class Shop:
    """Dependencies that log in on first use."""

    http: Any = field(default_factory=connect)
    token: Any = None
    calls: int = 0

    def by_header(self) -> int:
        """Returns the status of a request."""
        if self.token is None:
            self.token = self.http.headers["Authorization"] = "sesame"
        return int(self.http.get("/").status_code)

    def by_cookie(self) -> int:
        """See `by_header`."""
        if self.token is None:
            self.token = self.http.post("/login").status_code
        return int(self.http.get("/").status_code)

    def by_new_client(self) -> int:
        """See `by_header`."""
        if self.token is None:
            self.token, self.http = 1, connect(headers={"Authorization": "sesame"})
        return int(self.http.get("/").status_code)


@pytest.mark.parametrize("use", [Shop.by_header, Shop.by_cookie, Shop.by_new_client])
def test_an_old_agent_logs_in_again(use: Any) -> None:
    """0.4.0 restored nothing in dependencies that a function builds."""
    found = replay(Shop, use, is_old=True)
    assert use(found.deps) == use(Shop()) == 200
    assert "has changed token" in "".join(found.warnings)


def test_an_old_agent_restores_only_the_json_of_given_dependencies() -> None:
    """It names the other fields."""

    def change(deps: Any) -> None:
        deps["calls"] += 1
        deps["text"].write(str(next(deps["ids"])))

    found = replay(
        lambda: {"calls": 0, "text": io.StringIO(), "ids": itertools.count()}, change, is_built=False, is_old=True
    )
    assert (found.deps["calls"], found.deps["text"].getvalue(), next(found.deps["ids"])) == (1, "", 0)
    assert ["new name" in each for each in found.warnings] == [True, True]


class Count(TypedDict, total=False):
    """The state of a graph."""

    calls: int


def counting_graph() -> Any:
    """Returns a graph that counts in its state."""
    from langgraph.graph import StateGraph

    from littlehorse.langgraph import DurableGraph

    graph = StateGraph(Count).add_node("count", lambda state: {"calls": state.get("calls", 0) + 1})
    return DurableGraph(graph.set_entry_point("count").compile(), name="desk", input=lambda prompt, _: {})


@pytest.mark.usefixtures("lh_server")
@with_both_rules
@in_event_loop
async def test_only_a_new_graph_carries_its_fields(is_old: bool) -> None:
    """11/E-6607: with 0.4.0, a field could be the budget of one run."""
    async with started(counting_graph, is_old=is_old) as run:
        await run.result()
        conversation = await run.variable("conversation")
    async with started(counting_graph, is_old=is_old, conversation=conversation) as run:
        assert await run.result() == {"calls": 1 if is_old else 2}
        assert ("lacks the field calls" in await log_of(run)) == is_old


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_each_turn_of_an_old_agent_begins_again(provider: Provider) -> None:
    """11/E-6607: with the first agent, and with the context that it is given."""
    import agents

    from littlehorse.openai_agents import DurableAgent

    seen = []

    def instruct(context: Any, _: object) -> str:
        seen.append(dict(context.context))
        return "Help"

    triage = agents.Agent(name="desk", model="fake", instructions=instruct)
    state = {"workflow": "desk", "agent": "billing", "deps": {"user": "ada"}, "context": {"calls": {"json": "3"}}}
    provider.script = []
    async with started(
        partial(DurableAgent, triage), is_old=True, conversation={"messages": [], "state": state}
    ) as run:
        await run.result()
        assert seen == [{}]
        assert "lacks the field calls" in await log_of(run)


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("start", [Shop, partial(Shop, None)], ids=["replaced", "lazy"])
def test_a_new_client_beside_its_guard_fails(start: Any, is_built: bool) -> None:
    """The program would not create it again."""
    found = replay(start, Shop.by_new_client, is_built=is_built)
    assert found.fails
    assert "has changed http" in found.warnings[0]


class Lazy(BaseModel):
    """Dependencies from JSON with a client."""

    _http: Any = PrivateAttr(None)


@with_both_rules
def test_the_place_of_a_lazy_client_keeps_its_default(is_old: bool) -> None:
    """The program reads it before it creates the client again."""
    found = replay(Lazy, lambda deps: setattr(deps, "_http", connect()), is_built=False, is_old=is_old)
    assert (found.deps._http, found.warnings) == (None, [])


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_node_that_creates_a_client_beside_its_guard_fails() -> None:
    """Also if a later node has changed nothing."""
    from langgraph.graph import StateGraph
    from langgraph.runtime import get_runtime

    from littlehorse.langgraph import DurableGraph

    graph = StateGraph(Count).add_node("call", lambda _: {"calls": get_runtime(Shop).context.by_new_client()})
    compiled = graph.add_node("wait", lambda _: {}).add_edge("call", "wait").set_entry_point("call").compile()
    create = partial(DurableGraph, compiled, name="desk", model=PATIENT, input=lambda *_: {}, deps=lambda _: Shop(None))
    async with started(create, Crashes()) as run:
        assert "has changed http" in await failure(run)


TURNS: dict[str, tuple[list[Any], str]] = {
    "secret alone": ([lambda it: setattr(it, "token", SecretStr("sesame")), lambda it: setattr(it, "calls", 1)], ""),
    "client alone": ([lambda it: setattr(it, "http", connect()), lambda it: setattr(it, "calls", 1)], ""),
    "secret and guard": ([lambda it: vars(it).update(token=SecretStr("sesame"), calls=1)], "token"),
    "header and guard": ([lambda it: (it.http.headers.update({"key": "sesame"}), setattr(it, "calls", 1))], "http"),
    "header and secret": (
        [lambda it: (it.http.headers.update({"key": "a"}), setattr(it, "token", SecretStr("a")))],
        "http",
    ),
    "cookie and count": ([lambda it: (it.http.post("/login"), setattr(it, "calls", 1))], "http"),
    "cookie alone": ([lambda it: it.http.post("/login"), lambda it: setattr(it, "calls", 1)], "http"),
    "client and guard": ([lambda it: vars(it).update(token=connect(), calls=1)], "token"),
}


@pytest.mark.parametrize("name", TURNS)
def test_a_turn_fails_if_it_has_only_a_part_of_a_change(name: str) -> None:
    """11/E-6607: the next turn is a new run, which does not go on without a client's headers or cookies."""
    from littlehorse.openai_agents.carried_context import CarriedContext

    changes, missing = TURNS[name]
    first, second = Shop(), Shop()
    context = CarriedContext(RunData(first, Shop).with_whole_dicts(), shows_digests=True)
    steps = [recorded(BuiltDeps(first, Shop), partial(change, first)).get("deps", {}) for change in changes]
    fields = context.changes("", steps)
    losses = CarriedContext(RunData(second, Shop).with_whole_dicts(), shows_digests=True).restore(fields, {})
    facts = [loss.fact for loss in losses if not loss.is_harmless]
    assert any(f"field {missing} " in fact for fact in facts) if missing else not facts
    assert missing or second.calls == first.calls
    assert "sesame" not in str(fields)


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("use", [Shop.by_header, Shop.by_cookie])
def test_a_login_on_first_use_is_restored(use: Any, is_built: bool) -> None:
    """11/E-6618: the guard and the credential, which no reader of the run sees."""
    found = replay(Shop, use, is_built=is_built)
    assert (found.deps.token is not None, use(found.deps), found.warnings) == (True, use(Shop()), [])
    shop = Shop()
    assert recorded(BuiltDeps(shop, Shop) if is_built else shop, partial(use, shop))["deps"]["is_secret"]


def sent(client: Any) -> object:
    """Returns the address and the headers of a client's next request."""
    if isinstance(client, requests.Session):
        prepared = client.prepare_request(requests.Request("GET", "http://shop.invalid/"))
        return prepared.url, dict(prepared.headers.lower_items())
    request = client.get("/").request
    return request.url, dict(request.headers)


SETTINGS: dict[str, Any] = {
    "header": lambda it: it.headers.update({"Authorization": "sesame"}),
    "removed header": lambda it: it.headers.pop("accept"),
    "cookie": lambda it: it.cookies.set("session", "sesame"),
    "auth": lambda it: setattr(it, "auth", ("ada", "sesame")),
    "params": lambda it: setattr(it, "params", {"key": "sesame"}),
}


@pytest.mark.parametrize("is_built", [True, False])
@pytest.mark.parametrize("create", [connect, requests.Session], ids=["httpx", "requests"])
@pytest.mark.parametrize("name", SETTINGS)
def test_the_settings_of_a_client_are_restored(name: str, create: Any, is_built: bool) -> None:
    """11/E-6618: also in a wrapper."""
    change, alone = SETTINGS[name], create()
    change(alone)
    found = replay(
        lambda: {"bare": create(), "sdk": SimpleNamespace(api=Shop(create()))},
        lambda deps: (change(deps["bare"]), change(deps["sdk"].api.http)),
        is_built=is_built,
    )
    assert (sent(found.deps["bare"]), sent(found.deps["sdk"].api.http)) == (sent(alone), sent(alone))
    assert found.warnings == []


def test_a_guard_is_restored_with_the_client_in_its_record() -> None:
    """11/E-6618."""

    def use(deps: Any) -> int:
        return Shop.by_header(deps["it"].shop)

    found = replay(lambda: {"it": SimpleNamespace(shop=Shop())}, use, is_built=False)
    assert (found.deps["it"].shop.token, use(found.deps), found.warnings) == ("sesame", 200, [])


def test_dependencies_that_are_a_client() -> None:
    """11/E-6618."""
    assert replay(connect, SETTINGS["header"]).deps.get("/").status_code == 200


def test_the_key_of_an_sdk_is_restored() -> None:
    """11/E-6618."""
    from openai import OpenAI

    found = replay(lambda: {"it": OpenAI(api_key="old")}, lambda deps: setattr(deps["it"], "api_key", "new"))
    assert (found.deps["it"].api_key, found.warnings) == ("new", [])


def test_a_shared_client_is_left_alone() -> None:
    """11/E-6618."""
    shop = Shop()
    assert recorded(BuiltDeps(shop, partial(Shop, shop.http)), partial(SETTINGS["header"], shop.http)) == {}


@pytest.mark.parametrize(
    ("changes", "fails"),
    [
        ([lambda it: setattr(it.http, "auth", lambda request: request)], True),
        ([lambda it: setattr(it, "http", connect(headers={"Authorization": "sesame"}))], True),
        ([lambda it: setattr(it, "http", connect())], False),
        ([lambda it: setattr(it, "token", connect()), lambda it: SETTINGS["header"](it.token)], True),
        ([lambda it: setattr(it, "token", connect()), lambda it: it.token.post("/login")], False),
        (
            [
                lambda it: setattr(it, "token", connect()),
                lambda it: vars(it).update(calls=it.token.post("/login").status_code),
            ],
            True,
        ),
    ],
    ids=[
        "function",
        "other client",
        "equal client",
        "header of a lazy client",
        "cookie of a lazy client",
        "and its guard",
    ],
)
def test_a_setting_that_cannot_be_restored_is_lost(changes: list[Any], fails: bool) -> None:
    """11/E-6618."""
    assert replay(Shop, *changes).fails == fails
