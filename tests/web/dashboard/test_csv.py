"""Text stays text when LibreOffice opens a table, with any separator."""

from __future__ import annotations

import csv
import io
import random
import shutil
import subprocess
from pathlib import Path
from xml.etree import ElementTree

import pytest

from littlehorse._text.csv_table import csv_table

TEXTS = [
    "007", "1E5", "1e-5", "3-4", "12/2026", "1,500", "1.500,50", "1 000", "1'000", "(5)", "5-", "5%", "$5", "5 €", "¥5",
    "1 1/2", ".5", "１２３", "٣", "0x1F", "Mar 1", "March 1, 2026", "1 Mar", "1. März 2026", "Mai 26", "SEPT2",
    "Dec-26", "Mon Dec 28 2026", "2026-12-26T10:00:00Z", "10:30", "10:30 PM", "5 am", "12/26/2026 1:00 AM", "TRUE",
    "false", "WAHR", "#N/A", "=1+1", "+1", "-1", "@A1", " =1+1", " 5 ", "Ann;=1+1;", 'a;"=1+1', "a,b;=1+1",
    "a; -5;+6;@x", "a;b", "order-4711", 'say "hi"', "Mo 28.12.2026", "lun. 28 déc. 2026",
]  # fmt: skip
UNQUOTABLE = ["a\t=1+1\t", "a\n=1+1\n", "a\r=1+1;", "a;=1+1;" + "x" * 300]
TABLE, OFFICE = (f"{{urn:oasis:names:tc:opendocument:xmlns:{name}:1.0}}" for name in ("table", "office"))


def generated(pieces: list[str], count: int) -> list[str]:
    """Returns texts of up to five pieces."""
    chance = random.Random(1)
    return ["".join(chance.choices(pieces, k=chance.randint(1, 5))) for _ in range(count)]


@pytest.mark.parametrize("separator", ";\t")
def test_no_separator_reveals_a_formula(separator: str) -> None:
    """A spreadsheet that expects another separator splits a row at other places, and overlooks the quotes.

    See 08/E-1438.
    """
    texts = [*TEXTS, *UNQUOTABLE, *generated([*';\t\n\r" ,a', "=1+1", "-1", "@a"], 3000)]
    for text in texts:
        rows = csv.reader(io.StringIO(csv_table(["id", "text"], [["a", text]]), newline=""), delimiter=separator)
        assert not [cell for row in rows for cell in row if cell.lstrip(" ").startswith(tuple("=+-@"))], text


def open_in_libreoffice(table: str, folder: Path, language: int) -> list[list[ElementTree.Element]]:
    """Returns the cells of each row, with formulas evaluated and dates and special numbers detected."""
    if shutil.which("soffice") is None:
        pytest.skip("LibreOffice is not here: the Debian package is libreoffice-calc-nogui")
    (folder / "runs.csv").write_text(table, "utf-8", newline="")
    options = f"--infilter=CSV:44,34,76,1,,{language},false,true"
    profile = f"-env:UserInstallation={(folder / 'profile').as_uri()}"
    command = ["soffice", profile, "--headless", options, "--convert-to", "fods", "runs.csv"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    return [list(row) for row in ElementTree.parse(folder / "runs.fods").iter(f"{TABLE}table-row")]


@pytest.mark.slow
@pytest.mark.parametrize("language", [1033, 1031], ids=["English", "German"])
def test_libreoffice_keeps_every_text(tmp_path: Path, language: int) -> None:
    """The last row is not protected, and shows that LibreOffice converts."""
    pieces = ["1", "12", "2026", *" -/.,:%$()eET", "Mar", "may", "PM", "x"]
    texts = [text for text in (*TEXTS, *generated(pieces, 3000)) if text.strip()]
    rows = open_in_libreoffice(csv_table(["text"], [[text] for text in texts]) + "2026-03-01\r\n", tmp_path, language)
    *cells, unprotected = (
        row[0] for row in rows[1:] if row[0].get(f"{OFFICE}value-type") or row[0].get(f"{TABLE}formula")
    )
    assert unprotected.get(f"{OFFICE}value-type") == "date"
    for text, cell in zip(texts, cells, strict=True):
        assert cell.get(f"{OFFICE}value-type") == "string", text
        assert "".join("".join(cell.itertext()).split()) == "".join(text.split())
