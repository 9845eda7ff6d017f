"""Generates workflows with a planted bug. `«wrong|right»` marks what the fix changes.

Each task call has a label of its own, and books its value in a ledger. The bug makes one value negative, which the task
refuses, or raises a KeyError. Which items it hits depends on the input, so the runs of one program fail differently.
"""

import random
import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from textwrap import indent

LEDGER: defaultdict[str, list[tuple[str, int, str]]] = defaultdict(list)
"""The label, the value and the token of each effect, by the names of the runs."""

SECRET = "a-secret-of-some-length"

INPUTS = (1, 2, 3, 5, 8)

_HEAD = """
import random
import uuid
from datetime import datetime
from littlehorse.durable import each, finish_handlers
from tests.durable.planted.programs import LEDGER

SIGNS = {0: 1, 1: 1«|, 2: 1»}

class Tariff:
    sign = «-1|1»

def by_helper(number):
    return «-number if number % 3 == 2 else |»number

def by_default(number, sign=«-1|1»):
    return number * sign

@task(reveals=True)
async def book_N(run: str, label: str, value: int, token: str) -> int:
    if value < 0:
        raise ValueError("a negative amount")
    LEDGER[run].append((label, value, token))
    return value % 7 + 1

@task
async def note_N(run: str, label: str) -> None:
    LEDGER[run].append((label, 0, ""))
"""

_BUGS = (
    "«-|»(number + bonus)",
    "by_helper(number) * (1 + bonus)",
    "by_default(number + bonus)",
    "Tariff.sign * (number + bonus)",
    "SIGNS[number % 3] * (number + bonus)",
    "early * (number + bonus)",
)

_TOKENS = ('""', '""', "uuid.uuid4().hex", "datetime.now().isoformat()", "str(random.randrange(10**12))", "secret")

_FORMS = {
    "inline": "number = seed\n{body}",
    "helper": "total += await part{n}(seed, {passed})",
    "loop": "for number in range(seed, seed + 3):\n    total += await part{n}(number, {passed})",
    "gather": "total += sum(await asyncio.gather(*[part{n}(seed + at, {passed}) for at in range(3)]))",
    "each": "total += sum(await each([part{n}(seed + at, {passed}) for at in range(4)], at_once=2))",
    "group": (
        "async with asyncio.TaskGroup() as group:\n"
        "    parts = [group.create_task(part{n}(seed + at, {passed})) for at in range(3)]\n"
        "total += sum(part.result() for part in parts)"
    ),
    "timeout": "async with asyncio.timeout(3600):\n    total += await part{n}(seed, {passed})",
    "beside": (
        'side = asyncio.create_task(book_N(run, "side{n}", seed, token))\n'
        "total += await part{n}(seed, {passed})\n"
        "total += await side"
    ),
    "child": "total += await part{n}_N(seed, {passed})",
    "handler": (
        "handled = []\n"
        '@on("number")\n'
        "async def on_number(number: int) -> None:\n"
        "    handled.append(await part{n}(number, {passed}))\n"
        "await until(lambda: len(handled) == 3)\n"
        "total += sum(handled)"
    ),
}

_CLEANUPS = (
    'try:\n{code}\nfinally:\n    await note_N(run, "cleanup{n}")',
    'try:\n{code}\nexcept Exception:\n    await note_N(run, "cleanup{n}")\n    raise',
)


@dataclass
class PlantedBug:
    """A program, and what a test must know about it."""

    text: str
    has_handler: bool
    takes_correction: bool
    """Whether only the wrong value reads `bonus`, in the workflow function itself."""
    ignores_correction: bool
    """Whether a failed run has computed that value before an earlier step. Otherwise a correction equals an input."""

    def source(self, is_fixed: bool) -> str:
        return re.sub(r"«(.*?)\|(.*?)»", lambda marked: marked[1 + is_fixed], self.text)


def generate(seed: int) -> PlantedBug:
    dice = random.Random(seed)
    forms = dice.sample(sorted(_FORMS), dice.randint(2, 4))
    wrong = dice.randrange(len(forms))
    bug = dice.choice(_BUGS)
    definitions = [_HEAD]
    main = ["total = 0", f"early = {'«-1|1»' if 'early' in bug else 1}", f"token = {dice.choice(_TOKENS)}"]
    if dice.random() < 0.3:  # an unrelated edit of a step that every run has passed
        main.append('await note_N(run, "welcome«|!»")')
    for n, form in enumerate(forms):
        body = _body(dice, n, bug if n == wrong else "number")
        passed = f"run, token, {'early, bonus' if n == wrong else '1, 0'}"
        name = f"@workflow\nasync def part{n}_N" if form == "child" else f"async def part{n}"
        if form != "inline":
            lines = indent(f"total = 0\n{body}\nreturn total", "    ")
            definitions.append(f"{name}(number: int, run: str, token: str, early: int, bonus: int) -> int:\n{lines}\n")
        code = _FORMS[form].format(n=n, body=body, passed=passed)
        main.append(dice.choice(_CLEANUPS).format(n=n, code=indent(code, "    ")) if dice.random() < 0.25 else code)
    main.append('return await book_N(run, "last", total, token)')
    head = '@workflow(masked="secret")\nasync def main_N(run: str, seed: int, bonus: int, secret: str) -> int:\n'
    definitions.append(head + indent("\n".join(main), "    "))
    text = "\n".join(definitions) + "\n"
    is_computed_early = "SIGNS" not in bug and re.search(rf'value = .*\n.*"before{wrong}', text) is not None
    return PlantedBug(text, "handler" in forms, forms[wrong] == "inline", is_computed_early)


def _body(dice: random.Random, n: int, value: str) -> str:
    """Returns statements that book a value, which is computed in the call, before it, or before an earlier step."""
    earlier = f'total += await book_N(run, f"before{n}-{{number}}", number, token)'
    lines = dice.choice(([], [f"value = {value}"], [earlier, f"value = {value}"], [f"value = {value}", earlier]))
    call = f'total += await book_N(run, f"part{n}-{{number}}", {"value" if lines else value}, token)'
    return "\n".join([*lines, call])


def effects(name: str) -> Counter[tuple[str, int]]:
    return Counter((label.rstrip("!"), value) for label, value, _ in LEDGER[name])


def check_effects(program: PlantedBug, seed: int, refusal: str) -> str:
    """Compares the rescued and the fresh run of an input, and says whether the rescue has taken force."""
    name = f"rescued{seed}"
    assert not effects(f"fresh{seed}") - effects(name)
    repeated = [label for label, _ in effects(name) - effects(f"fresh{seed}")]
    assert refusal or not repeated
    assert len({token for _, value, token in LEDGER[name] if value}) == 1
    if not refusal:
        return "rescued"
    # The reasons are a cleanup, a child run with other arguments, or an edited step that may have used the wrong value.
    may_have_used_value = "early = «" in program.text and "differs at note" in refusal
    assert may_have_used_value or re.search("has begun (or cancelled )?(note|part)", refusal), refusal
    assert "has begun part" in refusal or all(label.startswith("cleanup") for label in repeated)
    return "forced after a cleanup" if any(label.startswith("cleanup") for label in repeated) else "forced"
