"""Released names keep their meaning, unless the changelog has a step for them."""

import re
from collections.abc import Container
from typing import Any

import pytest

from tests.contract.test_published_names import accepts
from tests.released.names import RELEASED, make_targets, names, read
from tests.support.driver import ROOT

# Values of argparse's `nargs`, with those that accept the same and more.
ALSO_TAKES = {None: ("?", "+", "*"), "?": ("*",), "+": ("*",)}

# Changes of names that the manual never showed, each with its reason; cleared when a release renews `names.txt`.
DECIDED = {
    "import littlehorse.config.first_available": "an import that the module no longer needs",
    "function littlehorse.worker.TaskWorkerHealthReason": "Python 3.12 has changed the signature of every Enum",
    "function littlehorse.workflow.NodeCase": "Python 3.12 has changed the signature of every Enum",
}


def is_compatible(kind: str, now: Any, then: Any) -> bool:
    """Returns whether every valid use of the released name is still valid."""
    if kind in ("function", "coroutine"):
        return then is None or accepts(now, then)  # later versions of Python know the signatures of more built-ins
    if kind == "class":
        return set(then["bases"]) <= set(now["bases"]) and set(then["attributes"]) <= set(now["attributes"])
    if kind in ("flag", "argument"):
        choices = then["choices"] is None or set(then["choices"]) <= set(now["choices"] or then["choices"])
        takes = now["takes"] in (then["takes"], *ALSO_TAKES.get(then["takes"], ()))
        if then["required"]:  # so its default was never used
            return takes and choices
        return takes and choices and now["default"] == then["default"] and not now["required"]
    return True


def broken(now: dict[str, Any], then: dict[str, Any], known: Container[str] = ()) -> list[str]:
    """Returns names that were removed or changed, and new required arguments of existing commands.

    `known` has further released names, whose changes are excused.
    """
    found = []
    for name, definition in then.items():
        kind = name.partition(" ")[0]
        if name not in now:
            found.append(f"gone: {name}")
        elif not is_compatible(kind, now[name], definition):
            found.append(f"changed: {name}: {definition} -> {now[name]}")
    for name, definition in now.items():
        kind, _, rest = name.partition(" ")
        is_new = name not in then and name not in known and f"command {rest.rpartition(' ')[0]}" in then
        if is_new and kind in ("flag", "argument") and definition["required"]:
            found.append(f"needed now: {name}")
    return found


def code_in_next_changes() -> list[str]:
    """Returns the code spans of the changelog's first section."""
    section = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1]
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", section)]


def is_mentioned(name: str, spans: list[str], now: dict[str, Any]) -> bool:
    """Returns whether these code spans show a name, or the removed command to which it belongs."""
    kind, _, rest = name.partition(" ")
    words = rest.split()
    shown = [name if kind == "make" else re.split(r"[. ]", rest)[-1]]
    if kind in ("command", "flag", "argument"):
        command = words if kind == "command" else words[:-1]
        beginnings = [" ".join(command[:length]) for length in range(2, len(command) + 1)]
        removed = [it for it in beginnings if f"command {it}" not in now]
        shown = removed or ([words[-1]] if kind == "flag" else beginnings[-1:])
    return any(re.search(rf"(?<![\w-]){re.escape(text)}(?![\w-])", span) for text in shown for span in spans)


def test_released_names_stay() -> None:
    """Python names, parameters and defaults, `lh` with its flags, settings, RPCs; 09/PY-1."""
    then = read(RELEASED)
    assert len(then) > 1000
    now = names() | {f"make {target}": None for target in make_targets()}
    assert DECIDED.keys() <= then.keys()
    spans = code_in_next_changes()
    promised = {name: it for name, it in then.items() if name not in DECIDED and not is_mentioned(name, spans, now)}
    assert broken(now, promised, known=then.keys()) == []


@pytest.mark.parametrize(
    ("name", "span", "is_excused"),
    [
        ("flag lh runs rescue --skip", "--skip", True),
        ("flag lh runs rescue --skip", "lh runs rescue --skip-own", False),
        ("flag lh repair rescue --rate", "lh repair", True),
        ("command lh repair rescue", "lh repairs rescue", False),
        ("command lh runs stop", "lh runs", False),
        ("function littlehorse.client.Run.send_event", "run.send_event(key=)", True),
        ("function littlehorse.client.Run.send", "run.send_event(key=)", False),
    ],
)
def test_the_changelog_excuses_only_what_it_names(name: str, span: str, is_excused: bool) -> None:
    """Neither a longer name nor a command that still exists counts."""
    assert is_mentioned(name, [span], dict.fromkeys(["command lh runs", "command lh runs rescue"])) == is_excused


FLAG: dict[str, Any] = {"takes": None, "choices": ["a", "b"], "default": "a", "required": False}
PARAMETER = ["wait", "POSITIONAL_OR_KEYWORD", "1"]


@pytest.mark.parametrize(
    ("now", "then"),
    [
        ({}, {"rpc RunWf": None}),
        ({"flag lh run -a": FLAG | {"default": "b"}}, {"flag lh run -a": FLAG}),
        ({"flag lh run -a": FLAG | {"choices": ["a"]}}, {"flag lh run -a": FLAG}),
        ({"flag lh run -a": FLAG | {"required": True}}, {"flag lh run -a": FLAG}),
        ({"command lh run": None, "flag lh run -b": FLAG | {"required": True}}, {"command lh run": None}),
        ({"function f": []}, {"function f": [PARAMETER]}),
        ({"function f": [["wait", "POSITIONAL_OR_KEYWORD", "2"]]}, {"function f": [PARAMETER]}),
        ({"function f": [PARAMETER, ["more", "POSITIONAL_OR_KEYWORD", None]]}, {"function f": [PARAMETER]}),
        ({"class C": {"bases": [], "attributes": []}}, {"class C": {"bases": ["Exception"], "attributes": []}}),
    ],
)
def test_incompatible_changes_are_found(now: dict[str, Any], then: dict[str, Any]) -> None:
    """Each of these changes would break a working program or script."""
    assert len(broken(now, then)) == 1


def test_additions_are_compatible() -> None:
    """A new name, a parameter with a default, another choice."""
    then = {"command lh run": None, "flag lh run -a": FLAG, "function f": [PARAMETER]}
    more = ["more", "POSITIONAL_OR_KEYWORD", "None"]
    choices = {"choices": ["a", "b", "c"]}
    now = {
        "command lh run": None,
        "flag lh run -a": FLAG | choices,
        "flag lh run -b": FLAG,
        "function f": [PARAMETER, more],
        "rpc New": None,
    }
    assert broken(now, then) == []
