"""Lowers `match`, and tests of a value's class."""

from __future__ import annotations

import ast
from collections.abc import Sequence

from littlehorse.durable.compiler.expression import Expr, call, literal
from littlehorse.durable.compiler.graph import Line
from littlehorse.durable.compiler.lower import access, exceptions, hooks, variables
from littlehorse.durable.compiler.lower.conversion import constant, merge
from littlehorse.durable.compiler.lower.expressions import sequence
from littlehorse.durable.compiler.lower.flow import Path
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import compare, contains, test, truth
from littlehorse.durable.compiler.lower.steps import builtin, compute
from littlehorse.durable.compiler.lower.value import NONE_VALUE, Value, known, plain
from littlehorse.durable.values.annotations import class_of, type_of
from littlehorse.durable.values.types import BOOL, INT, NUMBERS, Kind

_MATCH_THEMSELVES = (bool, bytes, dict, float, frozenset, int, list, set, str, tuple)


def is_instance(code: Lowering, value: Value, classes: Sequence[type]) -> Expr:
    """Returns `isinstance(value, classes)`."""
    kind, takes_none = value.type.kind, isinstance(None, tuple(classes))
    possible = (bool, int, float)[: NUMBERS.index(kind) + 1] if kind in NUMBERS else (class_of(value.type),)
    answers = {cls and issubclass(cls, tuple(classes)) for cls in possible}
    if kind in (Kind.NONE, Kind.NEVER):
        return literal(takes_none)
    if kind is Kind.ERROR:
        result = exceptions.is_instance(value.expr, [cls for cls in classes if issubclass(cls, BaseException)])
    elif len(answers) == 1 and None not in answers:
        result = literal(answers.pop())
    else:
        operands = [value, *(constant(code, cls) for cls in classes)]
        return compute(code, builtin("operator.isinstance"), operands, BOOL).expr
    return call("if", call("is_none", value.expr), literal(takes_none), result) if value.type.is_optional else result


@hooks.statement(ast.Match)
def _match(code: Lowering, node: ast.Match) -> None:
    subject, ends = code.hold(code.value(node.subject), "subject"), []
    for case in node.cases:
        code.lines[-1] = Line(code.lines[-1].source, case.pattern.lineno, case.pattern.lineno)
        matcher = _Matcher(code)
        matcher.match(case.pattern, subject)
        for name, value in matcher.captures.items():
            variables.write(code, variables.local(code, name, case.pattern), value, case.pattern)
        if case.guard is not None:
            matcher.failures.append(test(code, case.guard))
        code.block(case.body)
        ends.append(code.take())
        code.join(*matcher.failures)
    code.join(*ends)


class _Matcher:
    """Lowers one pattern. Its names are assigned only once all of it has matched."""

    def __init__(self, code: Lowering) -> None:
        self._code = code
        self.captures: dict[str, Value] = {}
        self.failures: list[Path] = []

    def _require(self, condition: Expr) -> None:
        self.failures.append(self._code.branch(condition))

    def match(self, pattern: ast.pattern, value: Value) -> None:
        code = self._code
        if not code.path.edges:
            return
        match pattern:
            case ast.MatchValue(value=expected):
                self._require(truth(code, compare(code, ast.Eq(), value, code.value(expected))))
            case ast.MatchSingleton(value=singleton):
                self._require(truth(code, compare(code, ast.Is(), value, constant(code, singleton))))
            case ast.MatchAs(pattern=inner, name=name):
                if inner is not None:
                    self.match(inner, value)
                if name is not None:
                    self.captures[name] = value
            case ast.MatchOr():
                self._match_any(pattern, value)
            case ast.MatchSequence():
                self._match_sequence(pattern, value)
            case ast.MatchMapping():
                self._match_mapping(pattern, value)
            case ast.MatchClass():
                self._match_class(pattern, value)

    def _match_any(self, pattern: ast.MatchOr, value: Value) -> None:
        code, matched, names = self._code, [], list[str]()
        for alternative in pattern.patterns:
            matcher = _Matcher(code)
            matcher.match(alternative, value)
            if code.path.edges:
                names = sorted(matcher.captures)
                captured = sequence(code, Kind.ROW, [matcher.captures[name] for name in names]) if names else NONE_VALUE
                matched.append((code.take(), captured))
            code.join(*matcher.failures)
        self.failures.append(code.take())
        captured = merge(code, matched, "captures")
        self.captures |= {name: access.item(code, captured, plain(at)) for at, name in enumerate(names)}

    def _narrowed(self, value: Value, classes: Sequence[type]) -> Value:
        self._require(is_instance(self._code, value, classes))
        return value._replace(type=value.type.present)

    def _size(self, value: Value) -> Expr:
        if value.type.kind is Kind.ROW:
            return literal(len(value.type.args))
        is_opaque = value.type.kind in (Kind.ANY, Kind.UNION)
        return compute(self._code, builtin("len"), [value], INT).expr if is_opaque else call("len", value.expr)

    def _match_sequence(self, pattern: ast.MatchSequence, value: Value) -> None:
        code, parts = self._code, pattern.patterns
        value = self._narrowed(value, (list, tuple))
        star = next((at for at, part in enumerate(parts) if isinstance(part, ast.MatchStar)), None)
        size, least = self._size(value), len(parts) - (star is not None)
        if size.op == "literal":
            self._require(literal(size.data == least if star is None else size.data >= least))
        else:
            self._require(call("eq" if star is None else "le", literal(least), size))
        for at, part in enumerate(parts):
            if not code.path.edges:
                return
            if not isinstance(part, ast.MatchStar):
                index = plain(at if star is None or at < star else at - len(parts))
                self.match(part, access.item(code, value, index))
            elif part.name is not None:
                bounds = ast.Slice(known(plain(at), part), known(constant(code, at + 1 - len(parts) or None), part))
                rest = ast.Subscript(known(value, part), ast.copy_location(bounds, part), ast.Load())
                listed = ast.Call(known(constant(code, list), part), [ast.copy_location(rest, part)], [])
                self.captures[part.name] = code.value(ast.copy_location(listed, part))

    def _match_mapping(self, pattern: ast.MatchMapping, value: Value) -> None:
        code = self._code
        if pattern.rest is not None:
            raise code.refusal("a workflow cannot match **rest: use the whole dict", pattern)
        value = self._narrowed(value, (dict,))
        for node, part in zip(pattern.keys, pattern.patterns, strict=True):
            if code.path.edges:
                key = code.value(node)
                self._require(truth(code, contains(code, value, key)))
                self.match(part, access.item(code, value, key))

    def _match_class(self, pattern: ast.MatchClass, value: Value) -> None:
        code = self._code
        [cls] = exceptions.classes_of(code, pattern.cls)
        value = self._narrowed(value, (cls,))
        if value.type.kind is Kind.ERROR:
            value = value._replace(type=exceptions.error_type(cls))
        elif value.type.kind is Kind.JSON and cls in (bool, int, float, str):
            value = Value(value.expr, type_of(cls))
        elif value.type.kind is Kind.UNION:
            members = [each for each in value.type.args if issubclass(class_of(each) or object, cls)]
            value = value._replace(type=members[0]) if len(members) == 1 else value
        if cls in _MATCH_THEMSELVES and len(pattern.patterns) == 1:
            self.match(pattern.patterns[0], value)
            return
        names = getattr(cls, "__match_args__", ())[: len(pattern.patterns)]
        if len(names) < len(pattern.patterns):
            raise code.refusal(f"{cls.__name__} has too few positional fields for this pattern: name them", pattern)
        for name, part in zip((*names, *pattern.kwd_attrs), (*pattern.patterns, *pattern.kwd_patterns), strict=True):
            if code.path.edges:
                self.match(part, access.attribute(code, value, name, pattern))
