"""Labels the links of the tests of a Python workflow: those of `if`, `except` and `match`.

The edges of a compiled WfSpec do not say which side of a test they belong to, so the side is derived from the source
line of each edge's target. A test is the condition of such a statement, and `own` has the frames of its node.
"""

from __future__ import annotations

import ast

from littlehorse._runs.story.program import Frame
from littlehorse._web.dashboard.diagram.flow import OTHERWISE


def line_within(own: tuple[Frame, ...], frames: tuple[Frame, ...]) -> int | None:
    """Returns the line of a node in the call that has the frames `own`; None if the node is outside of that call."""
    depth = len(own) - 1
    if len(frames) <= depth or frames[:depth] != own[:depth] or frames[depth].function != own[depth].function:
        return None
    return frames[depth].line


def side_of(test: ast.If | ast.ExceptHandler, own: tuple[Frame, ...], frames: tuple[Frame, ...]) -> bool | None:
    """Returns whether a node is reached if a test holds, or if it does not; None if its line does not show that."""
    line, body_end = line_within(own, frames), test.body[-1].end_lineno or 0
    if line is None:
        return None
    if test.body[0].lineno <= line <= body_end:
        return True
    if isinstance(test, ast.ExceptHandler):
        return False if frames[len(own) - 1].text.startswith("except") and line > body_end else None
    is_in_else = body_end < line <= (test.end_lineno or 0)
    has_jumped = isinstance(test.body[-1], ast.Continue | ast.Return | ast.Raise) and line > body_end
    return False if is_in_else or has_jumped else None


def edge_labels(match: ast.Match, line: int) -> tuple[str, str]:
    """Returns the labels of the edges of a test in this line: that of the conditional edges, and that of the last."""
    for case, following in zip(match.cases, [*match.cases[1:], None], strict=True):
        if case.pattern.lineno == line and (is_negated := _is_negated(case.guard)) is not None:
            is_default = following is not None and following.guard is None and _is_wildcard(following.pattern)
            labels = case_heading(case), case_heading(following) if following and is_default else OTHERWISE
            # The edges of a negated guard are swapped, unlike those of the pattern before it.
            if not is_negated or _is_wildcard(case.pattern):
                return labels[::-1] if is_negated else labels
    return "", ""


def case_at(match: ast.Match, line: int | None) -> str:
    """Returns the heading of the case that contains a line, if any. A step of its guard comes before the guard."""
    for case in match.cases:
        if line is not None and case.pattern.lineno <= line <= (case.body[-1].end_lineno or 0):
            return case_heading(case, has_guard=line > ((case.guard and case.guard.end_lineno) or 0))
    return ""


def _is_negated(guard: ast.expr | None) -> bool | None:
    """Returns whether the tests of a guard are negated; None if only some of them are."""
    if isinstance(guard, ast.UnaryOp) and isinstance(guard.op, ast.Not):
        inner = _is_negated(guard.operand)
        return None if inner is None else not inner
    found = {_is_negated(it) for it in guard.values} if isinstance(guard, ast.BoolOp) else {False}
    return found.pop() if len(found) == 1 else None


def _is_wildcard(pattern: ast.pattern) -> bool:
    return isinstance(pattern, ast.MatchAs) and pattern.pattern is None


def case_heading(case: ast.match_case, has_guard: bool = True) -> str:
    """Returns the first line of a case without its colon."""
    guard = f" if {ast.unparse(case.guard)}" if case.guard and has_guard else ""
    return f"case {ast.unparse(case.pattern)}{guard}"
