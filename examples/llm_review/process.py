"""A model writes, a person reviews: until the person approves, the model writes again with all the feedback."""

from dataclasses import dataclass

from examples.llm_review.model import OfflineModel, TextModel
from examples.stage import open_form, report, working
from littlehorse.durable import ask, task, workflow

MODEL: TextModel = OfflineModel()


@dataclass
class Review:
    """The form that an editor fills in."""

    approved: bool
    feedback: str


@task(retries=5, timeout=120)
async def write_draft(topic: str, feedback: list[str]) -> str:
    """Calls the model."""
    return await MODEL.write(topic, feedback)


@task
async def publish(text: str) -> str:
    """Publishes the text."""
    return f"published: {text}"


@workflow(searchable=["topic"])
async def article(topic: str) -> str:
    """Repeats draft and review until approval. Results are stored, so a crash does not repeat a paid model call."""
    feedback: list[str] = []
    while True:
        draft = await write_draft(topic, feedback)
        review = await ask(Review, group="editors", notes=draft)
        feedback.append(review.feedback)
        if review.approved:
            return await publish(draft)


async def play() -> list[str]:
    """Plays one article that is sent back once; returns the id of its run."""
    async with working(article) as client:
        run = await client.start(article, "horses", key="article-1")
        for editor, approved, feedback in (("ada", False, "mention the little ones"), ("bob", True, "fine")):
            form = await open_form(run)
            await form.claim(editor)
            await form.complete(editor, {"approved": approved, "feedback": feedback})
            print(f"   {editor} {'approves' if approved else 'sends back'} {form.notes!r}: {feedback}")
        return await report(run)
