"""`lh completion`: generates a shell script that contains all commands and flags.

Tab starts a program only for the name of a workflow, a task, a run or an input.
"""

from __future__ import annotations

import argparse
import shlex

from littlehorse._cli.parser import Parser
from littlehorse._runs.display.statuses import typed_status

_HOW_TO_LOAD = {
    "bash": "source <(lh completion bash)      # in ~/.bashrc",
    "zsh": "source <(lh completion zsh)       # in ~/.zshrc, after compinit",
    "fish": "lh completion fish | source       # in ~/.config/fish/config.fish",
}
_TAKES_FILES = ("FILE", "JSON|FILE", "FILE.py|MODULE", "FILE.py|MODULE[:NAME]", "DIR")
_TAKES_NAMES = ("WORKFLOW", "TASK", "RUN")
NAMES_COMMAND = "__names"
"""The hidden command that prints the names of workflows, tasks, runs or inputs (`_cli/completion_names.py`)."""

# Unlike shtab's, this also works after `--flag=`.
_FISH_FILES = "(__fish_complete_path (commandline -ct | string replace -r -- '^--[^=]*=' ''))"
# Bash splits words at `=` and replaces only the last part, which shtab does not expect.
_BASH_ENTRY = r"""
_lh() {
    local line=${COMP_LINE:0:COMP_POINT} COMP_WORDS COMP_CWORD
    while [[ $line =~ (.*\ --[a-z-]+)=(.*) ]]; do line="${BASH_REMATCH[1]} ${BASH_REMATCH[2]}"; done
    read -ra COMP_WORDS <<< "$line"
    [[ $line == *' ' ]] && COMP_WORDS+=("")
    COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
    _shtab_lh
    if [[ ${COMPREPLY[0]} == *= ]]; then compopt -o nospace 2>/dev/null; else COMPREPLY=("${COMPREPLY[@]#*=}"); fi
}
complete -o bashdefault -F _lh lh"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh completion`."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = "How to load it:\n" + "\n".join(f"  {line}" for line in _HOW_TO_LOAD.values())
    parser.add_argument("shell", choices=tuple(_HOW_TO_LOAD), metavar="SHELL", help="bash, zsh or fish")


def script(shell: str, parser: Parser) -> str:
    """Returns the script of this shell for everything that the parser accepts. It changes the parser."""
    import shtab  # every command of `lh` imports this module

    # These two commands have parsers of their own, which are not loaded here.
    parser.subcommands()["server"].add_subparsers().add_parser("start", help="start a server")
    parser.subcommands()["doctor"].add_argument("directory", metavar="DIR")
    _annotate(parser, shell)
    text = shtab.complete(parser, shell)
    if shell == "zsh":  # shtab's script registers itself only inside `eval`
        return f"eval {shlex.quote(text)}"
    return text + _BASH_ENTRY if shell == "bash" else text


def _annotate(parser: Parser, shell: str) -> None:
    """Tells shtab what the arguments of a command and its subcommands take."""
    import shtab

    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            action.help = None  # `lh --help` has a list of its own
        elif action.choices:
            action.choices = [typed_status(str(choice)) for choice in action.choices]
        elif action.metavar in _TAKES_FILES:
            vars(action)["complete"] = shtab.FILE | {"fish": _FISH_FILES}
        elif action.metavar in _TAKES_NAMES:
            vars(action)["complete"] = _names(str(action.metavar))
        elif "--var" in action.option_strings and "--input" in parser._option_string_actions:
            vars(action)["complete"] = _names("INPUT")
        if shell == "zsh" and action.nargs != 0:
            action.metavar = None  # a colon in it would end the description
            action.option_strings = [f"{flag}=" if flag[1] == "-" else flag for flag in action.option_strings]
    for below in parser.subcommands().values():
        _annotate(below, shell)


def _names(kind: str) -> dict[str, object]:
    """Returns shtab's description of an argument whose values the server knows."""
    function, ask = f"_lh_names_{kind}", f"lh {NAMES_COMMAND} {kind}"
    is_input = kind == "INPUT"  # it depends on the workflow, so it gets the whole line
    bash, zsh, fish = ("${COMP_WORDS[*]}", "$LBUFFER", "-cp") if is_input else ("$1", "$PREFIX", "-ct")
    suffix = "-S '' " if is_input else ""
    return {
        "bash": function,
        "zsh": function,
        "fish": f"({ask} (commandline {fish}) 2>/dev/null)",
        "preamble": {
            "bash": f'{function}() {{ {ask} "{bash}" 2>/dev/null; }}',
            "zsh": f'{function}() {{ compadd {suffix}-- $({ask} "{zsh}" 2>/dev/null) }}',
        },
    }
