"""Output for terminals: colours, widths, character sets, and protection from control characters in users' text."""

from __future__ import annotations

import io
import json
import re

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._cli.display.output import CommandResult, FieldList, Table, print_result, to_json
from littlehorse._runs.display.terminal import Screen, columns, one_line, problem, status, visible, wrap
from littlehorse._runs.display.tree import Branch
from littlehorse._values.readers.durations import after, duration_text
from littlehorse.model import TenantId

EVIL = "\x1b[2J\x1b]0;owned\x07 \x9b31m \u202egnp.exe \r\x00\ud800"
OBEYED = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
COLOURS = Screen(width=80, has_colours=True)


class Terminal(io.StringIO):
    """A stream that reports that it is a terminal."""

    encoding = "utf-8"  # type: ignore[assignment]

    def isatty(self) -> bool:
        return True


def test_control_characters_of_users_are_escaped() -> None:
    """Escape sequences, bidirectional marks and similar characters are escaped in every block."""
    assert visible("Grüße 👩‍🚀\n") == "Grüße 👩‍🚀\n"
    blocks = [
        Table(["NAME", "STATUS", "ERROR"], [[EVIL, EVIL, EVIL]]).render(),
        FieldList([("Name", EVIL), ("Status", EVIL)]).render(),
        Branch(visible(EVIL)).render(),
        one_line(EVIL),
    ]
    for block in blocks:
        assert r"\x1b[2J" in block
        assert not OBEYED.search(block)


def test_json_escapes_control_characters(capsys: pytest.CaptureFixture[str]) -> None:
    """08/K-2: control characters get JSON escapes, so the value stays the same; other characters are unchanged."""
    id = EVIL.replace("\ud800", "") + "Grüße"
    text = to_json(TenantId(id=id))
    assert not OBEYED.search(text)
    assert "Grüße" in text
    assert json.loads(text) == {"id": id}


@pytest.mark.parametrize("form", ["table", "json"])
def test_an_output_whose_encoding_lacks_a_character(monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    """The character is escaped; the command does not fail."""
    stream = io.TextIOWrapper(io.BytesIO(), encoding="ascii")
    monkeypatch.setattr("sys.stdout", stream)
    print_result(CommandResult(TenantId(id="Grüße"), [FieldList([("Id", "Grüße")])]), form)
    stream.flush()
    written = stream.buffer.getvalue().decode("ascii")  # type: ignore[attr-defined]
    assert written == ("Id  Gr\\xfc\\xdfe\n" if form == "table" else '{\n  "id": "Gr\\u00fc\\u00dfe"\n}\n')


def test_colours_are_for_terminals_only() -> None:
    """NO_COLOR (no-color.org) and terminals without colours are respected."""
    environment = {"TERM": "xterm", "LANG": "de_DE.UTF-8"}
    assert Screen.of(Terminal(), environment).has_colours
    assert not Screen.of(Terminal(), {**environment, "NO_COLOR": "1"}).has_colours
    assert not Screen.of(Terminal(), {**environment, "TERM": "dumb"}).has_colours
    assert Screen.of(io.StringIO(), environment) == Screen()
    table = Table(["NAME", "STATUS"], [["a", "ERROR"], ["bb", "COMPLETED"]])
    assert "\x1b" not in table.render()
    assert "\x1b[31mfailed\x1b[0m" in table.render(COLOURS)
    assert re.sub(r"\x1b\[\d+m", "", table.render(COLOURS)) == table.render()
    assert f"{status('RUNNING')} {problem('a')}" not in ("running a", "")


def test_a_terminal_with_ascii_only() -> None:
    """Lines are drawn with ASCII characters, and other characters are escaped."""
    screen = Screen.of(Terminal(), {"LC_ALL": "C", "LANG": "de_DE.UTF-8"})
    tree = Branch("é")
    tree.add("a").add("b")
    tree.add("c")
    assert tree.render(screen).splitlines() == ["\\xe9", "|- a", "|  `- b", "`- c"]
    assert not Screen.of(Terminal(), {"LANG": "de_DE.UTF-8"}).is_ascii


def test_a_table_on_a_narrow_terminal() -> None:
    """Text columns are truncated first, ids and statuses never. If that is not enough, each row becomes a block."""
    guid = "0123456789abcdef0123456789abcdef"
    table = Table(["WF RUN", "STATUS", "ERROR"], [[guid, "ERROR", "the bank does not answer"]] * 2)
    lines = table.render(Screen(width=60)).splitlines()
    assert lines[1] == f"{guid}  failed  the bank does not…"
    assert max(map(len, lines)) <= 60
    blocks = table.render(Screen(width=45)).split("\n\n")
    assert blocks[0].splitlines() == [f"RUN     {guid}", "STATUS  failed", "ERROR   the bank does not answer"]
    assert table.render(Screen(width=45)).count(guid) == 2


def test_ids_are_never_truncated() -> None:
    """Ids of child runs contain those of their parents, and people copy them."""
    id = "_".join(["0123456789abcdef0123456789abcdef"] * 3)
    assert id in Table(["WF RUN"], [[id]]).render()


def test_a_tree_on_a_narrow_terminal() -> None:
    """Long lines wrap, and the lines of the tree continue beside them."""
    tree = Branch("top")
    tree.add("one two three four five six seven").add("x")
    tree.add("last")
    assert tree.render(Screen(width=28)).splitlines() == [
        "top",
        "├─ one two three four five",
        "│  │  six seven",
        "│  └─ x",
        "└─ last",
    ]


def test_a_wrapped_line_with_colours() -> None:
    """The lines of the tree keep their own colour, and the wrapped parts their indentation."""
    tree = Branch("top")
    tree.add(problem("  one two three four five six seven"))
    tree.add("last")
    assert tree.render(Screen(width=28, has_colours=True)).splitlines()[1:3] == [
        "├─ \x1b[31m  one two three four\x1b[0m",
        "│     \x1b[31m  five six seven\x1b[0m",
    ]


def test_wide_characters_take_two_columns() -> None:
    """For example, Japanese columns are aligned."""
    assert [columns(text) for text in ("ab", "日本", "e\u0301")] == [2, 4, 1]
    assert wrap("日本日本", 5) == ["日本", "日本"]
    assert Table(["A", "B"], [["日本", "x"], ["abcd", "x"]]).render().splitlines()[1:] == ["日本  x", "abcd  x"]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0 ms"),
        (0.00042, "0.4 ms"),
        (0.019, "19 ms"),
        (0.9996, "1 s"),
        (1.256, "1.26 s"),
        (12.34, "12.3 s"),
        (20.004, "20 s"),
        (59.97, "1 min"),
        (185, "3 min 5 s"),
        (7230, "2 h"),
        (3600 * 52, "2 d 4 h"),
    ],
)
def test_durations_have_significant_digits(seconds: float, text: str) -> None:
    """Half a millisecond is not 0.000 s, and two days are not 187265.123 s."""
    assert duration_text(seconds) == text


def test_a_time_before_the_start() -> None:
    """05/E-19."""
    assert after(Timestamp(seconds=100), Timestamp(seconds=30)) == "-1 min 10 s"
    assert after(Timestamp(seconds=100), Timestamp(seconds=101)) == "+1 s"
