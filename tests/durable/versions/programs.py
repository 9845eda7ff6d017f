"""Generates programs with an edited release, and computes with CPython what their runs must return."""

import asyncio
import copy
import random
import types
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

HEADER = """
import os
from dataclasses import dataclass, field, replace
from enum import Enum
from littlehorse.durable import receive, task, workflow

def served(run, step):
    with open(os.environ["SERVED"], "a") as file:
        print(run, step, os.environ["RELEASE"], file=file)
"""
TASKS = ("make", "change", "show", "risky", "rate")


@dataclass
class Field:
    """A field of the class `Order`. Its name stays the same up to the `_` if it is renamed."""

    name: str
    default: int | None
    type: str = "int"
    formerly: str = ""
    is_set: bool = True
    """Whether `make` gives it a value."""


@dataclass
class Release:
    """A program. `steps` are the statements of its workflow."""

    seed: int
    steps: list[str]
    defined: set[str]
    """The tasks and the child that it has, whether or not it calls them."""
    fields: list[Field]
    order: str = "Order"
    error: str = "Declined"
    has_error_alias: bool = False
    is_error_moved: bool = False
    members: str = "ab"
    factor: int = 1
    increment: int = 1
    step_type: str = "int"
    has_option: bool = False
    has_spare: bool = False
    """Whether `make` has an optional parameter, which no call passes."""
    has_reason: bool = False
    """Whether `risky` has a further required parameter."""
    child_returns_list: bool = False
    removed: set[str] = field(default_factory=set)

    def error_class(self) -> str:
        alias = f"Declined_{self.seed} = {self.error}_{self.seed}\n" * self.has_error_alias
        return f"class {self.error}_{self.seed}(Exception):\n    pass\n{alias}"

    def classes(self) -> str:
        lines = [f"from errors import {self.error}_{self.seed}" if self.is_error_moved else self.error_class()]
        lines += ["@dataclass(kw_only=True)", f"class {self.order}_{self.seed}:"]
        for each in self.fields:
            options = [f"default={each.default}"] * (each.default is not None)
            options += [f"metadata={{'formerly': {each.formerly!r}}}"] * bool(each.formerly)
            lines.append(f"    {each.name}: {each.type} = field({', '.join(options)})")
        return "\n".join(lines) + "\n"

    def code(self) -> str:
        """Returns the functions, in which `#` stands for the seed."""
        order, first, names = f"{self.order}_#", self.fields[0].name, [each.name for each in self.fields]
        values = ", ".join(f"{it.name}={10 + int(it.name[1])}" for it in self.fields if it.is_set)
        option = ", option: int = 0" * self.has_option
        tasks = {
            "make": (f"{', spare: int = 0' * self.has_spare}) -> {order}", f"return {order}({values})"),
            "change": (
                f", order: {order}) -> {order}",
                f"return replace(order, {first}=order.{first} + {self.increment})",
            ),
            "show": (f", order: {order}{option}) -> str", f"return str([int(getattr(order, it)) for it in {names}])"),
            "risky": (f"{', reason: str' * self.has_reason}) -> str", f"raise {self.error}_#('no')"),
            "rate": (") -> Rate_#", f"return Rate_#({self.members[-1]!r})"),
        }
        lines = ["class Rate_#(Enum):", *(f"    {each.upper()} = {each!r}" for each in self.members)]
        for name, (signature, body) in tasks.items():
            if name in self.defined - self.removed:
                lines += ["@task(timeout=86_400)", f"async def {name}_#(run: str, step: {self.step_type}{signature}:"]
                lines += ["    served(run, int(step))", f"    {body}"]
        result, value = ("list[int]", "[5]") if self.child_returns_list else ("int", "5")
        lines += ["@workflow", f"async def child_#() -> {result}:", f"    return {value}"] * ("child" in self.defined)
        lines += ["def fee_#(cents):", f"    return cents * {self.factor}"]
        lines += ["@workflow", "async def main_#(run: str) -> list[str]:", "    out = []"]
        lines += [f"    {line}" for at, it in enumerate(self.steps) for line in self._step(it, at).splitlines()]
        return "\n".join([*lines, "    return out", ""]).replace("#", str(self.seed))

    def _step(self, step: str, at: int) -> str:
        catching = f"except {self.error}_#:\n    out.append('declined')\nexcept Exception:\n    out.append('other')"
        values = ", ".join(f"{it.name}={20 + int(it.name[1])}" for it in self.fields)
        statements = {
            "make": f"order = await make_#(run, {at})",
            "build": f"order = {self.order}_#({values})",
            "change": f"order = await change_#(run, {at}, order)",
            "show": f"out.append(await show_#(run, {at}, order{', 1' * self.has_option}))",
            "read": f"out.append(str(int(order.{self.fields[at % len(self.fields)].name})))",
            "risky": f"try:\n    await risky_#(run, {at}{', run' * self.has_reason})\n{catching}",
            "rate": f"out.append((await rate_#(run, {at})).value)",
            "child": f"out.append(str((await child_#()){'[0]' * self.child_returns_list} + 1))",
            "fee": "out.append(str(fee_#(100)))",
            "wait": "await receive('go')",
        }
        return "pass" if step in self.removed else statements[step]


def _rename_field(release: Release, choose: random.Random, has_alias: bool) -> None:
    renamed = choose.choice([each for each in release.fields if "_" not in each.name] or [Field("", 0)])
    renamed.name, renamed.formerly = f"{renamed.name}_new", renamed.name * has_alias


def _insert_step(release: Release, choose: random.Random) -> None:
    release.steps.insert(choose.randint(1 + (release.steps[0] == "wait"), len(release.steps)), "show")
    release.defined.add("show")


def _setting(**values: Any) -> Callable[[Release, random.Random], Any]:
    return lambda release, _: vars(release).update(values)


EDITS: dict[str, tuple[bool, tuple[str, ...], Callable[[Release, random.Random], Any]]] = {
    "helper": (True, (), _setting(factor=3)),
    "steps": (True, (), _insert_step),
    "body": (True, (), _setting(increment=2)),
    "optional parameter": (True, (), _setting(has_option=True)),
    "wider parameter": (True, (), _setting(step_type="float")),
    "optional field": (True, (), lambda it, _: it.fields.append(Field("f7", 70, is_set=False))),
    "alias": (True, (), lambda it, choose: _rename_field(it, choose, True)),
    "class name": (True, (), _setting(order="Sale")),
    "moved exception": (True, (), _setting(is_error_moved=True)),
    "child": (True, (), _setting(child_returns_list=True)),
    "exception alias": (True, (), _setting(error="Refused", has_error_alias=True)),
    "enum member": (True, (), _setting(members="abc")),
    "rolled back parameter": (True, (), _setting(has_spare=False)),
    "exception name": (False, ("risky",), _setting(error="Refused")),
    "optional field with a value": (False, ("make", "change", "show"), lambda it, _: it.fields.append(Field("f8", 80))),
    "required field": (False, ("change", "show"), lambda it, _: it.fields.append(Field("f9", None))),
    "field name": (False, TASKS[:3], lambda it, choose: _rename_field(it, choose, False)),
    "removed field": (False, TASKS[:3], lambda it, _: it.fields.pop(1)),
    "wider field": (False, ("make", "change"), lambda it, _: setattr(it.fields[0], "type", "float")),
    "required parameter": (False, ("risky",), _setting(has_reason=True)),
    "removed task": (False, ("risky",), _setting(removed={"risky"})),
}
"""Whether an edit is harmless, else the tasks through which it can break a run, and its function."""


@dataclass
class Case:
    """Two releases of a program."""

    old: Release
    new: Release
    edits: list[str]
    early_events: int
    """The number of events that the old run gets before the deployment."""
    held: str
    """The task that no worker executes before the deployment, if any."""
    outlives_old_workers: bool
    moved: list[str] = field(default_factory=list)
    """The tasks that only new workers execute. Old and new ones compete for the others."""

    @classmethod
    def of(cls, seed: int) -> "Case":
        choose = random.Random(seed)
        steps = choose.choices(("build", "read", "fee", "child", *TASKS), k=choose.randint(2, 7))
        steps.insert(0, choose.choice(("make", "build")))
        steps.insert(min(choose.choices(range(len(steps) + 1), k=2)), "wait")
        if choose.random() < 0.3:
            steps.insert(choose.randint(2, len(steps)), "wait")
        fields = [Field(f"f{at}", choose.choice((None, at))) for at in range(choose.randint(2, 3))]
        old = Release(seed, steps, {*steps, *choose.sample(TASKS, choose.random() < 0.2)}, fields)
        new, edits = copy.deepcopy(old), choose.sample(list(EDITS), choose.randint(1, 2))
        old.has_spare = "rolled back parameter" in edits
        for name in edits:
            EDITS[name][2](new, choose)
        held = choose.choice([it for it in steps if it in TASKS] or [""]) * (choose.random() < 0.4)
        case = cls(old, new, edits, choose.randrange(steps.count("wait")), held, choose.random() < 0.4)
        case.moved = [it for it in TASKS if it in steps and it not in steps[: case._stop] and choose.random() < 0.6]
        return case

    @property
    def waits(self) -> int:
        """The number of events that a run needs."""
        return self.old.steps.count("wait")

    @property
    def _stop(self) -> int:
        """The step at which the old run waits during the deployment."""
        waits = [at for at, it in enumerate(self.old.steps) if it == "wait"]
        return min([waits[self.early_events], *(at for at, it in enumerate(self.old.steps) if it == self.held)])

    @property
    def tasks_before_stop(self) -> int:
        """The number of tasks that the old run has finished by then."""
        return sum(it in TASKS for it in self.old.steps[: self._stop])

    @property
    def refusal(self) -> str:
        """What a refusal of these edits would be."""
        if all(EDITS[name][0] for name in self.edits):
            return "refused, although harmless"
        can_break = any(task in self.old.steps[self._stop :] for name in self.edits for task in EDITS[name][1])
        return "refused" if can_break else "refused, although the run has passed the task"

    def expected(self, release: str, served: Mapping[int, str]) -> Any:
        """Calls the workflow of a release as plain Python. `served` has the release whose task each step has run."""
        releases, error = {"old": self.old, "new": self.new}, type("Error", (Exception,), {})
        modules = {name: self._executed(each, error) for name, each in releases.items()}
        bodies = {name: dict(module) for name, module in modules.items()}
        for name in (f"{each}_{self.old.seed}" for each in TASKS):
            modules[release][name] = lambda run, step, *more, name=name: _call(bodies[served[step]][name], step, more)
        return asyncio.run(modules[release][f"main_{self.old.seed}"](""))

    def _executed(self, release: Release, error: type) -> dict[str, Any]:
        """Returns functions whose objects pass unchanged between the releases, whatever fields they have."""
        # A release that knows a field gives it its default if the object comes from the other release.
        common = {it.name[:2] for it in self.old.fields} & {it.name[:2] for it in self.new.fields}
        unshared = [it for it in (*self.old.fields, *self.new.fields) if it.name[:2] not in common]
        defaults = {it.name[:2]: it.default for it in unshared if it.default is not None}

        class Order(types.SimpleNamespace):
            def __init__(self, **values: int) -> None:
                super().__init__(**defaults | {name[:2]: value for name, value in values.items()})

            def __getattr__(self, name: str) -> int:
                return int(vars(self)[name[:2]])

        async def receive(_name: str) -> None:
            pass

        namespace = {f"{release.order}_{release.seed}": Order, f"{release.error}_{release.seed}": error, "Enum": Enum}
        namespace |= {"task": lambda timeout: lambda it: it, "workflow": lambda it: it}
        namespace |= {"served": lambda *_: None, "receive": receive}
        namespace["replace"] = lambda order, **values: Order(**vars(order) | values)
        exec(release.code(), namespace)
        return namespace


def _call(function: Any, step: int, more: tuple[Any, ...]) -> Any:
    return function("", step, *more[: function.__code__.co_argcount - 2])
