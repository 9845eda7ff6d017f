"""The example of reviewed text runs to its end."""

import asyncio

import pytest

from examples.llm_review import process
from examples.llm_review.model import OfflineModel
from littlehorse.client import Client
from littlehorse.runs.story.model import Task, UserTask
from tests.examples.conftest import details_of, tasks_of


def test_a_text_is_written_until_it_is_approved(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Feedback reaches the model; a failed model call is retried; only the approved draft is published."""
    model = OfflineModel()
    monkeypatch.setattr(process, "MODEL", model)
    [article] = map(client.run_by_id, asyncio.run(process.play()))
    assert tasks_of(article) == ["write-draft", "write-draft", "publish"]
    assert model.calls == 3

    assert article.variable("feedback") == ["mention the little ones", "fine"]
    assert article.result() == "published: All about horses. (mention the little ones)"

    first, second = details_of(article, UserTask)
    assert (first.notes, second.notes) == ("All about horses.", "All about horses. (mention the little ones)")
    assert (first.owner.user, second.owner.user) == ("ada", "bob")
    for review in (first, second):
        assert [entry.kind for entry in review.log] == ["assigned", "assigned", "completed"]

    attempts = {tuple(attempt.status for attempt in task.attempts) for task in details_of(article, Task)}
    assert attempts == {("TASK_FAILED", "TASK_SUCCESS"), ("TASK_SUCCESS",)}
