"""A follower of a chat misses nothing, whenever it joins or reconnects."""

import asyncio

import pytest

from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import Client, Progress, StepChange
from littlehorse.durable import CONTEXT, receive, task, workflow
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext

TURNS = 12


@pytest.fixture(autouse=True)
def all_progress_arrives(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets results wait for the progress before them, however busy the machine is."""
    monkeypatch.setattr("littlehorse.worker.settings.PROGRESS_FLUSH_SECONDS", 60)


@task
async def reply(name: str, words: int, context: WorkerContext = CONTEXT) -> None:
    """Streams numbered words."""
    for number in range(words):
        context.stream(f"{name}{number} ")


@workflow
async def chat(turn: int = 0) -> None:
    """Starts over right after each turn."""
    if turn == 0:
        await receive("go", str)
    await asyncio.gather(reply(f"{turn}a", 2), reply(f"{turn}b", 2))
    await reply(f"{turn}c", 2)
    if turn + 1 < TURNS:
        chat.continue_as_new(turn + 1)


@workflow
async def essay() -> None:
    """Writes more than one response of the server holds."""
    for _ in range(5):
        await reply(200 * "x", 2000)


@pytest.mark.parametrize("manner", ["steady", "reconnecting", "absent"])
def test_each_step_and_word_arrives_once(lh_server: Server, manner: str) -> None:
    """11/E-5651, 11/E-5652: a reconnecting follower is replaced after each batch; an absent one reads at the end."""
    with lh_server.workers(chat), Client() as client:
        run = client.start("chat")
        follower = run.follower()
        news = next(follower.batches())
        run.send_event("go", "now")
        if manner == "absent":
            run.result()
        while True:
            follower = follower if manner == "steady" else run.follower(follower.position)
            if not (batch := next(follower.batches(), [])):
                break
            news += batch
    texts: dict[tuple[int, int], str] = {}
    answers = []
    for each in news:
        step = each.thread, each.position
        if isinstance(each, Progress):
            texts[step] = texts.get(step, "") + each.value
        elif (each.name, each.status) == ("reply", "COMPLETED"):
            answers.append(texts.pop(step))
    assert sorted(answers) == sorted(f"{turn}{name}0 {turn}{name}1 " for turn in range(TURNS) for name in "abc")
    steps = [each for each in news if isinstance(each, StepChange)]
    assert len(set(steps)) == len(steps)


def test_a_late_follower_gets_ten_thousand_words(lh_server: Server) -> None:
    """11/E-5650."""
    with lh_server.workers(essay), Client() as client:
        run = client.start("essay")
        run.result()
        assert [each.number for each in run.follow() if isinstance(each, Progress)] == 5 * list(range(1, 2001))


async def write_poem(loop: Loop, prompt: str) -> None:
    """Streams the words of its prompt."""

    async def send() -> None:
        for word in prompt.split():
            loop.stream(word)

    await loop.model(prompt, send)


poet = DurableLoop(write_poem)


@workflow
async def chapter(text: str) -> None:
    """Awaits an agent, and a task whose progress is only for its own followers."""
    await poet(text)
    await reply("hidden", 1)


@workflow
async def book() -> None:
    """Awaits an agent directly, and another through a child."""
    await poet("a b")
    await chapter("c d")


@pytest.mark.parametrize("is_late", [False, True], ids=["steady", "late"])
def test_a_parent_shows_the_text_of_its_agents(lh_server: Server, is_late: bool) -> None:
    """11/E-6608: each text comes before the end of the step that has waited for it."""
    with lh_server.workers(book), Client() as client:
        run = client.start("book")
        if is_late:
            run.result()
        news = list(run.follow())
    words = [(at, each) for at, each in enumerate(news) if isinstance(each, Progress)]
    assert [each.value for _, each in words] == ["a", "b", "c", "d"]
    for at, word in words:
        steps = [each for each in news[at:] if isinstance(each, StepChange) and each.status == "COMPLETED"]
        assert (word.thread, word.position) in [(each.thread, each.position) for each in steps]
