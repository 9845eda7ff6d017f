"""The guide and the example for workers in other languages hold for the published Java client."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.docs.pages import Block, Reader, all_blocks
from tests.java.test_published_java_client import QUICK, packages
from tests.support.driver import ROOT
from tests.wire.conftest import no_client_settings

__all__ = ["no_client_settings", "packages"]

EXAMPLE = ROOT / "examples" / "java_worker"
GUIDE = ROOT / "docs/connect/other-languages.md"
VALUES = {
    "str": "'Grüße'",
    "int": "2**53 + 1",
    "float": "0.1",
    "bool": "True",
    "bytes": r"b'\xff\x00'",
    "datetime": "datetime.fromisoformat('2030-01-02T03:04:05.678+02:00')",
    "Decimal": "Decimal('1.123456789012345678')",
    "UUID": "UUID(int=7)",
    "date": "date(2030, 1, 2)",
    "list[str]": "['a', 'b']",
    "dict[str, str]": "{'a': 'b'}",
}
JAVA = """
import io.littlehorse.sdk.common.config.LHConfig;
import io.littlehorse.sdk.worker.*;
import java.math.*;
import java.time.*;
import java.util.*;

public class Echo {
    public static void main(String[] arguments) {
        LHConfig config = new LHConfig();
        for (var method : Echo.class.getMethods()) {
            if (method.isAnnotationPresent(LHTaskMethod.class)) {
                LHTaskWorker worker = new LHTaskWorker(new Echo(), method.getName(), config);
                worker.registerTaskDef();
                worker.start();
            }
        }
        System.out.println("Working on all tasks");
    }
"""
JAVA_ROW = """
    public record Box{row}({field} value) {{}}
    @LHTaskMethod("plain{row}") public {parameter} plain{row}({parameter} value) {{ return value; }}
    @LHTaskMethod("boxed{row}") public Box{row} boxed{row}(Box{row} box) {{ return box; }}
"""
PYTHON = """
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID
from littlehorse.durable import external_task, workflow
"""
PYTHON_ROW = """
@dataclass
class Box{row}:
    value: {annotation}

@external_task
async def plain{row}(value: {annotation}) -> {annotation}: ...

@external_task
async def boxed{row}(box: Box{row}) -> Box{row}: ...

@workflow
async def echo{row}() -> str:
    sent = {value}
    received = [await plain{row}(sent), (await boxed{row}(Box{row}(sent))).value]
    return "equal" if received == [sent, sent] else repr(received)
"""


@pytest.fixture
def reader(packages: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    """A reader in a copy of the example, with the client already downloaded."""
    monkeypatch.setenv("JDK_JAVA_OPTIONS", " ".join(QUICK))
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("lib", "lh-data"))
    (tmp_path / "lib").symlink_to(packages)
    reader = Reader(tmp_path)
    yield reader
    reader.leave()


def test_the_guide_quotes_the_example() -> None:
    files = {"java": "Payments.java", "python": "process.py"}
    for block in all_blocks(GUIDE):
        source = (EXAMPLE / files[block.language]).read_text()
        assert [line for line in block.text.splitlines() if line not in source] == []


def test_the_example_can_be_followed(reader: Reader) -> None:
    download, *steps = all_blocks(EXAMPLE / "README.md")
    assert download.text.startswith("mvn")
    for block in steps:
        reader.follow(block)
    assert reader.redeployments.missing() == set()


@pytest.mark.slow
def test_each_type_in_the_table_comes_back_from_java_unchanged(reader: Reader) -> None:
    """Both programs are generated from the table."""
    rows = re.findall(r"^\| `(.+?)`.* \| `(.+?)`.* \| `(.+?)`.* \|$", GUIDE.read_text(), re.MULTILINE)
    java, python = JAVA, PYTHON
    for row, (annotation, parameter, field) in enumerate(rows):
        java += JAVA_ROW.format(row=row, parameter=parameter, field=field)
        python += PYTHON_ROW.format(row=row, annotation=annotation, value=VALUES[annotation])
    (reader.folder / "Echo.java").write_text(java + "}")
    (reader.folder / "echo.py").write_text(python)
    for command in ("lh server start", "java -cp lib/* Echo.java", "lh work echo.py --deploy"):
        reader.follow(Block("", "sh", command))
    with reader.client() as client:
        results = {cells[0]: client.start(f"echo{row}").result(timeout=60) for row, cells in enumerate(rows)}
    assert results == dict.fromkeys(VALUES, "equal")
