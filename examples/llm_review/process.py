"""A model writes, a person reviews: until the person approves, the model writes again with all the feedback."""

from dataclasses import dataclass

from littlehorse.durable import ask, task, workflow


@dataclass
class Review:
    """The form that an editor fills in."""

    approved: bool
    feedback: str = ""


async def call_model(topic: str, feedback: list[str]) -> str:
    """Stands in for a language model. Call your provider's client here."""
    remarks = [f"({remark})" for remark in feedback]
    return " ".join([f"All about {topic}.", *remarks])


@task(retries=5, timeout=120)
async def write_draft(topic: str, feedback: list[str]) -> str:
    """Asks the model for a draft. The server retries the task if the model is unavailable."""
    return await call_model(topic, feedback)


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
        if review.approved:
            return await publish(draft)
        feedback.append(review.feedback)
