"""A document is indexed and waits to be signed; meanwhile events replace its text, or withdraw it."""

from littlehorse.durable import on, task, until, workflow
from littlehorse.exceptions import LHTaskException


@task
async def index(name: str, version: int, text: str) -> str:
    """Adds a version of a document to the search index; returns its entry."""
    return f"{name}/{version}: {text.lower()}"


@task
async def archive(name: str, version: int, text: str, signature: str) -> str:
    """Archives the signed version of a document."""
    return f"{name}, version {version}, signed by {signature}: {text}"


@task
async def shred(name: str) -> str:
    """Destroys the archived copies of a withdrawn document."""
    return f"shredded {name}"


@workflow(searchable=["name"])
async def document(name: str, text: str) -> str:
    """Handlers record events whenever they arrive. The loop indexes each version before the document is archived."""
    texts = [text]
    version = 0
    signature = ""
    is_withdrawn = False

    @on("replaced")
    def replace(new_text: str) -> None:
        nonlocal signature
        texts.append(new_text)
        signature = ""  # it was for the earlier text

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
            entry = await archive(name, version, texts[-1], signature)
            if not is_withdrawn:  # handlers also run during a task
                return entry
        await until(lambda: version < len(texts) or signature != "" or is_withdrawn)  # noqa: B023
    await shred(name)
    raise LHTaskException("withdrawn", "the author withdrew the document")
