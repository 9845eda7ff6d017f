"""Objects of common libraries survive an `await`, in a worker that loads the run again (03/E-2210, E-2221)."""

import logging
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import create_model

from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

STEP = "@task\nasync def step() -> int: return 1\n"


def loaded(source: str, body: str, folder: Path) -> ModuleType:
    return module_of(source + "\n" + STEP + main_with(body), folder)


@pytest.mark.parametrize(
    ("imports", "expression"),
    [
        ("from dateutil import tz", "datetime(2027, 7, 1, tzinfo=tz.gettz('Europe/Berlin'))"),
        ("from dateutil import parser", "parser.isoparse('2027-07-01T09:00:00+02:00')"),
        ("from dateutil.relativedelta import relativedelta, FR", "relativedelta(months=1, weekday=FR(-1))"),
        ("import pytz", "pytz.timezone('America/New_York').localize(datetime(2027, 7, 1))"),
        ("import pendulum", "pendulum.datetime(2027, 7, 1, tz='Asia/Tokyo')"),
        ("import pendulum", "pendulum.duration(months=1, days=2)"),
        ("import numpy", "[numpy.float32(0.1), numpy.int64(2), numpy.bool_(True)]"),
        ("import numpy", "numpy.arange(6, dtype='int16').reshape(2, 3)"),
        ("import pandas", "pandas.DataFrame({'a': [1, 2], 'b': ['x', None]})"),
    ],
)
def test_a_value_of_a_library_is_retained(imports: str, expression: str, tmp_path: Path) -> None:
    module = loaded(imports, f"held = {expression}\nawait step()\nreturn repr(held)", tmp_path)
    assert simulate(module.main, mode=Mode.RELOADED) == repr(eval(expression, vars(module)))


@pytest.mark.parametrize("mode", list(Mode))
def test_an_array_that_changes_in_place_is_stored_again(mode: Mode, tmp_path: Path) -> None:
    body = "sums = numpy.zeros(2)\nfor _ in range(3):\n    sums[1] += await step()\nreturn sums.tolist()"
    assert simulate(loaded("import numpy", body, tmp_path).main, mode=mode) == [0, 3]


def test_a_logger_and_the_context_of_structlog(tmp_path: Path) -> None:
    import structlog

    body = """
    log = logger.bind(order=7)
    structlog.contextvars.bind_contextvars(user="ada")
    with structlog.contextvars.bound_contextvars(part=1):
        await step()
        log.info("inside")
    await step()
    log.info("after")
    """
    module = loaded("import structlog\nlogger = structlog.get_logger()", body, tmp_path)
    with structlog.testing.capture_logs() as entries:
        structlog.get_config()["processors"].insert(0, structlog.contextvars.merge_contextvars)
        simulate(module.main, mode=Mode.RELOADED)
    common = {"order": 7, "user": "ada", "log_level": "info"}
    assert entries == [common | {"part": 1, "event": "inside"}, common | {"event": "after"}]
    assert structlog.contextvars.get_contextvars() == {}


def test_a_logger_and_the_context_of_loguru(tmp_path: Path) -> None:
    from loguru import logger

    body = """
    log = logger.bind(order=7)
    with logger.contextualize(part=1):
        await step()
        log.info("inside")
    await step()
    log.info("after")
    """
    extras: list[Any] = []
    sink = logger.add(lambda message: extras.append(message.record["extra"]), level=logging.INFO)
    try:
        simulate(loaded("from loguru import logger", body, tmp_path).main, mode=Mode.RELOADED)
    finally:
        logger.remove(sink)
    assert extras == [{"order": 7, "part": 1}, {"order": 7}]


def test_a_span_of_opentelemetry_covers_its_awaits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr("opentelemetry.trace._TRACER_PROVIDER", provider)
    body = """
    with tracer.start_as_current_span("outer") as span:
        span.set_attribute("before", 1)
        await step()
        trace.get_current_span().set_attribute("after", 2)
        with tracer.start_as_current_span("inner"):
            await step()
    """
    module = loaded("from opentelemetry import trace\ntracer = trace.get_tracer('shop')", body, tmp_path)
    simulate(module.main, mode=Mode.RELOADED)
    inner, outer = exporter.get_finished_spans()
    assert (outer.name, dict(outer.attributes or {})) == ("outer", {"before": 1, "after": 2})
    assert inner.parent is not None
    assert inner.parent.span_id == outer.context.span_id


REGISTERED = """
import array
from littlehorse.durable import register_type
def as_list(numbers: array.array) -> list[int]: return numbers.tolist()
register_type(array.array, as_list, lambda numbers: array.array("q", numbers), name="tests.array")
class Refused(Exception):
    def __init__(self, numbers): self.numbers = numbers
@task
async def double(numbers: array.array) -> array.array: return numbers * 2
@task
async def refuse(numbers: array.array) -> None: raise Refused(numbers)
"""


def test_a_registered_type_is_passed_retained_and_raised(tmp_path: Path) -> None:
    body = """
    numbers = await double(array.array("q", [1]))
    numbers.append(await step() + 1)
    try:
        await refuse(numbers)
    except Refused as error:
        return repr(error.numbers)
    """
    assert simulate(loaded(REGISTERED, body, tmp_path).main, mode=Mode.RELOADED) == "array('q', [1, 1, 2])"


ONLY_PASSED = """
import string
from littlehorse.durable import register_type
def as_text(template: string.Template) -> str: return template.template
register_type(string.Template, as_text, None, name="tests.template")
@task
async def shout(text: str) -> str: return text.upper()
"""


@pytest.mark.parametrize("mode", list(Mode))
def test_a_type_that_arrives_as_text_is_retained_as_itself(mode: Mode, tmp_path: Path) -> None:
    body = """
    greeting = string.Template("hi $name")
    await step()
    await step()
    return [await shout(greeting), greeting.substitute(name="Ada")]
    """
    assert simulate(loaded(ONLY_PASSED, body, tmp_path).main, mode=mode) == ["HI $NAME", "hi Ada"]


def test_an_object_without_an_encoding_names_the_remedy(tmp_path: Path) -> None:
    module = loaded("import hashlib", "digest = hashlib.md5()\nawait step()\nreturn digest.hexdigest()", tmp_path)
    with pytest.raises(Failed, match="register_type"):
        simulate(module.main)


def test_a_record_that_only_a_task_names_is_retained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = "@dataclass\nclass Gift:\n    since: date\n@task\nasync def choose(): return Gift(date(2027, 1, 1))"
    module = loaded(source, "gift = await choose()\nawait step()\nreturn repr(gift)", tmp_path)
    monkeypatch.setitem(sys.modules, "flows", module)
    assert simulate(module.main, mode=Mode.RELOADED) == "Gift(since=datetime.date(2027, 1, 1))"


def test_an_installed_model_gains_a_field(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    library = ModuleType("installed_prices")
    library.__file__ = str(tmp_path / "site-packages" / "installed_prices.py")
    library.Price = create_model("Price", __module__=library.__name__, cents=int)  # type: ignore[attr-defined]
    monkeypatch.setitem(sys.modules, library.__name__, library)
    source = """
import installed_prices
from pydantic import Field
@task
async def upgrade() -> None:
    installed_prices.Price.model_fields["tags"] = field = Field(default_factory=list)
    field.annotation = list[str]
    installed_prices.Price.model_rebuild(force=True)
"""
    body = (
        "price = installed_prices.Price(cents=5)\nawait upgrade()\nreturn [price.tags, sorted(price.model_fields_set)]"
    )
    assert simulate(loaded(source, body, tmp_path).main, mode=Mode.RELOADED) == [[], ["cents"]]


def test_an_object_of_stripe_is_retained(tmp_path: Path) -> None:
    source = """
import stripe
@task
async def pay() -> stripe.PaymentIntent:
    return stripe.PaymentIntent.construct_from({"object": "payment_intent", "metadata": {"order": "7"}}, "sk_test_1")
"""
    body = (
        "intent = await pay()\nawait step()\nreturn [isinstance(intent, stripe.PaymentIntent), intent.metadata.order]"
    )
    assert simulate(loaded(source, body, tmp_path).main, mode=Mode.RELOADED) == [True, "7"]
