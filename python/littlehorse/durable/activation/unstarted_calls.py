"""Decides what becomes of the calls that the workflow has not started (03/E-6420, E-7503).

| The workflow | Result |
|---|---|
| can still reach the call | it becomes an open duty of the run (`losses.py`) |
| has lost the call, after using it as a result | the run fails, before the steps of this activation begin |
| has closed the call, or an exception has kept it from its `await` (`excused_calls.py`) | nothing |
| has lost the call otherwise | the run fails |

`if pending:` is no use as a result if the same function has `await pending`. A run that began before machine version 23
gets a warning in the last case, and a version that keeps the rules of 0.4.0 in the second too (03/E-6450).
"""

from __future__ import annotations

import re
from types import CodeType

from littlehorse._text.forgotten_awaits import explanation
from littlehorse.durable.activation.excused_calls import excuse_calls_of_each
from littlehorse.durable.activation.log import add_warning
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.unstorable import readable
from littlehorse.durable.machine.frames import Awaiting
from littlehorse.durable.machine.scope import Fault, scope

_PRUNED_DUTIES_MAX = 64
"""Number of open duties up to which each activation removes the calls that have started."""


def update_duties(state: RunState) -> None:
    """Makes the new unstarted calls open duties, and removes those that have started. The heap writes them next."""
    loop = state.loop
    # With many duties, a pass is due once as many operations have begun as would have started half of them.
    if len(loop.neglected) <= _PRUNED_DUTIES_MAX or loop.count >= state.notes.get("prunes_at", 0):
        for duty in [duty for duty in loop.neglected if isinstance(duty, Awaiting) and not duty.inner.is_unstarted()]:
            loop.set_neglected(duty, False)
        state.notes.pop("prunes_at", None)
    records = [record for record in scope.unstarted.values() if record.call.is_unstarted()]
    if records:
        excuse_calls_of_each()
        known = {id(duty.inner) for duty in loop.neglected if isinstance(duty, Awaiting)}
        for record in records:
            if not record.is_excused and id(record.call) not in known:
                # The workers of 0.5.0 can load an `Awaiting`, and pass over it at the end of the run.
                loop.set_neglected(Awaiting(record.call, default=record.place), True)
    if len(loop.neglected) > _PRUNED_DUTIES_MAX:
        state.notes.setdefault("prunes_at", loop.count + len(loop.neglected) // 2)


def lost_call_fault(duty: Awaiting) -> Fault:
    """Returns the error for a call that nothing will start."""
    return Fault(f"{duty.default}{explanation(duty.inner.callee_name())}. To drop a call on purpose, `close()` it")


def check_unstarted_calls(state: RunState, is_over: bool) -> None:
    """Raises Fault for a lost call that was used as a result. The heap must have written its rows."""
    records = [record for record in scope.unstarted.values() if record.call.is_unstarted()]
    misused = [record for record in records if not all(_awaits(state.program, *use) for use in record.uses)]
    if misused:
        reachable = () if is_over else {id(value) for value, _ in readable(state, without=state.loop.neglected)}
        for record in misused:
            if id(record.call) not in reachable and not scope.has_earlier_rules():
                raise Fault(record.place + explanation(record.call.callee_name()))
    if not scope.host.forbids_losses:
        lost = (record for record in records if is_over or state.heap.parts_of(record.call) is None)
        for text in dict.fromkeys(f"{it.place}coroutine {it.call.callee_name()!r} was never awaited" for it in lost):
            add_warning(text)


def _awaits(program: Program, code: CodeType, variables: tuple[str, ...]) -> bool:
    """Returns whether a function awaits one of these variables somewhere."""
    number = program.code_number(code)
    texts = [] if number is None else [text for _, text, *_ in program.bundle.lines["awaits"][number]]
    return any(re.search(rf"\bawait {re.escape(name)}(?![\w.(\[])", text) for name in variables for text in texts)
