"""A document is indexed and waits to be signed; meanwhile events replace its text, or withdraw it."""

from examples.stage import report, working
from littlehorse.durable import on, task, until, workflow
from littlehorse.exceptions import LHTaskException


@task
async def index(name: str, version: int, text: str) -> str:
    """Adds a version of a document to the search index; returns its entry."""
    return f"{name}/{version}: {text.lower()}"


@task
async def archive(name: str, version: int, text: str, signature: str) -> str:
    """Archives the signed document; finds the amount, the last number in its text."""
    amount = [word for word in text.split() if word.isdigit()][-1]
    return f"{name}, version {version}, over {amount}, signed by {signature}"


@task
async def shred(name: str) -> str:
    """Destroys the archived copies of a withdrawn document."""
    return f"shredded {name}"


@workflow(searchable=["name"])
async def document(name: str, text: str) -> str:
    """Handlers record events whenever they arrive. The loop indexes each version before the document is archived."""
    texts, version, signature, is_withdrawn = [text], 0, "", False

    @on("replaced")
    def replace(new_text: str) -> None:
        texts.append(new_text)

    @on("signed")
    def sign(person: str) -> None:
        nonlocal signature
        signature = person

    @on("withdrawn")
    def withdraw() -> None:
        nonlocal is_withdrawn
        is_withdrawn = True

    while not is_withdrawn:
        if version < len(texts):
            version += 1
            await index(name, version, texts[version - 1])
        elif signature:
            return await archive(name, version, texts[-1], signature)
        await until(lambda: version < len(texts) or signature != "" or is_withdrawn)  # noqa: B023
    await shred(name)
    raise LHTaskException("withdrawn", "the author withdrew the document")


async def play() -> list[str]:
    """Plays two documents: one is replaced twice, then signed; the other is withdrawn."""
    async with working(document) as client:
        first = await client.start(document, "contract", "We pay 100", key="document-1")
        second = await client.start(document, "offer", "You get 5", key="document-2")
        for event, content in (("replaced", "We pay 90"), ("replaced", "We pay 95"), ("signed", "Ada")):
            await first.send_event(event, content)
        await second.send_event("withdrawn")
        return await report(first, second)
