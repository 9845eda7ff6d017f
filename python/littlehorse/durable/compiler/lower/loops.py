"""Lowers loops and comprehensions. Ranges, generator expressions and other iterators are never stored."""

from __future__ import annotations

import ast
from collections.abc import Callable, Sequence
from enum import EnumType

from littlehorse.durable.compiler.expression import Expr, call, literal, variable
from littlehorse.durable.compiler.lower import access, aliases, hooks, places, variables
from littlehorse.durable.compiler.lower.conversion import constant, convert, guarded, storable
from littlehorse.durable.compiler.lower.expressions import builtin_call, sequence
from littlehorse.durable.compiler.lower.flow import Loop
from littlehorse.durable.compiler.lower.jumps import innermost, throw_unless, unwind
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import apply, require_order, test, truth
from littlehorse.durable.compiler.lower.steps import Operation, builtin, compute
from littlehorse.durable.compiler.lower.value import UNKNOWN, Value, known
from littlehorse.durable.compiler.parse.names import has_effects, names_in
from littlehorse.durable.values.types import ANY, DYNAMIC, INT, JSON, NEVER, SETS, STR, Kind, Type, item_type, list_of

Consumer = Callable[[Value], None]
OnStart = Callable[[], None] | None
Comprehension = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp

ITERATORS = (range, enumerate, zip, reversed, map, filter)
VIEWS = ("keys", "values", "items")


@hooks.statement(ast.While)
def _while(code: Lowering, node: ast.While) -> None:
    loop = Loop()
    with code.repeating(node):
        ended = test(code, node.test)
        _round(code, loop, node.body)
    code.path = ended
    code.block(node.orelse)
    code.join(*loop.breaks)


@hooks.statement(ast.For)
def _for(code: Lowering, node: ast.For) -> None:
    loop = Loop()

    def consume(item: Value) -> None:
        places.assign(code, node.target, item)
        _round(code, loop, node.body)

    iterate(code, node.iter, consume)
    code.block(node.orelse)
    code.join(*loop.breaks)


def _round(code: Lowering, loop: Loop, body: Sequence[ast.stmt]) -> None:
    with code.within(loop):
        code.block(body)
    code.join(*loop.continues)


@hooks.statement(ast.Break, ast.Continue)
def _jump(code: Lowering, node: ast.Break | ast.Continue) -> None:
    at = innermost(code, Loop)
    if at < 0:
        raise code.refusal("a jump cannot leave this block: assign a variable, and test it after the block")
    loop = code.blocks[at]
    assert isinstance(loop, Loop)
    unwind(code, at)
    (loop.breaks if isinstance(node, ast.Break) else loop.continues).append(code.take())


def is_iterator(code: Lowering, node: ast.expr) -> bool:
    """Returns whether an expression has no stored form, but can be iterated."""
    return isinstance(node, ast.GeneratorExp) or _iterator_of(code, node) is not None or _view_of(node) is not None


def _iterator_of(code: Lowering, node: ast.expr) -> object:
    found = code.static(node.func) if isinstance(node, ast.Call) else None
    return found if any(found is each for each in ITERATORS) else None


def _view_of(node: ast.expr) -> ast.Attribute | None:
    match node:
        case ast.Call(func=ast.Attribute(attr=name) as method, args=[], keywords=[]) if name in VIEWS:
            return method
    return None


def iterate(
    code: Lowering, node: ast.expr, consume: Consumer, any_order: bool = False, on_start: OnStart = None
) -> None:
    """Lowers a loop that passes each item to `consume`, and continues where no item is left.

    `on_start` lowers what Python evaluates after it has created the iterator, and before it takes the first item.
    """
    iterator = _iterator_of(code, node)
    if isinstance(node, ast.GeneratorExp):
        outer = code.frame

        def produce() -> None:
            item = code.value(node.elt)
            with code.inside(outer):
                consume(item)

        comprehend(code, node, produce, any_order, on_start)
    elif on_start is not None and iterator not in _WRAPPERS:
        held = known(code.hold(listed(code, node), "items"), node)
        on_start()
        iterate(code, held, consume)
    elif isinstance(node, ast.Call) and iterator is not None:
        if any(isinstance(each, ast.Starred) for each in node.args):
            raise code.refusal("a workflow cannot pass *arguments here: write each one", node)
        if iterator in _WRAPPERS:
            _WRAPPERS[iterator](code, node, consume, on_start)
        else:
            _ITERATORS[iterator](code, node, consume)
    else:
        items = _indexable(code, node, any_order)
        _count(code, node, literal(0), call("len", items.expr), literal(1), lambda at: consume(_item(items, at)))


def _item(items: Value, index: Expr) -> Value:
    return aliases.part_of(items, call("getitem", items.expr, index)._replace(may_fail=False), items.type.args[0])


def _count(code: Lowering, node: ast.AST, start: Expr, stop: Expr, step: Expr, body: Callable[[Expr], None]) -> None:
    """Lowers a loop over a range of integers."""
    name = code.temporary("index", INT)
    index = variable(name)
    code.assign(name, start)
    rises, falls = call("lt", index, stop), call("lt", stop, index)
    with code.repeating(node):
        if step.op == "literal":
            ended = code.branch(rises if step.data > 0 else falls)
        else:
            ended = code.branch(call("if", call("lt", literal(0), step), rises, falls))
        body(index)
        code.assign(name, call("add", index, step)._replace(may_fail=False))
    code.path = ended


def _indexable(code: Lowering, node: ast.expr, any_order: bool = False) -> Value:
    """Returns the items of an expression in a variable in which reading one takes constant time."""
    items = listed(code, node, any_order)
    return code.copy(items._replace(expr=call("array", items.expr)), "items")


def listed(code: Lowering, node: ast.expr, any_order: bool = False) -> Value:
    """Returns the items of an iterable as a list. It shares what the iterable does, which a loop must not change."""
    if (view := _view_of(node)) is not None:
        return _view(code, access.require_present(code, code.value(view.value), view.attr), view.attr, node)
    if is_iterator(code, node):
        return collect(code, lambda add: iterate(code, node, add, any_order))
    if isinstance(node, ast.Tuple):
        node = ast.copy_location(ast.List(node.elts, ast.Load()), node)
    whole = code.value(node)
    if isinstance(whole.static, EnumType):
        return constant(code, list(whole.static))
    kind, item = whole.type.kind, item_type(whole.type)
    if item is None:
        raise code.refusal(f"a workflow cannot iterate over {whole.type}: iterate over a list", node)
    if kind in SETS and not any_order:
        require_order(code, whole)
    type = list_of(item) if list_of(item) != ANY else list_of(ANY)
    if kind is Kind.DICT and not whole.type.is_optional:
        return _view(code, whole, "keys", node)

    def by_step() -> Value:
        return compute(code, builtin("list"), [whole], type)

    is_stored_so = kind in (Kind.LIST, Kind.TUPLE, *SETS) or (kind is Kind.ROW and access.is_uniform(whole.type))
    if type.args[0] != item or not (is_stored_so or kind in (Kind.STR, Kind.JSON)):
        return whole._replace(expr=by_step().expr, type=type, static=UNKNOWN)
    if is_stored_so and not whole.type.is_optional:
        return whole._replace(type=type, static=UNKNOWN)
    fast = whole._replace(expr=call("json", call("array", whole.expr)), type=type, static=UNKNOWN)
    return guarded(code, fast, by_step) if whole.type.may_be_none else fast


def _view(code: Lowering, whole: Value, name: str, node: ast.AST) -> Value:
    if whole.type.kind not in (Kind.DICT, Kind.NEVER, *DYNAMIC):
        raise code.refusal(f"a workflow can iterate only over the {name}() of a dict: assign the result first", node)
    key, item = whole.type.args or ((STR, JSON) if whole.type.kind is Kind.JSON else (whole.type, whole.type))
    type = Type(Kind.LIST, ({"keys": key, "values": item, "items": Type(Kind.ROW, (key, item))}[name],))
    fast = whole._replace(expr=call(name, whole.expr), type=type, static=UNKNOWN)

    def by_step() -> Value:
        return fast._replace(expr=compute(code, Operation("method", name), [whole], type).expr)

    if whole.type.kind is Kind.ANY or (name != "values" and key not in (STR, NEVER)):
        return by_step()
    return guarded(code, fast, by_step) if whole.type.kind is Kind.JSON else fast


def _integer(code: Lowering, value: Value) -> Expr:
    if value.type.kind in (Kind.INT, Kind.BOOL):
        error = TypeError("'NoneType' object cannot be interpreted as an integer")
        if value.type.is_optional:
            throw_unless(code, call("not", call("is_none", value.expr)), error)
        expr = literal(int(value.static)) if value.static is not UNKNOWN else call("int", value.expr)
    else:
        expr = apply(code, "operator.index", [value], INT).expr
    return code.hold(Value(expr, INT), "bound").expr


def _range(code: Lowering, node: ast.Call, consume: Consumer) -> None:
    if node.keywords or not 1 <= len(node.args) <= 3:
        raise code.refusal("range() takes one to three arguments", node)
    bounds = [_integer(code, each) for each in code.values(node.args)]
    start, stop, step = [literal(0), *bounds, literal(1)] if len(bounds) == 1 else [*bounds, literal(1)][:3]
    is_valid = literal(step.data != 0) if step.op == "literal" else call("bool", step)
    throw_unless(code, is_valid, ValueError("range() arg 3 must not be zero"))
    _count(code, node, start, stop, step, lambda index: consume(Value(index, INT)))


def _enumerate(code: Lowering, node: ast.Call, consume: Consumer, on_start: OnStart) -> None:
    starts = [*node.args[1:], *(each.value for each in node.keywords if each.arg == "start")]
    if not node.args or len(starts) > 1 or len(starts) != len(node.args) + len(node.keywords) - 1:
        raise code.refusal("enumerate() takes an iterable and a start", node)
    source, name = node.args[0], code.temporary("count", INT)

    def start() -> None:
        code.assign(name, _integer(code, code.value(starts[0])) if starts else literal(0))
        if on_start is not None:
            on_start()

    def number(item: Value) -> None:
        consume(sequence(code, Kind.ROW, [Value(variable(name), INT), item]))
        code.assign(name, call("add", variable(name), literal(1))._replace(may_fail=False))

    if on_start is not None or any(map(has_effects, starts)):
        iterate(code, source, number, on_start=start)
    else:
        start()
        iterate(code, source, number)


def _require_eager(code: Lowering, node: ast.Call) -> None:
    """Refuses arguments that Python would evaluate item by item, since they are evaluated before the loop."""
    for each in node.args:
        if any(
            isinstance(part, ast.GeneratorExp) or _iterator_of(code, part) in (map, filter) for part in _sources(each)
        ):
            raise code.refusal("a workflow cannot use a generator here: build a list", each)


def _sources(node: ast.expr) -> list[ast.expr]:
    is_wrapper = isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("enumerate", "zip")
    return [node, *(source for each in node.args for source in _sources(each))] if is_wrapper else [node]  # type: ignore[attr-defined]


def _zip(code: Lowering, node: ast.Call, consume: Consumer) -> None:
    strict = [code.static(each.value) if each.arg == "strict" else UNKNOWN for each in node.keywords]
    if not node.args or UNKNOWN in strict:
        raise code.refusal("zip() takes iterables, and strict=True or strict=False", node)
    _require_eager(code, node)
    lists = [_indexable(code, each) for each in node.args]
    sizes = [call("len", each.expr) for each in lists]
    count = sizes[0]
    for size in sizes[1:]:
        count = code.hold(Value(call("if", call("lt", size, count), size, count), INT), "bound").expr
    start, step = literal(0), literal(1)
    _count(
        code,
        node,
        start,
        count,
        step,
        lambda at: consume(sequence(code, Kind.ROW, [_item(each, at) for each in lists])),
    )
    for at, size in enumerate(sizes[1:] if any(strict) else (), 1):
        others = "argument 1" if at == 1 else f"arguments 1-{at}"
        is_shorter = call("if", call("eq", size, count), call("lt", size, sizes[0]), literal(False))
        is_longer = call("if", call("eq", sizes[0], count), call("lt", count, size), literal(False))
        for differs, word in ((is_shorter, "shorter"), (is_longer, "longer")):
            throw_unless(code, call("not", differs), ValueError(f"zip() argument {at + 1} is {word} than {others}"))


def _reversed(code: Lowering, node: ast.Call, consume: Consumer) -> None:
    if len(node.args) != 1 or node.keywords or _iterator_of(code, node.args[0]) not in (None, range):
        raise code.refusal("reversed() takes a list, a tuple, a string, a dict or a range", node)
    _require_eager(code, node)
    items = _indexable(code, node.args[0])
    last = call("sub", call("len", items.expr), literal(1))
    # The bound reads the list, so that a change of the list in the loop is noticed.
    stop = call("if", call("len", items.expr), literal(-1), literal(-1))
    _count(code, node, last, stop, literal(-1), lambda at: consume(_item(items, at)))


def _map_or_filter(code: Lowering, node: ast.Call, consume: Consumer, on_start: OnStart) -> None:
    if len(node.args) != 2 or node.keywords:
        raise code.refusal("a workflow can pass only a function and one iterable here: write a comprehension", node)
    function, is_map = code.hold(code.value(node.args[0])), code.static(node.func) is map

    def apply_function(item: Value) -> None:
        item = code.hold(item, "item")
        called = ast.copy_location(ast.Call(known(function, node), [known(item, node)], []), node)
        result = item if function.static is None and not is_map else code.value(called)
        skipped = code.branch(literal(True) if is_map else truth(code, result))
        consume(result if is_map else item)
        code.join(skipped)

    iterate(code, node.args[1], apply_function, on_start=on_start)


_ITERATORS: dict[object, Callable[[Lowering, ast.Call, Consumer], None]] = {
    range: _range,
    zip: _zip,
    reversed: _reversed,
}
# These take one item at a time from another iterator.
_WRAPPERS: dict[object, Callable[[Lowering, ast.Call, Consumer, OnStart], None]] = {
    enumerate: _enumerate,
    map: _map_or_filter,
    filter: _map_or_filter,
}


@hooks.called(*ITERATORS, iter)
def _stored_iterator(code: Lowering, node: ast.Call) -> Value:
    raise code.refusal("a run cannot store an iterator or a range: put list() around it", node)


# ---- comprehensions


def comprehend(
    code: Lowering, node: Comprehension, produce: Callable[[], None], any_order: bool = False, on_start: OnStart = None
) -> None:
    """Lowers the loops and conditions of a comprehension. `produce` lowers its element, in its frame."""
    if any(each.is_async for each in node.generators):
        raise code.refusal("a workflow cannot have `async for`: let a task return a list", node)
    names = frozenset().union(*(names_in(each.target) for each in node.generators))
    frame = code.new_frame(node, "for", node, names, code.frame)
    variables.enter(code, frame)

    def lower_from(at: int) -> None:
        def consume(item: Value) -> None:
            with code.inside(frame):
                places.assign(code, node.generators[at].target, item)
                skipped = [test(code, condition) for condition in node.generators[at].ifs]
                produce() if at + 1 == len(node.generators) else lower_from(at + 1)
                code.join(*skipped)

        iterate(code, node.generators[at].iter, consume, any_order, None if at else on_start)

    lower_from(0)
    variables.leave(code, frame)


def collect(code: Lowering, lower: Callable[[Consumer], None]) -> Value:
    """Returns a new list. `lower` adds a loop that passes each item to its argument, at one place."""
    name, types = code.temporary("list", list_of(JSON)), [NEVER]
    code.assign(name, literal([]))
    aliases.forget(code.path.state, name)

    def add(item: Value) -> None:
        item = storable(code, item)
        types[0] = item.type if list_of(item.type) != ANY else ANY
        code.assign(name, call("append", variable(name), convert(code, item, types[0]).expr))
        aliases.add(code.path.state, name, list_of(types[0]), item)

    lower(add)
    variables.require_lasting(code, types[0], code.frame)
    return aliases.of_variable(name, variable(name), list_of(types[0]))._replace(is_new=True)


@hooks.expression(ast.ListComp, ast.SetComp)
def _list(code: Lowering, node: ast.ListComp | ast.SetComp) -> Value:
    is_set = isinstance(node, ast.SetComp)
    any_order = is_set and not has_await(node)
    items = collect(code, lambda add: comprehend(code, node, lambda: add(code.value(node.elt)), any_order))
    return builtin_call(code, set, node, known(items, node)) if is_set else items


@hooks.expression(ast.DictComp)
def _dict(code: Lowering, node: ast.DictComp) -> Value:
    def pair() -> Value:
        return sequence(code, Kind.ROW, code.values([node.key, node.value]))

    pairs = collect(code, lambda add: comprehend(code, node, lambda: add(pair())))
    return builtin_call(code, dict, node, known(pairs, node))


def has_await(node: ast.AST) -> bool:
    """Returns whether an expression awaits, so that the order of its rounds can be observed."""
    return any(isinstance(each, ast.Await) for each in ast.walk(node))
