"""Keeps a run from leaving a `with` statement in another process than the one that has entered it (03/E-6430).

    with connection:                        # a transaction of this worker
        connection.execute(INSERT)
        await receive("paid")

The next worker would commit its own connection, and the row would be lost. A run may therefore wait inside the context
manager of an installed package only as follows:

| The manager | A wait inside it |
|---|---|
| affects the whole process, or belongs to a thread | fails at once |
| is known or registered to hold nothing of its process | is safe |
| any other | is noted, and fails if another process, a rescue or a rerun continues it |

In a version that keeps the rules of 0.4.0, the last row fails only for known transactions, sessions and locks.
"""

from __future__ import annotations

import os
import uuid
from types import BuiltinMethodType, MethodType

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest
from littlehorse._text.class_names import class_name
from littlehorse._values.classes import is_installed
from littlehorse._values.libraries import PORTABLE_CONTEXTS
from littlehorse._values.registry.encodings import encoding_of
from littlehorse.durable.activation.log import add_warning
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.unstorable import fault_at, readable
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.statements import affects_process, belongs_to_process, belongs_to_thread
from littlehorse.durable.state.instances import described

_PROGRAM_ID = uuid.uuid4().hex[:12]

_METHOD_TYPES = (MethodType, BuiltinMethodType)

_ADVICE = "Move the `with` statement into a task, or end it before the await"


def _owner(run_id: str) -> str:
    """Identifies a run in this process. A forked process has the same `_PROGRAM_ID`."""
    return f"{_PROGRAM_ID}-{os.getpid()} {run_id}"


def _is_portable(cls: type) -> bool:
    """Returns whether any process may leave a context manager that another one has entered."""
    definer = next((base for base in cls.__mro__ if "__exit__" in vars(base)), cls)
    name = f"{definer.__module__}.{definer.__qualname__}."
    is_known = name.startswith(tuple(f"{known}." for known in PORTABLE_CONTEXTS))
    return is_known or not is_installed(definer) or encoding_of(cls) is not None


def _only_warns(cls: type) -> bool:
    """Returns whether another process may leave a manager that is not known to be safe, with a warning (03/E-6450)."""
    return not belongs_to_process(cls) and scope.has_earlier_rules()


def note_open_contexts(state: RunState) -> None:
    """Notes the context managers that this activation has entered and not left. Raises Fault."""
    for method in scope.entered.values():
        manager = getattr(method, "__self__", None)
        cls = type(manager)
        if manager is None or id(manager) in state.heap.lost:  # `require_storable` then also names the line
            continue
        if affects_process(cls):
            raise Fault(f"The workflow waits inside {described(cls)}, which affects the whole worker: leave it before")
        if belongs_to_thread(cls):
            raise Fault(
                f"The workflow waits inside {described(cls)}, which belongs to a thread of its worker. {_ADVICE}"
            )
        if not _is_portable(cls) and id(method) not in state.heap.lost:
            owners = state.notes.setdefault("entered", {})
            if class_name(cls) not in owners:
                risk = "it may lose its work" if _only_warns(cls) else "it fails"
                add_warning(f"The workflow waits inside {described(cls)}, so {risk} if another worker continues it")
            owners[class_name(cls)] = _owner(scope.host.run_id)


def require_own_contexts(state: RunState, request: ActivationRequest) -> None:
    """Raises Fault if the run is still inside a noted context manager that is not open in this process.

    That also holds after a rescue, since the error has left the `with` statement.
    """
    owners = state.notes["entered"]
    foreign = {name for name, owner in owners.items() if request.is_rescued or owner != _owner(request.run_id)}
    for value, holder in readable(state) if foreign else ():
        manager = value.__self__ if type(value) in _METHOD_TYPES else None
        cls = type(manager)
        if class_name(cls) in foreign and value == getattr(manager, "__exit__", None) and not _is_portable(cls):
            if _only_warns(cls):
                add_warning(f"The run continues inside {described(cls)} that is not open in this worker")
                continue
            text = (
                f"The run waits inside {described(cls)} that is not open in this worker, so its work may be lost. "
                f"{_ADVICE}, and rerun it from there. If the class holds nothing of its process, describe it with "
                "register_type(), and rescue the run"
            )
            raise fault_at(holder.frame, text)
    for name in foreign:
        del owners[name]
    scope.own_contexts = owners
    if not owners:
        del state.notes["entered"]
