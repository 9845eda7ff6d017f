"""A value arrives as it was sent, or a run and a direct call reject it with the same error."""

import asyncio
import re
from collections import Counter
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock, sentinel

import pytest

from littlehorse.client import AsyncClient, InvalidRequest, RunFailed
from littlehorse.durable import CompileError, DeploymentError, deploy
from littlehorse.durable.compiler import compile_workflow
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.exceptions import SerdeException
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.converter.type_hints import from_typed_value, type_definition, value_writer
from littlehorse.values.passing.losses import Unstorable
from littlehorse.values.passing.passage import Passage
from littlehorse.worker import Workers
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of, serving
from tests.durable.values.random_values import DEFINITIONS, Shapes

pytestmark = pytest.mark.anyio

MODELS = """
from collections import defaultdict
from collections.abc import Sequence
from typing import Annotated, Generic, TypeVar
from pydantic import Field, HttpUrl, PlainSerializer, field_validator, model_validator

TOKYO = ZoneInfo("Asia/Tokyo")
class Twin(BaseModel):
    amount: Decimal
class Paint(enum.Enum):
    RED = "red"
class Local(BaseModel):
    at: datetime
    @field_validator("at")
    @classmethod
    def localise(cls, at): return at.astimezone(TOKYO)
class Chosen(BaseModel):
    is_twin: bool
    item: Pay | Twin
    @model_validator(mode="after")
    def choose(self):
        self.item = (Twin if self.is_twin else Pay)(amount=self.item.amount)
        return self
T = TypeVar("T")
class Page(BaseModel, Generic[T]):
    items: list[T]
class Plain(BaseModel, use_enum_values=True):
    color: Color = Color.RED
class Defaults(BaseModel):
    rate: float = 1
    names: Sequence[str] = ()
    url: HttpUrl = "https://example.com/"
    label: str = Size.BIG
"""


def module_with(field: str, made: str, folder: Path, body: str = "return await show(await make())") -> Any:
    """Returns a module in which `make` returns a model `Box` whose field `it` has the annotation `field`."""
    source = f"class Box(BaseModel):\n    it: {field}\n"
    source += f"@task\nasync def make() -> Box: return {made}\n"
    source += "@task\nasync def show(box: Box) -> str: return shown(box)\n"
    return module_of(DEFINITIONS + MODELS + source + main_with(body, "", "str"), folder)


def test_exactly_the_values_that_the_converter_would_change_are_rejected(tmp_path: Path) -> None:
    shapes, outcomes = Shapes(1), Counter[bool]()
    drawn = [shapes.shape() for _ in range(200)]
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes), tmp_path))
    for shape in drawn:
        annotation = eval(shape.annotation, names)
        try:
            write = value_writer(annotation, type_definition(annotation))
        except UnsupportedAnnotation:
            continue
        for text in [shape.value() for _ in range(10)]:
            value = eval(text, names)
            try:
                is_kept = names["shown"](from_typed_value(write(value), annotation)) == names["shown"](value)
            except SerdeException:
                is_kept = False
            try:
                is_sent = Passage(annotation, "it").send(value) is not None
            except Unstorable:
                is_sent = False
            assert is_sent == is_kept, f"{text} as {shape.annotation}"
            outcomes[is_sent] += 1
    assert min(outcomes[True], outcomes[False]) > 200


@pytest.mark.usefixtures("lh_server")
async def test_generated_values_arrive_unchanged_or_fail_as_in_a_direct_call(tmp_path: Path) -> None:
    shapes, source = Shapes(2), ""
    for n, shape in enumerate(shapes.shape() for _ in range(20)):
        source += f"""
VALUES_{n} = [{", ".join(shape.value() for _ in range(3))}]
@task
async def make_{n}(at: int) -> {shape.annotation}: return VALUES_{n}[at]
@task
async def show_{n}(value: {shape.annotation}) -> str: return shown(value)
@workflow
async def main_{n}(at: int) -> str: return await show_{n}(await make_{n}(at))
"""
    names = vars(module_of(DEFINITIONS + "".join(shapes.classes) + source, tmp_path))
    deployed, refusals = [], []
    for n in range(20):
        try:
            deploy(names[f"main_{n}"])
            deployed.append(n)
        except CompileError as error:
            refusals.append(str(error))
    assert all("look the same" in each for each in refusals)

    async def arrives(n: int, at: int) -> bool:
        workflow = names[f"main_{n}"]
        run = await client.start(workflow, at)
        [direct] = await asyncio.gather(workflow(at), return_exceptions=True)
        if isinstance(direct, Unstorable):
            with pytest.raises(RunFailed, match=re.escape(str(direct))):
                await run.result(timeout=SECONDS)
            return False
        assert await run.result(timeout=SECONDS) == direct == names["shown"](names[f"VALUES_{n}"][at])
        return True

    async with Workers([names[f"main_{n}"] for n in deployed]), AsyncClient() as client:
        outcomes = Counter(await asyncio.gather(*(arrives(n, at) for n in deployed for at in range(3))))
    assert min(outcomes[True], outcomes[False]) > 5


@pytest.mark.parametrize("field", ["Pay | Twin", "dict[str, list[Twin | Pay | None]]", "Color | Paint"])
def test_a_union_that_always_loses_a_member_is_refused(field: str, tmp_path: Path) -> None:
    module = module_with(field, "None", tmp_path)
    with pytest.raises(CompileError, match=r"Box\.it can hold \w+ and \w+, .* a tag such as"):
        compile_workflow(module.main)
    with pytest.raises(DeploymentError, match=r"make: Box\.it can hold"):
        Deployment([module.make])


@pytest.mark.parametrize(
    ("field", "made", "error"),
    [
        ("list[str | Decimal]", "Box(it=['a', Decimal(1)])", r"at it\[1\]: this Decimal would arrive as str, since"),
        ("Pay", "Box(it=Bonus(amount=1))", "at it: this Bonus would arrive as Pay: name its class"),
        ("AwareDatetime", "Box(it=datetime.now(TOKYO))", "at it: only the offset .* the name of the zone separately"),
        ("Local", "Box(it=Local(at=datetime.now(UTC)))", "at Local.at: only the offset"),
        ("dict[str, Any]", "Box(it={'a': [float('nan')]})", r"at it\['a'\]\[0\]: JSON has no nan"),
        ("Annotated[Decimal, PlainSerializer(float)]", "Box(it='1.10')", "because its serializer"),
        ("int = Field(0, exclude=True)", "Box(it=1)", "because excluded fields"),
        ("int = Field(ge=0)", "Box.model_construct(it=-1)", "could not be read by its receiver: .* it: Input should"),
        ("int", "Decimal(1)", "is declared as Box, but has a value of the class Decimal"),
    ],
)
async def test_an_error_names_the_place_and_the_cause(field: str, made: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=f"^the result of make.*{error}.* had its effect, and `lh runs rescue` would"):
        await module_with(field, made, tmp_path).make()


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize(
    ("field", "made"),
    [
        ("list[Card | Cash]", "Box(it=[Cash(), Card()])"),
        ("list[Decimal | str]", "Box(it=[Decimal(1), 'none'])"),
        ("Chosen", "Box(it=Chosen(is_twin=True, item=Twin(amount=1)))"),
        ("Defaults", "Box(it=Defaults())"),
        ("Plain", "Box(it=Plain())"),
        ("Page[Decimal]", "Box.model_construct(it=Page(items=[Decimal(1)]))"),
        ("dict[str, Any]", "Box(it={'a': defaultdict(list, b=[1])})"),
    ],
)
async def test_common_models_are_accepted(field: str, made: str, tmp_path: Path) -> None:
    module = module_with(field, made, tmp_path)
    compile_workflow(module.main)
    assert await module.make() == eval(made, vars(module))


@pytest.mark.parametrize(
    "body",
    [
        "while True:\n    try:\n        await make()\n    except Exception:\n        pass",
        "await asyncio.gather(make(), return_exceptions=True)",
        "async with asyncio.TaskGroup() as group:\n    group.create_task(make())",
    ],
)
async def test_a_workflow_cannot_catch_the_error_in_a_direct_call(body: str, tmp_path: Path) -> None:
    module = module_with("Pay", "Box(it=Bonus(amount=1))", tmp_path, f"{body}\nreturn 'caught'")
    with pytest.raises(ValueError, match="this Bonus would arrive as Pay"):
        await module.main()


async def test_a_direct_call_checks_arguments_and_results_but_not_mocks(tmp_path: Path) -> None:
    source = "@task\nasync def echo(items: list[Pay]) -> list[Pay]: return items\n"
    module = module_of(DEFINITIONS + source + main_with("return {'a': at}", "at: datetime", "dict[str, Any]"), tmp_path)
    with pytest.raises(ValueError, match=r"the parameter items of echo, at \[0\]: this Bonus"):
        await module.echo([module.Bonus(amount=1)])
    with pytest.raises(ValueError, match=r"the parameter at of main: .* no time zone"):
        await module.main(module.datetime(2027, 1, 1))
    with pytest.raises(ValueError, match=r"the result of main, at \['a'\]: Any stands for JSON data"):
        await module.main(module.datetime.now(module.UTC))
    for mock in (Mock(), MagicMock(spec=module.Pay), sentinel.pay):
        assert (await module.echo([mock]))[0] is mock


@pytest.mark.usefixtures("lh_server")
async def test_a_workflow_reads_a_union_that_only_pydantic_can(tmp_path: Path) -> None:
    body = "box = await make()\nreturn f'{box.it!r} {isinstance(box.it, Decimal)}'"
    assert await result_of(module_with("Decimal | str", "Box(it=Decimal(1))", tmp_path, body).main) == (
        "Decimal('1') True"
    )


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("field", "made", "change", "error"),
    [
        ("Refund | Pay", "Refund(amount=1)", "box.it = Pay(amount=Decimal(2))", "this Pay would arrive as Refund"),
        ("datetime", "datetime.now(UTC)", "box = box.model_copy(update={'it': datetime.now(TOKYO)})", "only the offs"),
    ],
)
async def test_a_change_of_a_model_is_checked(field: str, made: str, change: str, error: str, tmp_path: Path) -> None:
    module = module_with(field, f"Box(it={made})", tmp_path, f"box = await make()\n{change}\nreturn await show(box)")
    with pytest.raises(RunFailed, match=f"at it: {error}"):
        await result_of(module.main)


@pytest.mark.usefixtures("lh_server")
async def test_a_job_checks_its_arguments_and_a_masked_result(tmp_path: Path) -> None:
    source = "@task(masked='return')\nasync def rate(pay: Pay) -> dict[str, Any]: return {'secret': pay.amount}\n"
    module = module_of(DEFINITIONS + source, tmp_path)
    async with serving(module.rate) as client:
        with pytest.raises(InvalidRequest, match=r"pay cannot be sent: .* Bonus would arrive as Pay"):
            await client.run_task(module.rate, module.Bonus(amount=1))
        with pytest.raises(RunFailed, match=r"masked result .* has already had its effect") as failed:
            await (await client.run_task(module.rate, module.Pay(amount=1))).result(timeout=SECONDS)
    assert "secret" not in str(failed.value)
