"""The source of a Python workflow, and the names that its nodes, variables and threads have there."""

from __future__ import annotations

import ast
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from littlehorse._connection.admin.admin_pb2 import SourceNode, WfSpecSource
from littlehorse._runs.fallback.names import (
    branch_title,
    handled_step,
    is_generated,
    is_internal,
    is_node_name,
    node_title,
    role_by_name,
)
from littlehorse._runs.story.resumable.step_context import TracebackEntry, context_of
from littlehorse.model import NodeRun

_ROLES = {
    SourceNode.JOIN: "join",
    SourceNode.CONDITION: "condition",
    SourceNode.HANDLER: "handler",
    SourceNode.DEADLINE: "deadline",
}


@dataclass(frozen=True, slots=True)
class Function:
    """The text of the workflow function, or of a helper that it calls."""

    name: str
    file: str
    first_line: int
    lines: tuple[str, ...]

    def frame(self, line: int) -> Frame:
        """Returns a line of the file as a frame. One outside of the function has no text."""
        at = line - self.first_line
        return Frame(self.name, self.file, line, self.lines[at].strip() if 0 <= at < len(self.lines) else "")

    def parsed(self) -> ast.AST | None:
        """Returns the tree with the positions of the file; None if a client has registered no Python."""
        # The function may be indented.
        text = "\n".join(("if True:" if self.lines[0][:1].isspace() else "", *self.lines))
        try:
            # The text has one added line above the function, which therefore begins at line 2.
            return ast.increment_lineno(ast.parse(text), self.first_line - 2)
        except SyntaxError, ValueError, RecursionError:
            return None


@dataclass(frozen=True, slots=True)
class Frame:
    """A line of the source, as in a traceback. `text` has no indentation."""

    function: str
    file: str
    line: int
    text: str


@dataclass(frozen=True, slots=True)
class StepInfo:
    """What a node is to people: its title, its role (see `Step`), and whether it is no step of the source."""

    title: str
    role: str
    is_internal: bool
    added_at: str = ""
    """The file and the line at which a builder has added it."""


@dataclass(frozen=True, slots=True)
class Program:
    """One version of a Python workflow. The first function is the workflow itself."""

    functions: tuple[Function, ...]
    frames: Mapping[tuple[str, str], tuple[Frame, ...]]
    """The calls that lead to each node, the outermost first, by the names of ThreadSpec and node."""
    variables: Mapping[str, str]
    """The names that people see, by the stored name, e.g. `book.hotel` for a local of the helper `book`."""
    threads: Mapping[str, str]
    """The titles of ThreadSpecs."""
    places: tuple[Frame | None, ...] = ()
    """The lines of the calls and awaits of a resumable WfSpec, by the numbers that call paths have."""
    steps: Mapping[str, StepInfo] = field(default_factory=dict)
    """What the compiler has said about its steps, by the name of the node."""
    call_ends: Mapping[str, tuple[int, int]] = field(default_factory=dict)
    """The line and the column at which the call of each of its operations ends."""
    deployed_by: str = ""
    """Empty if the server has not authenticated the deployer."""

    def frames_of_step(self, node: NodeRun) -> tuple[Frame, ...]:
        """Returns the calls through which a thread has reached its node, the outermost first."""
        path = self.frames_of_path(context_of(node).call_path) if self.places else ()
        return path or self.frames_of(node.thread_spec_name, node.node_name)

    def frames_of_path(self, call_path: Sequence[int]) -> tuple[Frame, ...]:
        """Returns the lines of call sites."""
        return tuple(frame for at in call_path if at < len(self.places) and (frame := self.places[at]))

    def frame_at(self, entry: TracebackEntry) -> Frame:
        """Returns an entry of a traceback as a frame. It has no text if its function has no step."""
        file, line, name = entry
        for function in self.functions:
            is_same_file = f"/{file}".endswith(f"/{function.file.removeprefix('/')}")
            if is_same_file and function.first_line <= line < function.first_line + len(function.lines):
                return Frame(name, function.file, line, function.frame(line).text)
        shown = (it.file for it in self.functions if file.endswith(f"/{it.file}"))
        return Frame(name, next(shown, file), line, "")

    def has_frame(self, frame: Frame) -> bool:
        """Returns whether this version has the frame's text at the same line of the same function."""
        return bool(frame.text) and any(it.frame(frame.line) == frame for it in self.functions)

    def frames_of(self, thread: str, node: str) -> tuple[Frame, ...]:
        """Returns the frames of a node; none if it is unknown."""
        return self.frames.get((thread, node), ())

    def label(self, thread: str, node: str) -> str:
        """Returns the title of a step with its lines, e.g. `charge:12`, or `charge:12:40` within a helper."""
        return ":".join([step_info(self, node).title, *(str(frame.line) for frame in self.frames_of(thread, node))])

    def blocks_around(self, frame: Frame) -> tuple[str, ...]:
        """Returns the first lines of the compound statements that contain a line, the innermost first."""
        function = next(it for it in self.functions if it.frame(frame.line) == frame)
        found: list[str] = []
        depth = None
        for line in reversed(function.lines[: frame.line - function.first_line + 1]):
            indent = len(line) - len(line.lstrip())
            if line.strip() and (depth is None or indent < depth):
                found.append(line.strip())
                depth = indent
        # The first one is the line itself, the last one the function.
        return tuple(found[1:-1])

    def definition(self) -> ast.AsyncFunctionDef | None:
        """Returns the tree of the workflow function; None if its text is no function."""
        nodes = ast.walk(self.functions[0].parsed() or ast.Pass())
        return next((it for it in nodes if isinstance(it, ast.AsyncFunctionDef)), None)

    def parameters(self) -> set[str] | None:
        """Returns the names of the workflow's parameters; None if its text is no function."""
        if (function := self.definition()) is None:
            return None
        return {it.arg for it in (*function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs)}


def program_of(source: WfSpecSource) -> Program | None:
    """Converts the message; returns None if it has no function. Ignores references to functions that it lacks."""
    functions = {
        number: Function(it.name, it.file, it.first_line, tuple(it.text.rstrip("\n").split("\n")))
        for number, it in enumerate(source.functions)
    }
    if not functions:
        return None
    nodes = [entry for thread in source.threads.values() for entry in thread.nodes.items()]
    return Program(
        functions=tuple(functions.values()),
        deployed_by=source.deployed_by,
        frames={
            (thread_name, name): tuple(
                functions[it.function].frame(it.line) for it in node.frames if it.function in functions
            )
            for thread_name, thread in source.threads.items()
            for name, node in thread.nodes.items()
        },
        variables={
            stored: f"{functions[it.function].name}.{it.name}" if it.function and is_generated(stored) else it.name
            for stored, it in source.variables.items()
            if it.function in functions
        },
        threads={name: thread.label for name, thread in source.threads.items()},
        places=tuple(
            functions[it.function].frame(it.line) if it.line and it.function in functions else None
            for it in source.places
        ),
        steps={name: _info_of(it) for name, it in nodes if it.role},
        call_ends={name: (node.call_end_line, node.call_end_column) for name, node in nodes if node.call_end_line},
    )


def built_steps(source: WfSpecSource) -> dict[tuple[str, str], StepInfo]:
    """Returns what a builder has said about its steps, by the names of ThreadSpec and node (03/E-1470)."""
    threads = () if source.functions else source.threads.items()
    return {(thread, name): _info_of(it) for thread, each in threads for name, it in each.nodes.items() if it.role}


def _info_of(node: SourceNode) -> StepInfo:
    added_at = f"{node.file}:{node.line}" if node.line else ""
    return StepInfo(node.label, _ROLES.get(node.role, ""), node.is_hidden, added_at)


def step_info(program: Program | None, node: str, thread: str = "", workflow: str = "code") -> StepInfo:
    """Returns what the source says about a node of a ThreadSpec, or else what their names suggest."""
    if program is not None and node in program.steps:
        return program.steps[node]
    return StepInfo(node_title(node, workflow), role_by_name(node, thread), is_internal(node))


def thread_title(program: Program | None, name: str) -> str:
    """Returns the name under which people see a ThreadSpec."""
    if step := handled_step(name):
        return f"handler of {step}"
    title = None if program is None else program.threads.get(name)
    return title or branch_title(name)


def variable_title(program: Program | None, name: str) -> str | None:
    """Returns the name under which people see a variable; None for a temporary one."""
    if program is None:
        return None if is_generated(name) or is_node_name(name) else name
    return program.variables.get(name)
