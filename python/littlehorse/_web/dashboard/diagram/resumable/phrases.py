"""Derives words for the diagram from the source: what a step waits for, and the outcome of a `return`."""

from __future__ import annotations

import ast
from collections.abc import Iterator, Mapping

_Function = ast.FunctionDef | ast.AsyncFunctionDef


def called_name(call: ast.Call) -> str:
    """Returns the last part of the name of the called function."""
    return str(getattr(call.func, "id", None) or getattr(call.func, "attr", ""))


def own_nodes(function: _Function) -> Iterator[ast.AST]:
    """Yields the nodes of a function's body, without those inside the functions that it defines."""
    pending: list[ast.AST] = list(function.body)
    while pending:
        yield (node := pending.pop())
        pending += () if isinstance(node, _Function) else ast.iter_child_nodes(node)


def constant_arguments(call: ast.Call | None, function: _Function, known: Mapping[str, str]) -> dict[str, str]:
    """Returns the parameters of a helper that are constant strings in this call. `known` has those of the caller."""
    if call is None:
        return {}
    given = {it.arg: it.value for it in call.keywords if it.arg}
    # A method also gets `self`, and a starred argument may fill any number of parameters.
    if isinstance(call.func, ast.Name) and not any(isinstance(it, ast.Starred) for it in call.args):
        names = [it.arg for it in (*function.args.posonlyargs, *function.args.args)]
        given |= dict(zip(names, call.args, strict=False))
    assigned = {it.id for it in ast.walk(function) if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Store)}
    texts = {name: _constant(value, known) for name, value in given.items() if name not in assigned}
    return {name: text for name, text in texts.items() if text}


def _constant(value: ast.expr, known: Mapping[str, str]) -> str:
    if isinstance(value, ast.Constant) and isinstance(value.value, str):
        return value.value
    return known.get(value.id, "") if isinstance(value, ast.Name) else ""


def wait_phrase(call: ast.Call, kind: str, known: Mapping[str, str]) -> str:
    """Returns for whom or how long a call with this kind of node waits; empty if the call does not show that."""
    given = {it.arg: it.value for it in call.keywords}
    first = next(iter(call.args), None)
    if kind == "user_task" and (assignee := given.get("group") or given.get("user")):
        return f"waits for {_constant(assignee, known) or ast.unparse(assignee)}"
    if kind == "sleep" and first is not None:
        word = "until" if "until" in called_name(call) else "for"
        return f"{word} {ast.unparse(first)}{' s' if isinstance(first, ast.Constant) else ''}"
    if kind == "wait_for_condition" and isinstance(first, ast.Lambda) and called_name(call) == "until":
        return f"waits until {ast.unparse(first.body)}"
    return ""


def has_own_timeout(call: ast.Call, kind: str) -> bool:
    """Returns whether a wait for a form or an event has a `timeout`. For a task, that is one of its own parameters."""
    given = [it.value for it in call.keywords if it.arg == "timeout" and ast.unparse(it.value) != "None"]
    return bool(given) and kind in ("user_task", "external_event")


def outcome_titles(function: _Function) -> dict[ast.Return, str]:
    """Returns the titles of the `return` statements of a workflow. A single computed result needs none."""
    statements = (it for it in own_nodes(function) if isinstance(it, ast.Return))
    titles = {it: _outcome(it.value) for it in statements if it.value is not None}
    has_word = any(it.value is not None and _constant(it.value, {}) for it in titles)
    return titles if has_word or len(set(titles.values())) > 1 else {}


def _outcome(value: ast.expr) -> str:
    match value:
        case ast.Constant(value=str(text)) if text.strip():
            return text
        case ast.JoinedStr():
            return "".join(str(it.value) if isinstance(it, ast.Constant) else "…" for it in value.values) or "…"
        case ast.Await(value=ast.Call() as call) if called_name(call):
            return f"result of {called_name(call)}"
        case _:
            return f"return {ast.unparse(value)}"
