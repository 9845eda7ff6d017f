"""Tasks that fail, and the workflows that retry them."""

from datetime import timedelta

from littlehorse.durable import CONTEXT, Backoff, RetryAfter, external_task, task, workflow
from littlehorse.worker import WorkerContext

SPREAD = Backoff(initial=1000, multiplier=1, maximum=1000, jitter=0.5)
corrected: set[str] = set()


class Refused(Exception):
    """An error that cannot be unpickled, because its constructor has two parameters."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def _is_refused(error: Exception) -> bool:
    return error.status < 500  # type: ignore[attr-defined,no-any-return]


def _fail(how: str) -> str:
    if how in corrected:
        return "done"
    errors = {
        "key": KeyError(how),
        "all": ExceptionGroup("both", [KeyError(how), IndexError(how)]),
        "some": ExceptionGroup("both", [KeyError(how), OSError(how)]),
        "busy": RetryAfter(timedelta(minutes=20), "slow down"),
        "closed": RetryAfter(timedelta(days=2)),
        "404": Refused(404, "no such card"),
        "503": Refused(503, "try later"),
    }
    raise errors.get(how, OSError(f"cannot {how}"))


@task(
    retries=2,
    backoff=Backoff(initial=60, deadline=timedelta(hours=1)),
    no_retry=LookupError,
    masked="how",
    reveals=True,
)
async def pay(how: str) -> str:
    return _fail(how)


@task(retries=1, no_retry=_is_refused)
def fetch(how: str) -> str:
    return _fail(how)


@task(retries=100, backoff=Backoff(initial=600, multiplier=1, deadline=1500))
async def ping(number: int) -> None:
    raise OSError("no answer")


@task(retries=1, backoff=SPREAD)
async def second_time(context: WorkerContext = CONTEXT) -> int:
    if context.attempt_number == 0:
        raise OSError("no answer")
    return context.attempt_number


@external_task(name="ping", retries=5, backoff=Backoff(initial=600, multiplier=1, deadline=700))
async def foreign_ping(number: int) -> None:
    raise NotImplementedError


@workflow
async def plain(how: str) -> str:
    """The server executes it by itself."""
    return await pay(how)


@workflow
async def computed(how: str) -> str:
    try:
        return await pay(sorted([how])[0])
    except RetryAfter as error:
        return f"{error.seconds:.0f} {error}"


@workflow
async def with_deadline(seconds: int) -> None:
    await ping.with_options(backoff=Backoff(initial=100, multiplier=1, jitter=0.01, deadline=seconds))(0)


@workflow
async def with_retries() -> None:
    await ping.with_options(retries=50)(0)


@workflow
async def foreign() -> None:
    await foreign_ping(0)
