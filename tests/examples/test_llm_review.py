"""The example of reviewed text runs to its end."""

import asyncio
from unittest.mock import DEFAULT, AsyncMock

import pytest

from examples.llm_review import process
from littlehorse._runs.story.model import Task, UserTask
from littlehorse.client import Client
from tests.examples.conftest import details_of, ids_when_ended, open_form, tasks_of, working


async def play() -> list[str]:
    """Plays one article that is sent back once; returns the id of its run."""
    async with working(process.article) as client:
        run = await client.start(process.article, "horses", key="article-1")
        for editor, approved, feedback in (("ada", False, "mention the little ones"), ("bob", True, "fine")):
            form = await open_form(run)
            await form.claim(editor)
            await form.complete(editor, {"approved": approved, "feedback": feedback})
        return await ids_when_ended(run)


def test_a_text_is_written_until_it_is_approved(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Feedback reaches the model; a failed model call is retried; only the approved draft is published."""
    model = AsyncMock(wraps=process.call_model, side_effect=[ConnectionError("overloaded"), DEFAULT, DEFAULT])
    monkeypatch.setattr(process, "call_model", model)
    [article] = map(client.run_by_id, asyncio.run(play()))
    assert tasks_of(article) == ["write-draft", "write-draft", "publish"]
    assert model.await_count == 3

    assert article.variable("feedback") == ["mention the little ones"]
    assert article.result() == "published: All about horses. (mention the little ones)"

    first, second = details_of(article, UserTask)
    assert (first.notes, second.notes) == ("All about horses.", "All about horses. (mention the little ones)")
    assert (first.owner.user, second.owner.user) == ("ada", "bob")
    for review in (first, second):
        assert [entry.kind for entry in review.log] == ["assigned", "assigned", "completed"]

    attempts = {tuple(attempt.status for attempt in task.attempts) for task in details_of(article, Task)}
    assert attempts == {("TASK_FAILED", "TASK_SUCCESS"), ("TASK_SUCCESS",)}
