"""A worker loads the readers of old stored data only when it meets such data."""

import subprocess
import sys
from pathlib import Path

PROGRAM = """
import sys
from pydantic_ai import Agent
from littlehorse.durable import task, workflow
from littlehorse.pydantic_ai import DurableAgent
import littlehorse.worker.checkpoints.values

@task
async def step() -> None: ...

@workflow
async def main() -> None:
    await step()

main.task_functions()
DurableAgent(Agent("test", name="helper")).tasks
print(*(name for name in sys.modules if name.startswith("littlehorse.")))
"""


def test_a_worker_starts_without_the_readers(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    modules = subprocess.check_output([sys.executable, tmp_path / "program.py"], text=True).split()
    readers = ("first_compiler.", "task_per_call.", "conversion_labels")
    assert sorted(name for name in modules if any(reader in name for reader in readers)) == [
        "littlehorse.durable.first_compiler.tasks",
        "littlehorse.pydantic_ai.task_per_call.tasks",
    ]
