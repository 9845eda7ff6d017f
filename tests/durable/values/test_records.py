"""A record is never changed by a second call of its constructor or validators, and never loses data silently."""

from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import InvalidRequest, RunFailed
from littlehorse.durable.compiler import CompileError, compile_workflow
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of, result_of

pytestmark = pytest.mark.anyio

RECORDS = """
from typing import Annotated
from pydantic import AfterValidator, BaseModel, Field, PrivateAttr, field_validator, model_validator

@dataclass
class Cents:
    n: int
    def __post_init__(self): self.n *= 100
@dataclass(frozen=True)
class Frozen:
    n: int
    def __post_init__(self): object.__setattr__(self, "n", self.n * 100)
@dataclass
class Mail:
    to: str
    def __post_init__(self): self.to = self.to.lower()
@dataclass
class Urgent(Mail):
    hours: int = 1
@dataclass
class Cached:
    n: int
    twice = 0
    def __post_init__(self): self.twice = 2 * self.n
    def get(self) -> int: return self.twice
class Declined(Exception):
    def __init__(self): self.limit = Decimal(3)
class Scaled(BaseModel):
    n: int
    @field_validator("n")
    @classmethod
    def scale(cls, n): return n * 100
class Hidden(BaseModel):
    n: int = Field(default=0, exclude=True)
class Renamed(BaseModel, serialize_by_alias=True):
    n: int = Field(default=0, serialization_alias="N")
class Private(BaseModel):
    _n: int = PrivateAttr(default=0)
    def model_post_init(self, context): self._n = random.getrandbits(62)
class User(BaseModel):
    name: Annotated[str, AfterValidator(str.lower)] = ""
    age: int = 0
    @field_validator("age")
    @classmethod
    def is_born(cls, age):
        assert age >= 0
        return age
    def changes(self) -> str: return str(self.model_dump(exclude_unset=True))
class Sum(BaseModel):
    parts: list[int] = []
    total: int = 0
    @model_validator(mode="after")
    def add(self):
        self.total = sum(self.parts)
        return self
"""


def module_with(body: str, annotation: str, folder: Path, made: str = "None", parameters: str = "") -> Any:
    tasks = f"@task\nasync def make() -> {annotation}: return {made}\n"
    tasks += f"@task\nasync def show(value: {annotation}) -> str: return repr(value)\n"
    tasks += "@task\nasync def patch(user: User) -> str: return str(user.model_fields_set)\n"
    return module_of(RECORDS + tasks + main_with(body, parameters, "str"), folder)


@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("annotation", "made", "body", "reason"),
    [
        ("Cents", "None", "return await show(Cents(3))", "Cents would be another value"),
        ("list[Frozen]", "[Frozen(3)]", "return await show(await make())", "Frozen would be another value"),
        ("Mail", "Mail('a')", "m = await make()\nm.to = 'B'\nreturn await show(m)", "Mail would be another value"),
        ("dict[str, Scaled]", "{'a': Scaled(n=3)}", "return await show(await make())", "Scaled would be another"),
        ("Renamed", "Renamed(n=3)", "return repr(await make())", "Renamed would be another value"),
        ("Hidden | None", "Hidden(n=3)", "return repr(await make())", "Hidden would be another value"),
        (
            "Private",
            "Private()",
            "try: return repr(await make())\nexcept Exception: return ''",
            "Private would be another value",
        ),
        ("tuple[int, Mail]", "1, Urgent('a')", "return repr(await make())", "Urgent would arrive as Mail"),
    ],
)
async def test_a_record_that_would_change_fails_the_run(
    annotation: str, made: str, body: str, reason: str, tmp_path: Path
) -> None:
    with pytest.raises(RunFailed, match=reason):
        await result_of(module_with(body, annotation, tmp_path, made).main)


@pytest.mark.usefixtures("lh_server")
async def test_a_record_that_would_change_starts_no_run(tmp_path: Path) -> None:
    module = module_with("return repr(value)", "int", tmp_path, parameters="value: Scaled")
    with pytest.raises(InvalidRequest, match="Scaled would be another value"):
        await result_of(module.main, module.Scaled(n=3))


@pytest.mark.usefixtures("lh_server")
async def test_constructors_and_validators_may_normalise_and_check(tmp_path: Path) -> None:
    body = """
        mail, user = await make()
        user.age = 3
        texts = await asyncio.gather(*[show((Mail(to), user)) for to in ["C", "D"]])
        return f"{texts} {await show((mail, user))} {Cents(3).n}"
    """
    workflow = module_with(body, "tuple[Mail, User]", tmp_path, "Mail('A'), User(name='B')").main
    assert await result_of(workflow) == await workflow()


@pytest.mark.parametrize(
    "body",
    [
        "value = User()\nvalue.name = 'B'",
        "value = Scaled(n=1)\nvalue.n += 1",
        "value = Sum()\nvalue.parts.append(1)",
        "value = Cached(1)",
        "value = User(age=1)",
        "value = Declined()",
    ],
)
async def test_a_run_keeps_a_record_without_running_its_code(body: str, tmp_path: Path) -> None:
    body += "\nawait make()\nreturn f'{vars(value)} {value.changes() if isinstance(value, User) else None}'"
    workflow = module_with(body, "int", tmp_path, "1").main
    assert simulate(workflow, mode=Mode.RELOADED) == await workflow()


@pytest.mark.parametrize(
    ("body", "name"),
    [
        ("await patch(User(age=1))", "patch"),
        ("return (await make()).changes()", "main"),
        ("return str((await make()).model_dump(exclude_unset=True))", "main"),
    ],
)
def test_code_that_asks_a_passed_model_for_its_set_fields_is_refused(body: str, name: str, tmp_path: Path) -> None:
    with pytest.raises(CompileError, match=f"{name} asks which fields of a model were set"):
        compile_workflow(module_with(body, "User", tmp_path).main)
