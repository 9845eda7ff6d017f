"""A record is never changed by a second call of its constructor or validators, and never loses data silently."""

from datetime import datetime
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import AliasChoices, BaseModel, Field

from littlehorse._values.compiled import converter_for
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import as_argument
from tests.durable.values.modules import main_with, module_of, result_of

pytestmark = pytest.mark.anyio

RECORDS = """
from typing import Annotated
from pydantic import AfterValidator, BaseModel, Field, field_validator, model_validator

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
    return module_of(RECORDS + tasks + main_with(body, parameters, "str"), folder)


@pytest.mark.parametrize(
    ("annotation", "made", "change"),
    [
        ("Cents", "Cents(3)", ""),
        ("list[Frozen]", "[Frozen(3)]", ""),
        ("Mail", "Mail('a')", "value.to = 'B'"),
        ("dict[str, Scaled]", "{'a': Scaled(n=3)}", ""),
        ("Renamed", "Renamed(n=3)", ""),
        ("Hidden | None", "Hidden(n=3)", ""),
        ("tuple[int, Mail]", "1, Urgent('a')", ""),
    ],
)
def test_a_record_that_its_class_would_change_arrives(annotation: str, made: str, change: str, tmp_path: Path) -> None:
    module = module_with(f"value = await make()\n{change}\nreturn await show(value)", annotation, tmp_path, made)
    names = dict(vars(module))
    exec(f"value = {made}\n{change}", names)
    assert simulate(module.main) == repr(names["value"])


@pytest.mark.usefixtures("lh_server")
async def test_the_validator_of_an_input_changes_it_once(tmp_path: Path) -> None:
    module = module_with("return repr(value)", "int", tmp_path, parameters="value: Scaled")
    assert await result_of(module.main, module.Scaled(n=3)) == "Scaled(n=300)"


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


def test_a_workflow_knows_which_fields_of_a_result_were_set(tmp_path: Path) -> None:
    module = module_with("return (await make()).changes()", "User", tmp_path, "User(age=0)")
    assert simulate(module.main) == "{'age': 0}"


class Contact(BaseModel):
    mail: str = ""
    due: datetime | None = None


class RenamedContact(BaseModel):
    email: str = Field(default="", validation_alias=AliasChoices("email", "mail"))
    deadline: datetime | None = Field(default=None, validation_alias=AliasChoices("deadline", "due"))


def test_the_notes_of_a_renamed_field_apply() -> None:
    """03/E-2200: otherwise a partial update of an open run would erase the column after a release."""
    read = converter_for(RenamedContact).read
    assert read(as_argument(Contact, Contact(mail="a"))).model_dump(exclude_unset=True) == {"email": "a"}
    due = datetime(2027, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo"))
    arrived = read(as_argument(Contact, Contact(due=due)))
    assert repr(arrived.model_dump(exclude_unset=True)) == repr({"deadline": due})
