"""The tasks of the generated workflows. Their times are hours, so that the seconds of a real server do not matter."""

from dataclasses import dataclass

from littlehorse.durable import Backoff, task
from littlehorse.exceptions import LHTaskException

HOUR = 3600


class Declined(LHTaskException):
    def __init__(self) -> None:
        super().__init__("declined", "no")


@dataclass
class Consent:
    text: str


@task(timeout=100_000 * HOUR)
async def once(label: str) -> str:
    return label


@task(timeout=100_000 * HOUR, retries=2, backoff=Backoff(initial=HOUR))
async def retried(label: str) -> str:
    return label


@task(timeout=100_000 * HOUR)
def threaded(label: str) -> str:
    return label


TASKS = (once, retried, threaded)
