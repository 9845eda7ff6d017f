"""Generates workflows of external tasks with nested loops, handlers, helpers and jumps.

Each has the parameter `large`. If its square overflows, a worker must take over wherever the workflow computes that.
"""

from __future__ import annotations

import random
import textwrap

_HEAD = """\
from littlehorse.durable import workflow
from littlehorse.exceptions import LHTaskException
from tests.durable.external.external_programs import Declined, Rejected, charge, note
"""
_DEPTH_MAX = 3
_CLASSES = ("Declined", "LHTaskException", "Exception", "(OSError, Rejected)", "ValueError")


class _Function:
    def __init__(self, chance: random.Random, helper: str = "") -> None:
        self._chance, self._helper = chance, helper

    def body(self) -> str:
        return textwrap.indent(f"count = 0\n{self._statements(0, ())}\nreturn count\n", "    ")

    def _statements(self, depth: int, around: tuple[str, ...]) -> str:
        return "\n".join(self._statement(depth, around) for _ in range(self._chance.randint(1, 3 - depth // 2)))

    def _statement(self, depth: int, around: tuple[str, ...]) -> str:
        pick, number = self._chance.choice, self._chance.randrange(100)

        def block(head: str, *inside: str) -> str:
            return f"{head}:\n{textwrap.indent(self._statements(depth + 1, (*around, *inside)), '    ')}\n"

        test = f"count % {pick((2, 3))} == {pick((0, 1))}"
        if depth < _DEPTH_MAX and self._chance.random() < 0.55 - depth / 8:
            if (kind := pick(("if", "for", "try", "try"))) != "try":
                head = f"if {test}" if kind == "if" else f"for item{depth} in range(2)"
                return block(head, kind) + (block("else") if pick((0, 1)) else "")
            text = block("try").replace(":\n", f":\n    await charge({pick((1, -1, -2, -3))} - count % 2)\n", 1)
            clauses = pick((0, 1, 1, 2))
            for _ in range(clauses):
                name = pick(("", f"error{depth}"))
                text += block(f"except {pick(_CLASSES)}" + f" as {name}" * bool(name), "except", name)
            text += block("else") if clauses and pick((0, 0, 1)) else ""
            return text + (block("finally", "finally") if not clauses or pick((0, 1)) else "")
        errors = [each for each in around if each.startswith("error")]
        jumps = ["return count", "raise Rejected(f'at {count}')", "raise ValueError('bad')"]
        jumps += ["break", "continue"] * ("for" in around) + ["raise"] * (around[-2:-1] == ("except",))
        choices = [f"await note(f'{number} {{count}}')", f"count += await charge({number})", "count += 1"]
        choices += ["await note(f'{large * large}')", *(f"await note(str({each}))" for each in errors)]
        choices += [f"count += await {self._helper}(large)"] * bool(self._helper)
        if "finally" not in around:  # a jump out of it is a warning from Python 3.14 on
            choices += [f"if {test}:\n    {pick(jumps)}"] * 2
        return pick(choices)


def module_source(seeds: range) -> str:
    """Returns a module with a workflow `main_SEED` for each seed."""
    text = _HEAD
    for seed in seeds:
        chance = random.Random(seed)
        text += f"\nasync def helper_{seed}(large):\n{_Function(chance).body()}"
        text += f"\n@workflow\nasync def main_{seed}(large: int) -> int:\n"
        text += _Function(chance, f"helper_{seed}" * (seed % 2)).body()
    return text
