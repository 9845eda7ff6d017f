"""Programs with the decorators of libraries. Each defines `run`, and records what happens in `EVENTS`."""

HEADER = """
import functools, logging, time
import backoff, stamina, tenacity
from loguru import logger
from opentelemetry import trace
from pydantic import Field, ValidationError, validate_call
from tenacity import *

EVENTS = []
log = logging.getLogger("shop")
tracer = trace.get_tracer("shop")

class Busy(Exception): ...

def note(*event): EVENTS.append(event)

def show(state):
    note(state.attempt_number, state.idle_for, state.upcoming_sleep, state.seconds_since_start, state.kwargs)

def show_details(details):
    note({key: str(value) for key, value in details.items() if key != "target"})

@task
async def flaky(failures: int) -> int:
    note("flaky", failures)
    count = EVENTS.count(("flaky", failures))
    if count <= failures:
        raise Busy(f"try {count}")
    return count

@task
async def alert(text: str) -> None: note("alert", text)

async def report(state): await alert(str(state.outcome.exception()))

async def outcome_of(call):
    start = time.monotonic()
    try:
        result = await call
    except RetryError as error:
        await alert("gave up")
        result = type(error).__name__, error.last_attempt.attempt_number, error.last_attempt.failed, error.__cause__
    except Exception as error:
        result = type(error).__name__, str(error)
    return repr((result, time.monotonic() - start))

@workflow
async def main() -> list[str]:
    return [await outcome_of(run(failures)) for failures in (0, 2, 5)]
"""

DECORATORS = [
    "retry",
    "retry(stop=stop_after_attempt(3), wait=wait_fixed(2), before=show, after=show, before_sleep=show)",
    "retry(stop=stop_after_attempt(4), wait=wait_exponential(max=3), "
    "retry=retry_if_exception_type(Busy), reraise=True)",
    "tenacity.retry(stop=stop_after_delay(100) | stop_after_attempt(9), wait=wait_fixed(30) + wait_incrementing(1, 2))",
    "retry(retry=retry_if_not_exception_type(Busy))",
    "retry(retry=retry_if_result(lambda n: n < 5) | retry_if_exception_message(match='try [12]'), "
    "stop=stop_after_attempt(4), wait=wait_chain(wait_fixed(1), wait_fixed(5)))",
    "retry(before=before_log(log, 20), after=after_log(log, 20), "
    "before_sleep=before_sleep_log(logging.getLogger('other'), logging.WARNING))",
    "retry(stop=stop_after_attempt(3), before_sleep=report, retry_error_callback=lambda state: state.attempt_number)",
    "retry(wait=lambda state: state.attempt_number, sleep=asyncio.sleep)",
    "retry(enabled=False, before=show)",
    "stamina.retry(on=Busy, attempts=4, wait_initial=1, wait_jitter=0)",
    "stamina.retry(on=lambda error: 20.0, timeout=50)",
    "backoff.on_exception(backoff.expo, Busy, max_tries=4, jitter=None)",
    "backoff.on_exception(backoff.fibo, (Busy, KeyError), max_time=3, jitter=None, raise_on_giveup=False)",
    "backoff.on_exception(backoff.constant, Busy, interval=[1, 7, 2], jitter=lambda seconds: seconds * 2)",
    "backoff.on_exception(backoff.constant, Busy, interval=0, giveup=lambda error: '3' in str(error), logger=log)",
    "backoff.on_predicate(backoff.runtime, lambda n: n < 3, value=lambda n: n * 2, jitter=None)",
    "logger.catch",
    "logger.catch(Busy, default=-1, onerror=lambda error: note(str(error)), level='WARNING')",
    "logger.bind(order=7).catch(reraise=True)",
    "tracer.start_as_current_span('run', kind=trace.SpanKind.CLIENT, attributes={'order': 7})",
]

PLACES = {
    "function": """
@DECORATOR
async def run(failures): return await flaky(failures)
""",
    "method": """
class Bank:
    @DECORATOR
    async def charge(self, failures): return await flaky(failures)

async def run(failures): return await Bank().charge(failures=failures)
""",
    "inner function": """
async def run(failures):
    @DECORATOR
    async def inner(): return await flaky(failures)
    await alert("defined")
    return await inner()
""",
}

PROGRAMS = {
    "a loop": """
async def run(failures):
    async for attempt in AsyncRetrying(
        stop=stop_after_delay(failures + 1), wait=wait_fixed(2), before_sleep=before_sleep_log(log, 30), after=show
    ):
        with attempt:
            note(attempt.retry_state.attempt_number)
            result = await flaky(failures)
    return result
""",
    "a loop that judges results": """
async def run(failures):
    retrying = tenacity.AsyncRetrying(retry=retry_if_result(lambda n: n < 4) | retry_if_exception_type(Busy))
    await alert("made")
    async for attempt in retrying:
        async with attempt:
            result = await flaky(failures)
        await alert("between")
        if not attempt.retry_state.outcome.failed:
            attempt.retry_state.set_result(result)
    return result, retrying.statistics["attempt_number"]
""",
    "a global loop": """
RETRYING = AsyncRetrying(stop=stop_after_attempt(2), retry=retry_if_exception(lambda error: True), reraise=True)
async def run(failures):
    async for attempt in RETRYING.copy(wait=wait_fixed(1)):
        with attempt:
            return await RETRYING(helper, failures)
async def helper(failures): return await flaky(failures)
""",
    "a loop of stamina": """
async def run(failures):
    async for attempt in stamina.retry_context(on=Busy, attempts=3, wait_initial=1, wait_jitter=0):
        with attempt:
            return attempt.num, await flaky(failures)
""",
    "a shared decorator": """
STOP = stop_after_attempt(2)
twice = retry(stop=STOP, retry=retry_if_exception(lambda error: True), reraise=True)
class Bank:
    @twice
    async def charge(self, failures): return await flaky(failures) + self.fee()
    @twice
    def fee(self): return 10
@twice
async def run(failures): return await Bank().charge(failures)
""",
    "shared options": """
BUSY = retry_if_exception_type(KeyError) | retry_if_exception(lambda error: isinstance(error, Busy))
OPTIONS = dict(stop=stop_after_attempt(2), before_sleep=show, after=after_log(log, 20), reraise=True)
class Bank:
    @retry(retry=BUSY, **OPTIONS)
    async def charge(self, failures): return await flaky(failures)
async def run(failures):
    async for attempt in AsyncRetrying(retry=BUSY, **OPTIONS):
        with attempt:
            return await Bank().charge(failures)
""",
    "own decorators that apply it": """
def persistent(count): return retry(stop=stop_after_attempt(count), reraise=True)
def twice(function): return retry(stop=stop_after_attempt(2), reraise=True)(function)
class Bank:
    @twice
    @persistent(2)
    async def charge(self, failures): return await flaky(failures)
@persistent(1)
async def run(failures): return await Bank().charge(failures)
""",
    "a stack": """
def noted(function):
    @functools.wraps(function)
    async def wrapper(*args):
        note(function.__name__)
        return await function(*args)
    return wrapper
@logger.catch
@noted
@retry(stop=stop_after_attempt(3), reraise=True)
@tracer.start_as_current_span("attempt")
@noted
async def run(failures):
    trace.get_current_span().set_attribute("count", await flaky(failures))
""",
    "other options for one call": """
@retry(stop=stop_after_attempt(1))
async def helper(failures): return await flaky(failures)
async def run(failures): return await helper.retry_with(stop=stop_after_attempt(3))(failures)
""",
    "an explicit retry, an own strategy and an own error": """
class Slower(tenacity.wait.wait_base):
    def __init__(self, factor): self.factor = factor
    def __call__(self, state): return state.attempt_number * self.factor
class Exhausted(RetryError): ...
@retry(retry=retry_never, wait=Slower(3), stop=stop_after_attempt(3), retry_error_cls=Exhausted)
async def run(failures):
    if await flaky(0) <= failures * 2:
        raise TryAgain
""",
    "the handlers of backoff, and an own generator": """
def waits():
    yield
    for seconds in (3, 1, 4):
        yield seconds
async def alerting(details): await alert(str(details["tries"]))
@backoff.on_exception(
    waits, Busy, jitter=None, on_backoff=[alerting, show_details], on_giveup=show_details, on_success=show_details
)
@backoff.on_predicate(backoff.constant, jitter=None, on_success=show_details)
async def run(failures): return await flaky(failures) - 1
""",
    "a function that is passed to a loop, and a partial": """
patient = functools.partial(retry, stop=stop_after_attempt(2), reraise=True)
class Bank:
    @staticmethod
    @patient(wait=wait_random(1, 1))
    async def charge(failures): return await flaky(failures)
async def run(failures): return await AsyncRetrying(stop=stop_after_attempt(2))(Bank.charge, failures)
""",
    "a plain function that makes the loop": """
def attempts(): return AsyncRetrying(stop=stop_after_attempt(3), wait=wait_exponential_jitter(jitter=0))
async def run(failures):
    async for attempt in attempts():
        with attempt:
            return await flaky(failures)
""",
    "recursion, and two helpers": """
@retry(stop=stop_after_attempt(2), reraise=True)
async def other(failures): return await run(failures, False)
@retry(stop=stop_after_attempt(1), reraise=True)
async def run(failures, is_outer=True): return await (other if is_outer else flaky)(failures)
""",
    "a strategy in a variable": """
async def run(failures):
    condition = retry_if_exception_type(Busy)
    await alert("made")
    async for attempt in AsyncRetrying(retry=condition):
        with attempt:
            return await flaky(failures)
""",
    "a validated method": """
class Bank:
    @validate_call
    async def charge(self, failures: int): return await flaky(failures)
async def run(failures): return await Bank().charge(str(failures))
""",
    "validation inside and outside a retry": """
@validate_call
@retry(stop=stop_after_attempt(3))
async def run(failures: float): return await helper(str(failures))
@retry(stop=stop_after_attempt(1), reraise=True)
@validate_call
async def helper(failures: int): return await flaky(failures)
""",
    "validated arguments": """
class Order(BaseModel):
    failures: int = Field(lt=3)
@validate_call
async def helper(order: Order, fee: int = Field(default=4)): return await flaky(order.failures) + fee
async def run(failures): return await helper({"failures": str(failures)})
""",
    "a validated result": """
@validate_call(validate_return=True, config={"str_to_upper": True})
async def run(failures: int) -> "tuple[str, int]":
    await alert("begun")
    return ["a", "x" if failures == 5 else str(failures)]
""",
}
