"""Released names keep their meaning; new ones may be added."""

from typing import Any

import pytest

from littlehorse._cli.command_table import build_parser
from littlehorse._cli.parser import LATER_FLAGS
from tests.contract.test_published_names import accepts
from tests.released.names import RELEASED, make_targets, names, read

# Values of argparse's `nargs`, with those that accept the same and more.
ALSO_TAKES = {None: ("?", "+", "*"), "?": ("*",), "+": ("*",)}

# Deliberate changes, each with its reason; cleared when a release renews `names.txt`.
DECIDED: dict[str, str] = {}


def is_compatible(kind: str, now: Any, then: Any) -> bool:
    """Returns whether every valid use of the released name is still valid."""
    if kind in ("function", "coroutine"):
        return accepts(now, then)
    if kind == "class":
        return set(then["bases"]) <= set(now["bases"]) and set(then["attributes"]) <= set(now["attributes"])
    if kind in ("flag", "argument"):
        choices = then["choices"] is None or set(then["choices"]) <= set(now["choices"] or then["choices"])
        takes = now["takes"] in (then["takes"], *ALSO_TAKES.get(then["takes"], ()))
        if then["required"]:  # so its default was never used
            return takes and choices
        return takes and choices and now["default"] == then["default"] and not now["required"]
    return True


def broken(now: dict[str, Any], then: dict[str, Any]) -> list[str]:
    """Returns names that were removed or changed, and new required arguments of existing commands."""
    found = []
    for name, definition in then.items():
        kind = name.partition(" ")[0]
        if name not in now:
            found.append(f"gone: {name}")
        elif not is_compatible(kind, now[name], definition):
            found.append(f"changed: {name}: {definition} -> {now[name]}")
    for name, definition in now.items():
        kind, _, rest = name.partition(" ")
        is_new = name not in then and f"command {rest.rpartition(' ')[0]}" in then
        if is_new and kind in ("flag", "argument") and definition["required"]:
            found.append(f"needed now: {name}")
        if is_new and kind == "flag" and takes_an_abbreviation(name, then):
            found.append(f"makes an abbreviation ambiguous, unless it is in LATER_FLAGS: {name}")
    return found


def takes_an_abbreviation(name: str, then: dict[str, Any]) -> bool:
    """Returns whether a new flag begins with an abbreviation that selects exactly one released flag of its command."""
    command, _, flag = name.rpartition(" ")
    released = [it.rpartition(" ")[2] for it in then if it.startswith(f"{command} --")]
    abbreviations = [flag[:length] for length in range(len("--x"), len(flag) + 1)]
    unambiguous = [short for short in abbreviations if sum(it.startswith(short) for it in released) == 1]
    return flag not in LATER_FLAGS and any(short not in released for short in unambiguous)


def test_released_names_stay() -> None:
    """Python names, parameters and defaults, `lh` with its flags, settings, RPCs; 09/PY-1."""
    then = read(RELEASED)
    assert len(then) > 1000
    now = names() | {f"make {target}": None for target in make_targets()}
    assert DECIDED.keys() <= then.keys()
    assert broken(now, {name: definition for name, definition in then.items() if name not in DECIDED}) == []
    assert DECIDED.keys() <= now.keys(), "a decided change keeps the name"


@pytest.mark.parametrize(
    ("short", "whole"),
    [
        ("runs rescue a --o json", "runs rescue a --output json"),
        ("runs rescue a --sk", "runs rescue a --skip"),
        ("runs list order --e=2026-01-01", "runs list order --earliest=2026-01-01"),
        ("runs rescue a --ov", "runs rescue a --override-signatures"),
    ],
)
def test_released_abbreviations_stay(short: str, whole: str) -> None:
    """A flag that a command has gained since does not make them ambiguous, and can be abbreviated itself."""
    parser = build_parser()
    assert parser.parse_args(short.split()) == parser.parse_args(whole.split())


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
        (
            {"command lh run": None, "flag lh run --all": FLAG, "flag lh run --any": FLAG},
            {"command lh run": None, "flag lh run --all": FLAG},
        ),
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
