"""Follows the blocks of a waiting frame, to see which statements it may execute next."""

from __future__ import annotations

import ast
import functools
import itertools
import operator
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from littlehorse.durable.activation.pools.effects import Effect, effects_of, names_of, unwrapped
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.functions import StoredSite
from littlehorse.durable.format.handlers import Blocks
from littlehorse.durable.machine.catchers import could_handle_cancellation
from littlehorse.durable.machine.frames import Frame

_ACTIONS = ("jump", "await", "yield", "yieldfrom")
"""The actions after which a frame continues at a block."""

Test = Callable[[ast.stmt], bool]

Definitions = Mapping[str, frozenset[ast.expr]]
"""For each hidden variable, the expressions from which it may have its value. Lowering reuses these variables."""


class Paths:
    """The code of a frame that waits in the user's code, with the present values of its variables."""

    def __init__(self, program: Program, frame: Frame) -> None:
        site = program.site(frame)
        assert site is not None, "the frame waits in the user's code"
        self.frame = frame
        self.site = site
        self.names = names_of(frame)
        self._program = program
        self._blocks = program.blocks(frame)
        pairs = (pair for block in self._blocks.values() for pair in itertools.pairwise(block))
        self._keeping = {later: earlier for earlier, later in pairs if _is_lookup(later)}
        """For each lookup of a method whose argument is awaited, the statement that keeps its receiver."""
        self._effects: dict[ast.stmt, set[Effect]] = {}

    @functools.cached_property
    def definitions(self) -> dict[ast.stmt, Definitions]:
        """Its statements, as `definitions_in` returns them."""
        return definitions_in(self._blocks)

    @functools.cached_property
    def waiting(self) -> ast.stmt:
        """The statement in which it waits."""
        return self.awaits()[self.frame.pc or 0]

    def effects(self, statements: Iterable[ast.stmt]) -> set[Effect]:
        """Returns what some of its statements may do."""
        found = set[Effect]()
        for it in statements:
            if it not in self._effects:
                self._effects[it] = effects_of(self._program, filter(None, (self._keeping.get(it), it)), self.names)
            found |= self._effects[it]
        return found

    def has_effect(self, effect: Effect, statement: ast.stmt) -> bool:
        """Returns whether one of its statements may have an effect."""
        return effect in self.effects([statement])

    def awaits(self) -> dict[int, ast.stmt]:
        """Returns the statements at which it can wait, by the blocks that continue after them."""
        statements = (statement for block in self._blocks.values() for statement in block)
        return {number: it for it in statements if (number := _successor(it, *_ACTIONS[1:])) is not None}

    def cleanup(self, sites: Iterable[StoredSite]) -> list[ast.stmt]:
        """Returns the first statements of the `finally` blocks around some of its sites."""
        numbers = {number for site in sites for kind, number in site["handlers"] if kind == "finally" and number}
        return [statement for number in numbers for statement in self._blocks[number]]

    def on_cancellation(self) -> Iterator[ast.stmt]:
        """Yields the statements of the `finally` and `except` blocks that a cancellation would execute."""
        for kind, number in self.site["handlers"]:
            if number and (kind == "finally" or could_handle_cancellation(self.frame, number)):
                yield from self.ahead(start=number)

    def ahead(
        self, is_end: Test = lambda _: False, start: int | None = None, catches: bool = False
    ) -> Iterator[ast.stmt]:
        """Yields the statements that may follow its `await`, or the block `start`.

        A path stops before a statement for which `is_end` holds. It enters handlers only with `catches`.
        """
        if start is not None:
            return self._walk([self._blocks[start]], is_end, catches)
        starts = [self.frame.pc or 0, *(_handlers_at(self.site) if catches else ())]
        return self._walk([self._blocks[it] for it in starts], is_end, catches, self._exhausted)

    def after_timeout(self, is_end: Test) -> Iterator[ast.stmt]:
        """As `ahead`, if its `await` raises an exception."""
        return self._walk([self._blocks[it] for it in _handlers_at(self.site)], is_end, catches=True)

    def after(self, statement: ast.stmt, is_end: Test) -> Iterator[ast.stmt]:
        """As `ahead`, for the statements that may follow another one."""
        block = next(it for it in self._blocks.values() if statement in it)
        rest = self._walk(
            [block[block.index(statement) :]], lambda it: it is not statement and is_end(it), catches=True
        )
        return itertools.islice(rest, 1, None)

    def may_read(self, name: str) -> bool:
        """Returns whether it may read the present value of a variable."""
        is_read = False

        def is_end(statement: ast.stmt) -> bool:
            nonlocal is_read
            uses = {type(it.ctx) for it in ast.walk(statement) if isinstance(it, ast.Name) and it.id == name}
            is_read |= ast.Load in uses or (bool(uses) and isinstance(statement, ast.AugAssign))
            # `site["live"]` assumes that every `async with` may swallow an exception, and so skip an assignment.
            return bool(uses) or _swallows(statement)

        deque(self.ahead(is_end, catches=True), maxlen=0)
        return is_read

    @functools.cached_property
    def _exhausted(self) -> frozenset[str]:
        """The hidden variables of the `for` loops that have no item left."""
        iterators = (it for it in self.site["live"] if is_hidden(it) and hasattr(self.names.get(it), "__next__"))
        return frozenset(it for it in iterators if not operator.length_hint(self.names[it], 1))

    def _walk(
        self, starts: Iterable[Sequence[ast.stmt]], is_end: Test, catches: bool, exhausted: frozenset[str] = frozenset()
    ) -> Iterator[ast.stmt]:
        pending, reached = [(block, exhausted) for block in starts], set[object]()
        for block, exhausted in pending:
            for statement in block:
                if _is_endless_head(statement):
                    continue
                if is_end(statement):
                    break
                yield statement
                exhausted = exhausted.difference(_assigned(statement))
                for number in _successors(statement, catches):
                    if (number, exhausted) not in reached:
                        reached.add((number, exhausted))
                        pending.append((self._blocks[number], exhausted))
                if isinstance(statement, ast.Return) or _iterator_of(statement) in exhausted:
                    break


def is_hidden(name: str) -> bool:
    """Returns whether lowering has added a variable. `_v_` has the result of an `await`."""
    return name == "_v_" or (name.startswith("_t") and name[2:-1].isdigit())


def definitions_in(blocks: Blocks) -> dict[ast.stmt, Definitions]:
    """Returns the statements of a lowered function, each with the origins of the hidden variables before it."""
    found: dict[ast.stmt, Definitions] = {statement: {} for block in blocks.values() for statement in block}
    entries: dict[int, Definitions] = {0: {}}
    pending = [0]
    while pending:
        known = entries[number := pending.pop()]
        for statement in blocks[number]:
            found[statement] = known
            known = {**known, **{name: frozenset([value]) for name, value in _assigned(statement).items()}}
            for successor in _successors(statement, catches=True):
                before = entries.get(successor, {})
                merged = {**before, **{name: it | before.get(name, it) for name, it in known.items()}}
                if successor not in entries or merged != before:
                    entries[successor] = merged
                    pending.append(successor)
            if isinstance(statement, ast.Return):
                break
    return found


def statements_after(statement: ast.stmt, blocks: Blocks) -> list[ast.stmt]:
    """Returns the statements of a lowered function that may follow one of them."""
    found: list[ast.stmt] = []
    pending, reached = [it[it.index(statement) :] for it in blocks.values() if statement in it], set[int]()
    for block in pending:
        for it in block:
            found.append(it)
            pending += (blocks[number] for number in _successors(it, catches=True) if number not in reached)
            reached.update(_successors(it, catches=True))
            if isinstance(it, ast.Return):
                break
    return found[1:]


def successors_of(block: Sequence[ast.stmt]) -> Iterator[int]:
    """Yields the blocks that may follow a block, including the handlers that it opens."""
    for statement in block:
        yield from _successors(statement, catches=True)
        if isinstance(statement, ast.Return):
            break


def _assigned(statement: ast.stmt) -> dict[str, ast.expr]:
    """Returns the expressions that a statement assigns to hidden variables."""
    found = {}
    for node in ast.walk(statement):
        match node:
            case ast.Assign([ast.Name(name)], value) | ast.NamedExpr(ast.Name(name), value) if is_hidden(name):
                found[name] = value
            case ast.Return(ast.Tuple([ast.Constant("await"), operand, _])):
                found["_v_"] = operand
    return found


def _handlers_at(site: StoredSite) -> list[int]:
    return [number for _, number in site["handlers"] if number is not None]


def _successors(statement: ast.stmt, catches: bool) -> Iterator[int]:
    """Yields the blocks at which a statement may continue, and with `catches` the handler of a `try` that it opens."""
    match statement:
        case ast.FunctionDef():
            return
        case ast.AugAssign(ast.Attribute(ast.Name("_f_")), _, ast.Tuple([ast.Tuple([_, ast.Constant(int(handler))])])):
            yield from [handler] if catches else []
    yield from (number for node in ast.walk(statement) if (number := _successor(node, *_ACTIONS)) is not None)


def _successor(node: ast.AST, *actions: str) -> int | None:
    """Returns the block at which a frame continues after one of some actions; None for any other node."""
    match node:
        case ast.Return(ast.Tuple([ast.Constant(action), first, second])) if action in actions:
            match first if action == "jump" else second:
                case ast.Constant(int(block)):
                    return block
    return None


def _is_lookup(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Attribute)


def is_return(statement: ast.stmt) -> bool:
    """Returns whether a statement may end its function, or a `finally` block."""
    return any(isinstance(node, ast.Return) and _successor(node, *_ACTIONS) is None for node in ast.walk(statement))


def is_exit(statement: ast.stmt) -> bool:
    """Returns whether a statement may end its function without an exception."""
    actions = (node.value for node in ast.walk(statement) if isinstance(node, ast.Return))
    return any(isinstance(it, ast.Tuple) and getattr(it.elts[0], "value", None) == "return" for it in actions)


def _is_endless_head(statement: ast.stmt) -> bool:
    match statement:
        case ast.If(ast.UnaryOp(ast.Not(), ast.Constant(value))):  # the head of `while True`
            return bool(value)
    return False


def _swallows(statement: ast.stmt) -> bool:
    """Returns whether a statement tests the result of an `__aexit__`."""
    match statement:
        case ast.If(ast.UnaryOp(ast.Not(), ast.UnaryOp(ast.Not(), ast.Name("_v_")))):
            return True
    return False


def _iterator_of(statement: ast.stmt) -> str | None:
    """Returns the hidden variable from which a statement takes the next item of a `for` loop, if it does."""
    match statement:
        case ast.If(
            ast.UnaryOp(_, ast.Compare(ast.NamedExpr(_, ast.Call(_, [iterator, _])), _, [ast.Attribute(attr="END")]))
        ):
            return getattr(unwrapped(iterator), "id", None)
    return None
