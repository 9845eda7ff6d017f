"""Every command of `lh` that a message or a page names exists, has those flags, and has its current spelling."""

from __future__ import annotations

import ast
import functools
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse._cli import grammar
from littlehorse._cli.command_table import build_parser
from littlehorse._cli.parser import Parser

ROOT = Path(__file__).resolve().parents[3]
# The rest of a command ends at a quotation mark of Markdown, a comment, a pipe, or the end of a clause.
_MENTION = re.compile(r"(?P<quote>`)?(?<![\w.$-])lh (?P<rest>[a-z][^`\n#|;&)]*?)(?=[`\n#|;&)]|[,.:] | lh |$)")
_FLAG = re.compile(r"(?<![\w='\"-])--[a-z][\w-]*")
# Their parsers belong to the server.
_OWN_PARSERS = ("server", "doctor")


@functools.cache
def root_parser() -> Parser:
    """Returns the parser of all commands."""
    return build_parser()


def mistakes(text: str) -> Iterator[str]:
    """Yields the wrong commands in a text. Without quotation marks, `lh` may be the subject of a sentence."""
    listed = [words.split() for words, _ in grammar.commands()]
    for mention in _MENTION.finditer(text):
        words = mention["rest"].removeprefix("help ").split()
        if words[0] == "help" or words[0].isupper() or words[0] in _OWN_PARSERS:
            continue
        if words[0] not in root_parser().subcommands() and not mention["quote"]:
            continue
        command = next((it for it in listed if it == words[: len(it)]), None)
        if command is None:
            is_noun = any(it[0] == words[0] for it in listed) and not re.match("[a-z]", "".join(words[1:2]))
            if not is_noun:
                yield f"lh {mention['rest']}"
            continue
        parser = functools.reduce(lambda above, word: above.subcommands()[word], command, root_parser())
        if set(_FLAG.findall(mention["rest"])) - parser._option_string_actions.keys():
            yield f"lh {mention['rest']}"


def strings(source: str) -> Iterator[str]:
    """Yields the strings of a module, without docstrings. `X` stands for the values in an f-string."""
    pending: list[ast.AST] = [ast.parse(source)]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.JoinedStr):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "X" for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value
        elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
            pending += ast.iter_child_nodes(node)


def test_messages_name_current_commands() -> None:
    """Those of the command line, the SDK and the server."""
    package = ROOT / "python" / "littlehorse"
    sources = {path.relative_to(package).as_posix(): path.read_text("utf-8") for path in package.rglob("*.py")}
    found = {
        (command, name)
        for name, source in sources.items()
        if re.search(r"\blh ", source)
        for text in strings(source)
        for command in mistakes(text)
    }
    assert not found


def test_pages_name_current_commands() -> None:
    """Except the specification, the decisions, the changelog, and the passages about other spellings."""
    patterns = ("*.md", "docs/**/*.md", "examples/*/*.md", "deploy/**/*.md", "python/*/web/dashboard/web/src/**/*.tsx")
    pages = [path for pattern in patterns for path in ROOT.glob(pattern)]
    found = {
        (command, path.relative_to(ROOT).as_posix())
        for path in pages
        if path.parent.name not in ("spec", "decisions") and path.name != "CHANGELOG.md"
        for command in mistakes(path.read_text("utf-8").partition("\n## Other spellings")[0])
    }
    assert len(pages) > 100
    assert found <= {("lh get wf-run", "docs/compatibility/from-littlehorse.md")}


@pytest.mark.parametrize(
    "text",
    [
        "Next: lh get wf-run X",
        "See `lh repair`.",
        "`lh runs halt X` stops it",
        "`lh launch X`",
        ".venv/bin/lh runs list --state failed",
    ],
)
def test_wrong_commands_are_found(text: str) -> None:
    """Earlier spellings, unknown words and unknown flags."""
    assert len(list(mistakes(f"lh sends it. `lh runs`, `lh help runs stop`, lh runs list --limit 2\n{text}"))) == 1
