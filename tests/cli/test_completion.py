"""Completion scripts, in every shell that is installed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.conftest import Result
from tests.support.variants import variants

Lh = Callable[[str], Result]

# What is typed -> what the Tab key completes.
CASES = {
    "lh s": ["schedule", "schedules", "search", "server", "signatures", "steps", "stop", "structs"],
    "lh runs re": ["rerun", "rescue", "result", "resume", "retry-now"],
    "lh runs list --status sto": ["stopped", "stopping"],
    "lh server ": ["start"],
    "lh get wf-s": ["wf-spec"],
    "lh search wf-run order --st": ["--status"],
    "lh tasks search charge --status t": ["timed-out"],
    "lh run order -o ": ["json", "table"],
    "lh run order --id ": [],
    "lh contexts ": ["add", "list", "remove", "use"],
    "lh login --d": ["--device"],
    "lh completion ": ["bash", "fish", "zsh"],
}
GREETING = """
from typing import Literal
from littlehorse.durable import task, workflow
@task
def wave() -> None: ...
@workflow
async def greeting(tone: Literal["warm", "cool"] = "warm") -> None: ...
"""
BASH = """
source "$1"; shift
for line in "$@"; do
    COMP_LINE=$line COMP_POINT=${#line}
    COMPREPLY=(); _lh; echo "${COMPREPLY[*]}"
done
"""
# Its completion works only in the line editor, so a second shell gets the keys through a terminal.
ZSH = """
script=${1:A}; shift
cat > $script.setup <<'END'
autoload -U compinit; compinit -D -u
compadd() {
    local -a hits
    (( ${@[(I)-[OAD]]} )) || { builtin compadd -O hits "$@"; offered+=($hits) }
    builtin compadd "$@"
}
record() { offered=(); zle complete-word; print -r -- ${(u)offered} >> $script.out; BUFFER= }
zle -N record; bindkey '^I' record; unsetopt autolist
source $script
END
zmodload zsh/zpty
zpty shell zsh -f -i
zpty -w shell "script=$script; source $script.setup"
for line in "$@"; do zpty -wn shell "$line"$'\\t'; done
zpty -w shell exit
zpty -r shell > /dev/null
cat $script.out
"""
FISH = """
source $argv[1]
for line in $argv[2..-1]
    set offered (complete -C $line | string replace -r '\\t.*' '')
    echo "$offered"
end
"""
SHELLS = {"bash": (["bash", "-c", BASH, "bash"]), "zsh": ["zsh", "-fc", ZSH, "zsh"], "fish": ["fish", "-c", FISH]}


@pytest.mark.parametrize("shell", SHELLS)
def test_the_tab_key_knows_commands_and_flags(shell: str, lh: Lh, tmp_path: Path) -> None:
    """For these, the script starts no program."""
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    result = lh(f"completion {shell}")
    assert result.exit_code == 0, result.err
    script = tmp_path / "script"
    script.write_text(result.out)
    done = subprocess.run([*SHELLS[shell], script, *CASES], capture_output=True, text=True, check=True, timeout=60)
    assert done.stderr == ""
    offered = [sorted(word.removesuffix("=") for word in line.split()) for line in done.stdout.splitlines()]
    assert offered == list(CASES.values())


@pytest.mark.parametrize("shell", variants(SHELLS, quick=["bash"]))
def test_the_tab_key_asks_the_server_for_names(shell: str, real_lh: Lh, tmp_path: Path) -> None:
    """Also after a declared spelling, and for the inputs of a workflow (03/E-1278)."""
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    (tmp_path / f"greet_{shell}.py").write_text(GREETING)
    assert real_lh(f"deploy {tmp_path}/greet_{shell}.py").exit_code == 0
    assert real_lh(f"runs start greeting --id {shell}-1 --wait").exit_code == 0
    assert real_lh("runs list").exit_code == 0
    script = tmp_path / "script"
    script.write_text(real_lh(f"completion {shell}").out)
    cases = {"lh runs start gr": "greeting", "lh tasks start w": "wave", f"lh stop {shell}": f"{shell}-1"}
    # Bash replaces only the part after an equals sign.
    choice = "cool" if shell == "bash" else "tone=cool"
    cases |= {"lh runs start greeting --var t": "tone=", "lh runs start greeting --id a --var tone=c": choice}
    path = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    done = subprocess.run([*SHELLS[shell], script, *cases], capture_output=True, text=True, env=path, timeout=100)
    assert (done.stderr, done.stdout.split()) == ("", list(cases.values()))


@pytest.mark.parametrize("shell", SHELLS)
def test_the_tab_key_completes_after_an_equals_sign(shell: str, lh: Lh, tmp_path: Path) -> None:
    """Bash passes `--status=fa` as three words."""
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    (tmp_path / "script").write_text(lh(f"completion {shell}").out)
    cases = {"lh runs list --status=fa": ["failed"], "lh runs list --output=": ["json", "table"]}
    (tmp_path / "small.json").touch()
    cases["lh runs start order --input=sm"] = ["small.json"]
    done = subprocess.run(
        [*SHELLS[shell], "./script", *cases], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    offered = [sorted(word.rpartition("=")[2] for word in line.split()) for line in done.stdout.splitlines()]
    assert offered == list(cases.values())


def test_an_unknown_shell(lh: Lh) -> None:
    """The error lists the supported shells."""
    result = lh("completion tcsh")
    assert (result.exit_code, "choose from 'bash', 'zsh', 'fish'" in result.err) == (2, True)
