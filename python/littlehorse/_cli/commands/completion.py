"""`lh completion`: generates a shell script that contains all commands and flags.

Tab starts a program only for the name of a workflow, a task or a run.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from dataclasses import dataclass, field

from littlehorse._cli.grammar import GROUPS
from littlehorse._runs.display.statuses import typed_status

SHELLS = ("bash", "zsh", "fish")
_HOW_TO_LOAD = {
    "bash": "source <(lh completion bash)      # in ~/.bashrc",
    "zsh": "source <(lh completion zsh)       # in ~/.zshrc, after compinit",
    "fish": "lh completion fish | source       # in ~/.config/fish/config.fish",
}
# Commands with parsers of their own, which are not loaded here.
_OTHER_COMMANDS = {"server": {"start": "start a server"}}
_TAKES_FILES = ("FILE", "JSON|FILE", "FILE.py|MODULE", "FILE.py|MODULE[:NAME]", "DIR")
_TAKES_NAMES = ("WORKFLOW", "TASK", "RUN")
NAMES_COMMAND = "__names"
"""The hidden command that prints the names of workflows, tasks, runs or inputs (`_cli/completion_names.py`)."""


@dataclass(slots=True)
class CompletionContext:
    """The possible continuations of a command such as `lh runs search`."""

    command: str
    words: dict[str, str] = field(default_factory=dict)
    flags: dict[str, str] = field(default_factory=dict)
    # The words that may follow a flag; empty if it takes any text, None if it takes a file name.
    values: dict[str, list[str] | None] = field(default_factory=dict)
    takes_files: bool = False
    # The command line that prints the names for its first argument, without the prefix; or empty.
    names: str = ""

    @property
    def takes_inputs(self) -> bool:
        """Whether its `--var` sets inputs of the workflow that it names."""
        return self.names.endswith("WORKFLOW") and "--var" in self.values and "--input" in self.values


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh completion`."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = "How to load it:\n" + "\n".join(f"  {line}" for line in _HOW_TO_LOAD.values())
    parser.add_argument("shell", choices=SHELLS, metavar="SHELL", help="bash, zsh or fish")


def script(shell: str, parser: argparse.ArgumentParser) -> str:
    """Returns the script of this shell for everything that the parser accepts."""
    contexts = list(_contexts("lh", parser))
    contexts[0].words = {first.name: first.summary for group in GROUPS.values() for first in group}
    return f"# {_HOW_TO_LOAD[shell]}\n" + {"bash": _bash, "zsh": _zsh, "fish": _fish}[shell](contexts)


def _contexts(command: str, parser: argparse.ArgumentParser) -> Iterator[CompletionContext]:
    context = CompletionContext(command)
    below: dict[str, argparse.ArgumentParser] = {}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            context.words = {chosen.dest: chosen.help or "" for chosen in action._choices_actions}
            below = action.choices
        elif action.option_strings:
            for flag in action.option_strings:
                context.flags[flag] = "" if action.help in (None, argparse.SUPPRESS) else str(action.help)
                if action.nargs != 0:
                    is_file = action.metavar in _TAKES_FILES
                    context.values[flag] = None if is_file else _choices(action)
        elif action.choices:
            context.words = dict.fromkeys(_choices(action), "")
        context.takes_files |= not action.option_strings and action.metavar in _TAKES_FILES
    first = next((action.metavar for action in parser._actions if not action.option_strings), None)
    context.names = f"lh {NAMES_COMMAND} {first}" if first in _TAKES_NAMES else ""
    yield context
    for name, parser_below in below.items():
        if name in _OTHER_COMMANDS:
            yield CompletionContext(f"{command} {name}", words=_OTHER_COMMANDS[name])
        elif name == "doctor":
            yield CompletionContext(f"{command} {name}", takes_files=True)
        else:
            yield from _contexts(f"{command} {name}", parser_below)


def _choices(action: argparse.Action) -> list[str]:
    return [typed_status(str(choice)) for choice in action.choices or ()]


def _values(contexts: list[CompletionContext]) -> dict[tuple[str, ...] | None, list[str]]:
    """Groups the flags that take the same values, each flag with its command."""
    found: dict[tuple[str, ...] | None, list[str]] = {}
    for context in contexts:
        for flag, values in context.values.items():
            found.setdefault(None if values is None else tuple(values), []).append(_quoted(f"{context.command} {flag}"))
    return found


def _commands(contexts: list[CompletionContext]) -> list[str]:
    return [context.command for context in contexts if context.command != "lh"]


def _with_inputs(contexts: list[CompletionContext], flag: str = "") -> list[str]:
    return [_quoted(context.command + flag) for context in contexts if context.takes_inputs]


def _bash(contexts: list[CompletionContext]) -> str:
    lines = [
        "_lh() {",
        '    local current="${COMP_WORDS[COMP_CWORD]}" previous="${COMP_WORDS[COMP_CWORD-1]}" place=lh word found=',
        # Bash splits `--flag=value` into three words.
        "    if [[ $current == = ]]; then current=",
        '    elif [[ $previous == = ]]; then previous="${COMP_WORDS[COMP_CWORD-2]}"; fi',
        '    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do',
        '        case "$place $word" in',
        f'            {"|".join(_quoted(command) for command in _commands(contexts))}) place="$place $word" ;;',
        "        esac",
        "    done",
        '    local line="${COMP_LINE:0:COMP_POINT}"',
        "    case $place in",
        f"        {'|'.join(_with_inputs(contexts))}) if [[ $line =~ --var[\\ =][^\\ ]*$ ]]; then",
        f'            COMPREPLY=($(lh {NAMES_COMMAND} INPUT "$line" 2>/dev/null))',
        "            if [[ ${COMPREPLY[0]} == *= ]]; then compopt -o nospace 2>/dev/null",
        '            else COMPREPLY=("${COMPREPLY[@]#*=}"); fi',
        "            return",
        "        fi ;;",
        "    esac",
        '    case "$place $previous" in',
    ]
    for values, flags in _values(contexts).items():
        action = "-f" if values is None else f"-W {_quoted(' '.join(values))}"
        lines.append(f'        {"|".join(flags)}) COMPREPLY=($(compgen {action} -- "$current")); return ;;')
    lines += ["    esac", '    case "$place:$current" in']
    for context in contexts:
        lines.append(f"        {_quoted(context.command + ':')}-*) found={_quoted(' '.join(context.flags))} ;;")
        files = " compopt -o default 2>/dev/null" if context.takes_files else ""
        words = f'$({context.names} "$current" 2>/dev/null)' if context.names else _quoted(" ".join(context.words))
        lines.append(f"        {_quoted(context.command + ':')}*) found={words};{files} ;;")
    return "\n".join(
        [*lines, "    esac", '    COMPREPLY=($(compgen -W "$found" -- "$current"))', "}", "complete -F _lh lh"]
    )


def _zsh(contexts: list[CompletionContext]) -> str:
    lines = [
        "_lh() {",
        '    local place=lh word previous="${words[CURRENT-1]}"',
        '    [[ ${words[CURRENT]} == --*=* ]] && previous="${words[CURRENT]%%=*}" && compset -P 1 "*="',
        "    local -a found",
        '    for word in "${(@)words[2,CURRENT-1]}"; do',
        '        case "$place $word" in',
        f'            ({"|".join(_quoted(command) for command in _commands(contexts))}) place="$place $word" ;;',
        "        esac",
        "    done",
        '    case "$place $previous" in',
        f"        ({'|'.join(_with_inputs(contexts, ' --var'))})",
        f'            found=($(lh {NAMES_COMMAND} INPUT "${{words[1,CURRENT]}}" 2>/dev/null))',
        """            if [[ ${found[1]} == *= ]]; then compadd -S '' -- $found; else compadd -- $found; fi""",
        "            return ;;",
    ]
    for values, flags_of_values in _values(contexts).items():
        action = "_files" if values is None else f"compadd -- {' '.join(map(_quoted, values))}"
        lines.append(f"        ({'|'.join(flags_of_values)}) {action}; return ;;")
    lines += ["    esac", '    case "$place:${words[CURRENT]}" in']
    for context in contexts:
        flags, words = (
            " ".join(_quoted(f"{word}:{text}") for word, text in found.items())
            for found in (context.flags, context.words)
        )
        lines.append(f"        ({_quoted(context.command + ':')}-*) found=({flags}) ;;")
        if context.names:
            words = f'$({context.names} "${{words[CURRENT]}}" 2>/dev/null)'
        files = " _files; return" if context.takes_files else f" found=({words})"
        lines.append(f"        ({_quoted(context.command + ':')}*){files} ;;")
    return "\n".join([*lines, "    esac", "    _describe 'lh' found", "}", "compdef _lh lh"])


def _fish(contexts: list[CompletionContext]) -> str:
    lines = [
        "function __lh_place",
        "    set -l place lh",
        "    for word in (commandline -opc)[2..-1]",
        '        switch "$place $word"',
        f"            case {' '.join(_quoted(command) for command in _commands(contexts))}",
        '                set place "$place $word"',
        "        end",
        "    end",
        "    echo $place",
        "end",
        "function __lh_is_flag",
        "    string match -q -- '-*' (commandline -opc)[-1] (commandline -ct)",
        "end",
        "complete -c lh -f",
    ]
    for context in contexts:
        condition = "complete -c lh -n " + _quoted(f'test "$(__lh_place)" = "{context.command}"')
        if context.takes_files:
            lines.append(f"{condition} -F")
        if context.names:
            lines.append(f"{condition} -a '(__lh_is_flag; or {context.names} (commandline -ct) 2>/dev/null)'")
        lines += [f"{condition} -a {_quoted(word)} -d {_quoted(text)}" for word, text in context.words.items()]
        for flag, text in context.flags.items():
            form = f"-l {flag[2:]}" if flag.startswith("--") else f"-s {flag[1:]}"
            values = context.values.get(flag, [])
            takes = (
                " -r -F" if values is None else f" -x -a {_quoted(' '.join(values))}" if flag in context.values else ""
            )
            if flag == "--var" and context.takes_inputs:
                takes = f" -x -a '(lh {NAMES_COMMAND} INPUT (commandline -cp) 2>/dev/null)'"
            lines.append(f"{condition} {form}{takes} -d {_quoted(text)}")
    return "\n".join(lines)


def _quoted(text: str) -> str:
    """Quotes a word for all three shells. Each escapes an apostrophe differently, so it is replaced."""
    return "'" + text.replace("'", "’").replace("%(default)s", "").replace("\\", "") + "'"
