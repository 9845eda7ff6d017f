"""Only `runs/fallback` reads meaning out of a message or a generated name. Other modules read stored facts."""

from __future__ import annotations

import re

import pytest

from tests.tidy.source import relative, text, tracked

FALLBACK = "python/littlehorse/runs/fallback/"
# These lines read the texts of gRPC's own library, which has no other way to say that a call was never sent.
ALLOWED = ("startswith(NOT_SENT)",)
# A worker recognises its own reports by a constant: the contract's attempt has no other field for that.
OWN_REPORTS = "python/littlehorse/worker/hand_back.py"

_TEXT = r"(?:details\(\)|\.(?:error_|last_)?message\b|\.told\b|\.node_name\b|\.thread_spec_name\b)"
_READING = re.compile(
    "|".join(
        (
            rf'{_TEXT}(?: or "")?\)?\.(?:startswith|endswith|removeprefix|removesuffix|r?partition|r?split)\(',
            rf'(?:"|\b[A-Z_]{{3,}}|{_TEXT}) (?:not )?in \(?[\w.\[\]-]*{_TEXT}',
            r'(?:details\(\)|\.(?:error_|last_)?message) [=!]= (?:"[^"]|[A-Z_]{3,}\b)',
            rf"\.(?:match|fullmatch|search|findall|sub)\([^()]*{_TEXT}",
            # The server's own phrases, and the parts of generated names.
            r"(?:with\(|prefix\(|suffix\(|partition\(|compile\()r?f?[\"'][^\"']*"
            r"(?:Child WfRun|Child thread|Task execution|The WfRun|Couldn't find|-INTERNAL|-TASK|_on-|-branch-)",
            r"with\(OF_|\bOF_[A-Z_]+ in ",
        )
    )
)
_HINTS = ("details()", "message", ".told", "_name", "OF_", "with(", "fix(", "partition(", "compile(")


def reads_a_text(line: str) -> bool:
    """Returns whether a line of Python matches a message or a generated name."""
    return any(it in line for it in _HINTS) and bool(_READING.search(line)) and not any(it in line for it in ALLOWED)


@pytest.mark.parametrize(
    "line",
    [
        'if "frozen Variable" in (error.details() or ""):',
        "if thread.error_message.startswith(_CANCELLED):",
        'found = _MISSING.fullmatch(error.details() or "")',
        "if conflict.message == SENT_BEFORE:",
        'return name.endswith("-INTERNAL")',
        'number = node.node_name.partition("-")[0]',
    ],
)
def test_the_check_finds_each_form(line: str) -> None:
    assert reads_a_text(line)


def test_only_the_fallback_reads_messages_and_generated_names() -> None:
    """Store the fact in the outcome of the run, the source of the WfSpec or the reason of the refusal instead."""
    found = [
        f"{name}:{number}: {line.strip()}"
        for path in tracked(".py")
        if (name := relative(path)).startswith("python/littlehorse/") and not name.startswith((FALLBACK, OWN_REPORTS))
        for number, line in enumerate(text(path).splitlines(), 1)
        if reads_a_text(line)
    ]
    assert not found, "\n".join(found)
