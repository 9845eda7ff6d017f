"""Shortens the tracebacks of tasks to what is relevant to their author, and adds the frames of the workflow."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import dropwhile
from pathlib import PureWindowsPath
from typing import Any

_BEGIN = "Traceback (most recent call last):"
_FRAME = re.compile(r'\s*(?:\| +)?File "(?P<file>[^"]+)", line (?P<line>\d+)')
# Modules that call a task function: this SDK, wherever it is installed, and the threads and event loops of Python.
_CALLERS = re.compile(
    r"[/\\](?:littlehorse[/\\]worker|(?:site-packages|python)[/\\]littlehorse|asyncio|concurrent[/\\]futures)[/\\]\w+\.py$"
)
# Installed packages, Python's own modules, and generated code.
_LIBRARIES = re.compile(r"[/\\](?:site-packages|dist-packages|lib(?:64)?/python3\.\d{1,2}t?|Lib)[/\\]|^<")
# The server prepends this text to the error of a task's last attempt. The name of the step already implies it.
_SERVERS_PREFIX = "Task execution failed: "
# Pydantic adds this line to each invalid field.
_LINK = "For further information visit "
_CLASS_NAME = re.compile(r"[\w.$]{1,180}")
_PART_LENGTH_MAX = 180
"""Maximum number of characters of a class or a frame in a cause. An acknowledgement takes 1,000 in all."""
_REASON_LENGTH_MAX = 500
"""Maximum number of characters of a reason, which is part of sentences, tables and notifications."""


def reason_of(message: str) -> str:
    """Returns the reason of an error text as one line of limited length."""
    return shortened(whole_reason_of(message))


def shortened(text: str) -> str:
    """Cuts a line to the length of a reason."""
    return text if len(text) <= _REASON_LENGTH_MAX else f"{text[:_REASON_LENGTH_MAX]}…"


def whole_reason_of(message: str) -> str:
    """Returns the reason of an error text as one line. Of a traceback, it is the last exception with all its lines."""
    lines = message.strip().splitlines()
    frames = [at for at, line in enumerate(lines) if _FRAME.match(line) or line.endswith(_BEGIN)]
    if frames:
        lines = list(dropwhile(lambda line: line.startswith(" "), lines[frames[-1] + 1 :])) or lines[-1:]
    elif any(map(_is_foreign_frame, lines[1:])):
        lines = lines[:1]
    return in_one_line("\n".join(lines)).removeprefix(_SERVERS_PREFIX)


def _is_foreign_frame(line: str) -> bool:
    """Returns whether a line is a frame in a stack trace of Java, .NET or JavaScript."""
    return line.startswith((" ", "\t")) and line.lstrip().startswith("at ")


def cause_in_stack_trace(message: str) -> str:
    """Returns the classes and the first frames in a stack trace of Java, .NET or JavaScript (04/E-5330).

    Returns nothing for any other text.
    """
    parts: list[str] = []
    for section in message.split("\nCaused by: "):
        head, *below = section.split("\n")
        name = head.partition(":")[0].strip()[:_PART_LENGTH_MAX]
        frame = next(filter(_is_foreign_frame, below), "").strip()[:_PART_LENGTH_MAX]
        if not parts and not (frame and _CLASS_NAME.fullmatch(name)):
            return ""
        parts.append(f"{name} {frame}".strip())
    return parts[0] if len(parts) == 1 else f"{parts[0]}, caused by {parts[-1]}"


def exception_class_path(message: str) -> str:
    """Returns the dotted path of the last exception of a traceback; that of RuntimeError for any other text."""
    name = whole_reason_of(message).partition(":")[0]
    if not name.replace(".", "_").isidentifier():
        return "builtins.RuntimeError"
    return name if "." in name else f"builtins.{name}"


def place_in_task(message: str, task: str) -> str:
    """Returns where a task has failed, such as `shop.py:42`; nothing if the text has no such frame.

    It is the innermost frame outside libraries. The application may be installed like one, so the file that has a
    function with the task's name always counts.
    """
    lines = own_part(message[max(message.rfind(_BEGIN), 0) :]).splitlines()
    frames = [frame for line in lines if (frame := _FRAME.match(line))]
    task_files = {it["file"] for it in frames if it.string.endswith(f", in {task.replace('-', '_')}")}
    own = [it for it in frames if it["file"] in task_files or not _LIBRARIES.search(it["file"])] or frames
    # This class of path accepts the separators of any worker's system.
    return f"{PureWindowsPath(own[-1]['file']).name}:{own[-1]['line']}" if own else ""


def in_one_line(text: str) -> str:
    """Joins the lines of an error text."""
    return " ".join(each for each in map(str.strip, text.splitlines()) if each and not each.startswith(_LINK))


def with_frames(name: str, message: str, frames: Iterable[Any], task_frames: str = "") -> str:
    """Returns a failure as a traceback that begins with these `Frame`s, and continues with those of the task.

    The message of a technical error contains the task's frames. A business exception has them in `task_frames`.
    """
    own = [f'  File "{it.file}", line {it.line}, in {it.function}\n    {it.text}'.rstrip() for it in frames]
    lines = own_part(message.removeprefix(_SERVERS_PREFIX)).splitlines()
    # Python prints the causes of an exception before its own traceback.
    begin = max((at for at, line in enumerate(lines) if line == _BEGIN), default=None)
    if begin is None:
        text = "\n".join(lines)
        # The message of a technical error begins with the class of its exception.
        parts = [text] if name == "TASK_FAILURE" and text else filter(None, (name, text))
        return "\n".join([_BEGIN, *own, *task_frames.splitlines(), ": ".join(parts)])
    return "\n".join([*lines[: begin + 1], *own, *lines[begin + 1 :]])


def own_part(text: str) -> str:
    """Removes from each traceback in the text the frames before the author's own function.

    Text without a Python traceback stays unchanged. So does a traceback that consists only of such frames: the error
    then comes from a conversion, and its last line names the reason.
    """
    lines: list[str] = []
    is_before_own = False
    for line in text.strip().splitlines():
        frame = _FRAME.match(line)
        if line.strip(" |+").startswith(_BEGIN):
            is_before_own = True
        elif is_before_own and frame is not None:
            is_before_own = _CALLERS.search(frame["file"]) is not None
        elif is_before_own and not line.startswith("  "):
            is_before_own = False  # the last line of a traceback, which contains the error itself
            if lines and lines[-1].strip(" |+").startswith(_BEGIN):
                lines.pop()
        if not is_before_own or line.strip(" |+").startswith(_BEGIN):
            lines.append(line)
    return "\n".join(lines)


def has_traceback(message: str) -> bool:
    """Returns whether an error text includes Python's frames."""
    return "Traceback" in message


def class_and_text(line: str) -> tuple[str, str]:
    """Splits the line with which a traceback ends."""
    name, _, text = line.partition(": ")
    return name, text


def is_about_null_bytes(error: Exception) -> bool:
    """Returns whether Python has refused a source file because of null bytes, which every text in UTF-16 has."""
    return "source code" in str(error) and "null bytes" in str(error)
