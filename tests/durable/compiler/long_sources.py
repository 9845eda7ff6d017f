"""Writes workflows of any length. `python -m tests.durable.compiler.long_sources` times their compilation."""

import tempfile
import time
from pathlib import Path

from littlehorse.durable.compiler import compile_workflow
from tests.durable.compiler.projects import imported, write

_NESTED = """
async def note_N(log, kind, data):
    log.append(await record(kind, data))

async def line_N(log, line):
    for attempt in range(3):
        try:
            return await note_N(log, "line", {"line": line, "attempt": attempt})
        except ValueError as error:
            await note_N(log, "error", {"text": str(error)})

async def stage_N(log, pin):
    for part in pin.split():
        await asyncio.gather(*[line_N(log, f"{part}-{n}") for n in range(2)])
    await note_N(log, "done", {"count": len(log)})
"""

_TANGLED = """
class Claim_N:
    async def retry(self, method):
        try:
            return await method()
        except Exception as error:
            await self.note({"stage": method.__name__, "error": str(error)})
    async def collect(self):
        calls = {name: self.call(record, name) for name in "ab"}
        for name, found in zip(calls, await asyncio.gather(*calls.values(), return_exceptions=True)):
            setattr(self, name, found)
            await self.note({"name": name, **dict(found)})
    async def settle(self):
        await self.note({"paid": await self.call(record, self.a), **dict(self.b)})
    async def call(self, activity, kind):
        return await activity(kind, {"pin": self.pin})
    async def note(self, data):
        self.log.append(data)
        self.log.append(await record("note", data))

async def stage_N(log, pin):
    claim = Claim_N()
    claim.log, claim.pin = log, pin
    await claim.retry(claim.collect)
    await claim.retry(claim.settle)
"""

STAGES = {"nested": _NESTED, "tangled": _TANGLED}


def long_program(kind: str, stages: int, is_masked: bool) -> str:
    return "\n".join(
        [
            "@task\nasync def record(kind: str, data: dict) -> str: return kind",
            *(STAGES[kind].replace("_N", f"_{number}") for number in range(stages)),
            '@workflow(masked="pin")' if is_masked else "@workflow",
            "async def main(pin: str) -> list[str]:\n    log = []",
            *(f"    await stage_{number}(log, pin)" for number in range(stages)),
            "    return log\n",
        ]
    )


def main() -> None:
    for kind, stage in STAGES.items():
        for is_masked in (False, True):
            source = long_program(kind, 200 // stage.count("\n"), is_masked)
            with tempfile.TemporaryDirectory() as folder:
                write(source, Path(folder))
                with imported(Path(folder)) as flows:
                    began = time.process_time()
                    compiled = compile_workflow(flows.main)
                    seconds = time.process_time() - began
            lines = len(source.splitlines())
            print(f"{kind}, {lines} lines, masked: {is_masked}, exact: {compiled.has_exact_masks}: {seconds:.2f} s")


if __name__ == "__main__":
    main()
