"""Every command has a noun and a verb, a description and an example, and keeps its alias."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from littlehorse._cli import grammar
from littlehorse._cli.command_table import build_parser
from littlehorse._cli.parser import Parser
from littlehorse.model import ERROR, HALTED, WfRunIdList
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]
# They have parsers of their own.
COMMANDS = {words: verb for words, verb in grammar.commands() if words not in ("server", "doctor")}


def leaves(parser: Parser, words: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the words of all commands that a parser accepts."""
    for word, below in parser.subcommands().items():
        yield from leaves(below, (*words, word))
    if not parser.subcommands():
        yield " ".join(words)


def test_the_help_lists_every_command_once() -> None:
    declared = [verb.alias or words for words, verb in grammar.commands()]
    assert len(declared) == len(set(declared)) > 130
    assert set(leaves(build_parser())) == {*declared, *(words for words, _ in grammar.commands())}


def test_both_spellings_of_each_example_mean_the_same() -> None:
    """Times are left out, since an age depends on the clock."""
    for words, verb in COMMANDS.items():
        meanings = []
        for spelling in (words, verb.alias or words):
            given = [*spelling.split(), *shlex.split(verb.example)]
            parsed = vars(build_parser(" ".join(given[:2])).parse_args(given))
            meanings.append({name: bool(it) if name in ("earliest", "latest") else it for name, it in parsed.items()})
        for meaning in meanings:
            function = meaning.pop("carry_out", None)  # some are closures
            meaning["code"] = getattr(getattr(function, "func", function), "__code__", None)
        assert meanings[0] == meanings[1], words
        assert meanings[0]["code"] is not None or words == "completion"


def test_each_help_has_a_description_and_an_example(lh: Lh) -> None:
    """Under its alias too, where the example shows the listed one."""
    for words, verb in COMMANDS.items():
        for spelling in {words, verb.alias or words}:
            usage, description, *_, example = lh(f"help {spelling}").out.split("\n\n")
            assert usage.startswith(f"usage: lh {spelling}")
            assert description[0].isupper(), spelling
            assert description.endswith("."), spelling
            assert example.startswith(f"example:\n  lh {words}")
    for words in ("server", "server start", "doctor"):
        assert f"example: lh {words}" in " ".join(lh(f"help {words}").out.split())


@pytest.mark.parametrize(
    ("command", "meant"),
    [
        ("retry order-1", "runs rescue"),
        ("terminate order-1", "runs cancel"),
        ("start order", "runs start"),
        ("signal order-1", "events send"),
        ("worker shop.py", "work"),
        ("workflow list", "workflows"),
        ("runs kill order-1", "cancel"),
        ("runs ls", "list"),
        ("schedules rm weekly", "delete"),
        ("runs list --status falied", "failed"),
        ("rusn list", "runs"),
        ("runs list --json", "-o json"),
        ("runs list --staus=failed", "--status"),
        ("restage order-1", None),
    ],
)
def test_a_suggestion_has_the_same_meaning(lh: Lh, command: str, meant: str | None) -> None:
    """A word that merely looks similar, such as `restore` or `halted`, is not suggested."""
    result = lh(command)
    assert result.exit_code == 2
    assert result.err.partition("Did you mean ")[2] == (f"{meant}?\n" if meant else "")


def test_a_status_may_be_written_as_on_the_dashboard(canned: CannedServer, lh: Lh) -> None:
    """Flags with `=` may precede the command."""
    canned.replies["SearchWfRun"] = WfRunIdList()
    assert lh("--output=json runs search --status failed").out.startswith("{")
    assert lh("search wf-run --status Stopped").exit_code == 0
    assert [request.status for request in canned.requests("SearchWfRun")] == [ERROR, HALTED]


def test_a_closed_pipe_is_no_error() -> None:
    """As in `lh completion zsh | head`."""
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer) as pipe:
        command = [sys.executable, "-m", "littlehorse._cli.main", "completion", "zsh"]
        done = subprocess.run(command, stdout=pipe, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
