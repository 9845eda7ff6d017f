"""Generates the releases of three applications: orders calls payments and shipping, and shipping calls payments.

Each field has a *meaning*, which stays when the field is renamed, and which every program writes as its value. So a
reader can tell by itself whether a value has arrived as it was meant, and each run returns the meanings that have not.
"""

from dataclasses import dataclass, replace
from random import Random
from typing import NamedTuple

CALLEES = {"payments": (), "shipping": ("payments",), "orders": ("payments", "shipping")}
KINDS = {"payments": "task", "shipping": "workflow"}
COMPATIBLE_EDITS = ("add", "alias")
EDITS = (*COMPATIBLE_EDITS, *COMPATIBLE_EDITS, "rename", "remove")


class Field(NamedTuple):
    meaning: str
    name: str
    former_name: str = ""


@dataclass(frozen=True)
class Program:
    """One release. `copies` are the releases of its callees as it knows them, which it `declares` or else imports."""

    name: str
    inputs: tuple[Field, ...]
    outputs: tuple[Field, ...]
    copies: tuple["Program", ...]
    declares: bool
    errors: tuple[str, ...] = ("Declined",)
    """The name of the exception of payments, and then its former names, which stay as aliases."""
    retention_days: int = 3
    has_spare_task: bool = False
    is_mock: bool = False

    @property
    def outline(self) -> "Program":
        """The same without its callees. Programs with different outlines certainly deploy different definitions."""
        return replace(self, copies=(), declares=False)

    def edited(self, edit: str, new_name: str, random: Random) -> "Program":
        side = random.choice(["inputs", "outputs"])
        fields = list(getattr(self, side))
        candidates = [field for field in fields if edit != "alias" or not field.former_name]
        if edit == "add" or not candidates:
            fields.append(Field(new_name, new_name))
        else:
            old = random.choice(candidates)
            fields.remove(old)
            if edit != "remove":
                fields.append(Field(old.meaning, new_name, old.name if edit == "alias" else ""))
        return replace(self, **{side: tuple(fields)})

    def modules(self) -> dict[str, str]:
        imported = {copy.name: replace(copy, declares=True).source() for copy in self.copies if not self.declares}
        return {self.name: self.source(), **imported}

    def source(self) -> str:
        lines = [f'application("{self.name}")']
        if self.has_spare_task:
            lines += ["@task", f"async def spare_{self.name}() -> None: ..."]
        for copy in self.copies:
            names = f"{copy.name}_in, {copy.name}_out, do_{copy.name}" + f", {copy.errors[0]}" * (
                copy.name == "payments"
            )
            lines += [*copy._head("external_"), "    ..."] if self.declares else [f"from {copy.name} import {names}"]
        if self.name == "orders":
            lines += [
                f"@workflow(retention={self.retention_days * 86_400})",
                "async def checkout() -> list[str]:",
                '    await receive("go", bool)',
            ]
        else:
            lines += self._head("")
        lines.append(f"    wrong: list[str] = {['mock'] * self.is_mock}")
        if self.name == "payments":
            lines += ['    if given.order == "unpaid":', f"        raise {self.errors[0]}()"]
        for copy in self.copies:
            lines += copy._call()
        seen = ", ".join(f'"{field.meaning}=" + given.{field.name}' for field in self.inputs)
        result = f"{self.name}_out(wrong, [{seen}], {_values(self.outputs)})"
        return "\n".join([*lines, f"    return {'wrong' if self.name == 'orders' else result}", ""])

    def _head(self, prefix: str) -> list[str]:
        error, *aliases = self.errors
        classes = [f"class {error}(Exception): ...", *(f"{alias} = {error}" for alias in aliases if not prefix)]
        return [
            *(classes if self.name == "payments" else ()),
            *_record(f"{self.name}_in", ["order: str"], self.inputs),
            *_record(f"{self.name}_out", ["wrong: list[str]", "seen: list[str]"], self.outputs),
            f"@{prefix}{KINDS[self.name]}",
            f"async def do_{self.name}(given: {self.name}_in) -> {self.name}_out:",
        ]

    def _call(self) -> list[str]:
        got = f"of_{self.name}"
        conditions = [(field, f'"{field.meaning}={field.meaning}" not in {got}.seen') for field in self.inputs]
        conditions += [(field, f'{got}.{field.name} != "{field.meaning}"') for field in self.outputs]
        return [
            f'    {got} = await do_{self.name}({self.name}_in("o-1", {_values(self.inputs)}))',
            f"    wrong += {got}.wrong",
            *(f'    if {condition}:\n        wrong.append("{field.meaning}")' for field, condition in conditions),
            *(self._declined_call() if self.name == "payments" else ()),
        ]

    def _declined_call(self) -> list[str]:
        return [
            "    try:",
            '        await do_payments(payments_in("unpaid"))',
            f"    except {self.errors[0]}:",
            "        pass",
            "    except Exception:",
            '        wrong.append("exception")',
        ]


def _values(fields: tuple[Field, ...]) -> str:
    return ", ".join(f'{field.name}="{field.meaning}"' for field in fields)


def _record(name: str, fixed: list[str], fields: tuple[Field, ...]) -> list[str]:
    lines = ["@dataclass", f"class {name}:", *(f"    {line}" for line in fixed)]
    for field in fields:
        metadata = {"formerly": field.former_name} if field.former_name else {}
        lines.append(f'    {field.name}: str = field(default="unset", metadata={metadata})')
    return lines
