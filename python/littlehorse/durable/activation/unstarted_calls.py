"""Decides at the end of an activation what becomes of the calls that the workflow has not started (03/E-6420).

| The workflow | Result |
|---|---|
| can still reach the call | nothing, since it may await the call later |
| has lost the call, after using it as a result | the run fails, before the steps of this activation begin |
| has lost the call otherwise | Python's warning in the run's log |

`if pending:` is no use as a result if the same function has `await pending`. A version that keeps the rules of 0.4.0
gets the warning in place of the failure, since its result may be right (03/E-6450).
"""

from __future__ import annotations

import re
from types import CodeType

from littlehorse._text.forgotten_awaits import explanation
from littlehorse.durable.activation.log import add_warning
from littlehorse.durable.activation.program import Program
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.unstorable import Holder, readable
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.unstarted import LazyCall, UnstartedCall

_FOLLOWED_ROWS_MAX = 500
"""Number of rows up to which a run's variables are searched for calls that only deserve a warning."""


def recall_unstarted_calls(state: RunState) -> None:
    """Records the calls that earlier activations have left in variables."""
    del state.notes["unstarted"]
    for value, holder in readable(state):
        if holder.variable and issubclass(type(value), LazyCall) and value.is_unstarted():
            scope.unstarted[id(value)] = UnstartedCall(value, None)


def check_unstarted_calls(state: RunState, is_over: bool) -> None:
    """Applies the table above to the recorded calls, after the heap has written its rows. Raises Fault."""
    records = [record for record in scope.unstarted.values() if record.call.is_unstarted()]
    if not records:  # as after `gather(ship(), notify())`
        return
    misused = [record for record in records if not all(_awaits(state.program, *use) for use in record.uses)]
    stored = [] if is_over else [record for record in records if state.heap.parts_of(record.call) is not None]
    is_followed = len(state.heap) <= _FOLLOWED_ROWS_MAX
    holders = {id(record.call): Holder() for record in stored}
    if stored and (misused or is_followed):
        holders = {id(value): holder for value, holder in readable(state) if id(value) in holders}
    for record in misused:
        if id(record.call) not in holders and not scope.has_earlier_rules():
            raise Fault(record.place + explanation(record.call.callee_name()))
    lost = (record for record in records if id(record.call) not in holders)
    for text in dict.fromkeys(f"{it.place}coroutine {it.call.callee_name()!r} was never awaited" for it in lost):
        add_warning(text)
    if is_followed and any(holder.variable for holder in holders.values()):
        state.notes["unstarted"] = True


def _awaits(program: Program, code: CodeType, variables: tuple[str, ...]) -> bool:
    """Returns whether a function awaits one of these variables somewhere."""
    number = program.code_number(code)
    texts = [] if number is None else [text for _, text, *_ in program.bundle.lines["awaits"][number]]
    return any(re.search(rf"\bawait {re.escape(name)}(?![\w.(\[])", text) for name in variables for text in texts)
