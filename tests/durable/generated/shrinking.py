"""Shrinks a program to a small one that still has its fault."""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Sequence
from dataclasses import replace

from tests.durable.generated.comparison import Finding, compile_quietly
from tests.durable.generated.forms import SIMPLEST
from tests.durable.generated.programs import Program
from tests.durable.generated.tree import NUMBER, reductions

CANDIDATES_AT_ONCE = 6
CANDIDATES_MAX = 400
"""Number of programs that are tried for one fault."""

Compare = Callable[[Sequence[Program]], list[Finding]]


def shrink(finding: Finding, compare: Compare) -> Finding:
    """Returns the finding of the shortest program that was found to have the same kind of fault."""
    tried: set[str] = set()
    while len(tried) < CANDIDATES_MAX and (candidates := _candidates(finding.program, tried)):
        same = [it for it in compare(candidates) if (it.verdict, it.kind) == (finding.verdict, finding.kind)]
        finding = same[0] if same else finding
    return finding


def _candidates(program: Program, tried: set[str]) -> list[Program]:
    """Returns the shortest valid reductions that have not been tried, and adds them to these."""
    length = len(str(program.tree))
    trees = {str(tree): tree for tree in reductions(program.tree, SIMPLEST)}
    found = []
    for source in sorted(trees.keys() - tried, key=lambda source: (len(source), source)):
        if len(source) < length and len(found) < CANDIDATES_AT_ONCE and _is_valid(source):
            tried.add(source)
            found.append(replace(program, tree=trees[source]))
    return found


def _is_valid(source: str) -> bool:
    """Returns whether the program compiles, has its workflow, returns values and defines the names that it uses."""
    try:
        compile_quietly(source, "candidate")
    except SyntaxError:
        return False
    functions = {node.name: node for node in ast.parse(source).body if isinstance(node, ast.AsyncFunctionDef)}
    if f"main_{NUMBER}" not in functions or set(re.findall(rf"\w+{NUMBER}\w*", source)) - functions.keys():
        return False
    return all(_is_complete(function) for function in functions.values())


def _is_complete(function: ast.AsyncFunctionDef) -> bool:
    read, bound = set(), set()
    for node in ast.walk(function):
        match node:
            case ast.Name(id=name, ctx=ast.Load()) | ast.AugAssign(target=ast.Name(id=name)):
                read.add(name)
            case ast.arg(arg=name) | ast.MatchAs(name=str(name)) | ast.ExceptHandler(name=str(name)):
                bound.add(name)
            case ast.AsyncFunctionDef(name=name) | ast.FunctionDef(name=name) | ast.ClassDef(name=name):
                bound.add(name)
    changed = {id(node.target) for node in ast.walk(function) if isinstance(node, ast.AugAssign)}
    stored = (node for node in ast.walk(function) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store))
    bound |= {node.id for node in stored if id(node) not in changed}
    has_result = isinstance(function.body[-1], ast.Return | ast.Raise | ast.Try | ast.AsyncWith)
    return has_result and not any(re.fullmatch(r"(error_)?v\d+", name) for name in read - bound)
