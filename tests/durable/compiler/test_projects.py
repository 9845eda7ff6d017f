"""A version keeps its code: it does what its source did, on a worker of the same version and on a later one.

The projects include the worker-supplied functions and classes of 03/E-4508.
"""

import asyncio
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from littlehorse._values.notes.messages import data_of_message
from littlehorse.durable.activation.program import Program
from tests.durable.compiler.projects import PROJECTS, SECRET, imported, write
from tests.durable.simulated import workers
from tests.durable.simulated.runs import Failed, SimulatedRun, compiled, simulate
from tests.durable.simulated.workers import Mode


def marks_of(text: str) -> list[Any]:
    return [pytest.mark.locked] if "import attrs" in text or "import pydantic_settings" in text else []


@pytest.mark.parametrize("name", [pytest.param(name, marks=marks_of(text)) for name, text in PROJECTS.items()])
def test_a_version_does_what_its_source_did(name: str, tmp_path: Path) -> None:
    for folder, version in (("direct", 1), ("first", 1), ("second", 2)):
        write(PROJECTS[name], tmp_path / folder, version)
    with imported(tmp_path / "direct") as flows:
        expected = asyncio.run(flows.main())
    with imported(tmp_path / "first") as flows:
        bundle = compiled(flows.main).code.bundle
        assert simulate(flows.main) == expected
        assert simulate(flows.main, mode=Mode.ALTERNATING) == expected
    assert SECRET not in json.dumps([bundle.code, bundle.data, bundle.lines])
    shutil.rmtree(tmp_path / "first")
    with (
        imported(tmp_path / "second") as flows,
        mock.patch.object(workers, "Program", lambda _, own, **options: Program(bundle, own)),
    ):
        run = SimulatedRun(flows.main, Mode.RELOADED)
        vars(run)["_nodes"] = bundle.code["nodes"]
        assert data_of_message(run.run({})) == expected


def digests(folder: Path) -> dict[str, str]:
    """Returns the digest of the code of each project in a folder."""
    found = {}
    for project in sorted(folder.iterdir()):
        with imported(project) as flows:
            found[project.name] = flows.main.compile().code.bundle.code_digest
    return found


@pytest.mark.locked
def test_every_process_has_the_same_digest(tmp_path: Path) -> None:
    """The other process has another folder, hash seed and secret."""
    for name, text in PROJECTS.items():
        write(text, tmp_path / "here" / name)
        write(text, tmp_path / "there" / name)
    program = f"""if True:
        import json, pathlib
        from tests.durable.compiler import projects, test_projects
        projects.SECRET = "another"
        print(json.dumps(test_projects.digests(pathlib.Path({str(tmp_path / "there")!r}))))
    """
    settings = os.environ | {"PYTHONHASHSEED": "7", "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.check_output([sys.executable, "-c", program], env=settings, cwd=tmp_path)
    assert json.loads(output) == digests(tmp_path / "here")


EDITED = '''
    def table(size): return {n: n for n in range(size)}
    RATE, TABLE = 3, table(2)
    @dataclass
    class Box:
        """A box."""
        n: int = 1
        async def save(self): return 1
    @task
    async def store(box: Box) -> int: return await box.save()
    def price(n: int): return n * RATE * len(TABLE)
    # moved
    @workflow
    async def main() -> Any:
        return price(await store(Box()))
'''


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("# moved", "\n\n    # on(\n    def unused(): ...", True),
        ('"""A box."""', '"""A case."""', True),
        ("return await box.save()", "return 2", True),
        ("self): return 1", "self): return 2", True),
        ("price(n: int)", "price(n: float)", True),
        ("n * RATE", "n + RATE", False),
        ("= 3,", "= 4,", False),
        ("range(size)", "range(size + 1)", False),
        ("int = 1", "int = 2", False),
        ("box: Box) -> int", "box: Box) -> float", False),
    ],
)
def test_the_digest_follows_the_behaviour(old: str, new: str, is_same: bool, tmp_path: Path) -> None:
    write(EDITED, tmp_path / "before")
    write(EDITED.replace(old, new), tmp_path / "after")
    assert old in EDITED
    assert (len(set(digests(tmp_path).values())) == 1) is is_same


@pytest.mark.parametrize(
    ("target", "replacement", "result"),
    [("RATE", 5, 10), ("price", lambda n: -n, -1), ("price", mock.Mock(return_value=7), 7)],
)
def test_a_patch_applies_to_workers_that_start_after_it(
    target: str, replacement: Any, result: int, tmp_path: Path
) -> None:
    write(EDITED, tmp_path)
    with imported(tmp_path) as flows, mock.patch.object(flows, target, replacement):
        assert simulate(flows.main) == result


def test_reading_a_missing_key_does_not_change_a_defaultdict(tmp_path: Path) -> None:
    text = """
        import asyncio
        from collections import defaultdict
        FEES = defaultdict(lambda: 9, DE=5)
        TABLES = {"tags": defaultdict(lambda: defaultdict(list, all=[1]))}
        @workflow
        async def main() -> list[object]:
            read = [FEES["DE"], FEES["CH"], FEES[None], TABLES["tags"]["CH"][1]]
            await asyncio.sleep(1)
            return [*read, FEES["CH"]]
    """
    write(text, tmp_path)
    with imported(tmp_path) as flows:
        assert simulate(flows.main) == [5, 9, 9, [], 9]


@pytest.mark.parametrize(
    "statement",
    [
        "alias = PRICES; alias.clear()",
        "Cart().add()",
        "await collect()",
        "await Visits().count()",
        "alias = TAGS; alias['new'].append(1)",
        "alias = TAGS; alias['old'] = []",
        "alias = TAGS; alias.clear()",
    ],
)
def test_a_run_cannot_change_what_all_runs_share(statement: str, tmp_path: Path) -> None:
    text = f"""
        from collections import defaultdict
        PRICES = [1]
        TAGS = defaultdict(list, old=[1])
        class Cart:
            items = []
            def add(self): self.items.append(1)
        class Visits:
            n = 0
            async def count(self): type(self).n += 1
        async def collect(into=[]): into.append(1)
        @workflow
        async def main() -> None:
            {statement}
    """
    write(text, tmp_path)
    with imported(tmp_path) as flows, pytest.raises(Failed, match="which all runs share"):
        simulate(flows.main)
