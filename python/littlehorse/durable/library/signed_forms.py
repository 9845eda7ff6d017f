"""Replaces `ask_signed` and `started_by`. No loop is shared with `ask`, whose code is in released digests."""

from __future__ import annotations

from typing import Any

from littlehorse.durable.library.primitives import _call, _remind, _unstable_parts, reminder_delays
from littlehorse.durable.machine.runtime import Task, due_time, scope
from littlehorse.durable.values.signed import checked_rules, signed_answer
from littlehorse.exceptions import SerdeException


async def ask_signed(
    form: Any,
    /,
    *,
    user: str | None = None,
    group: str | None = None,
    exclude: Any = (),
    distinct: str | None = None,
    notes: str | None = None,
    reassign_after: Any = None,
    reassign_to: str | None = None,
    prefill: Any = None,
    remind: Any = None,
    remind_after: Any = None,
    _place_: Any = None,
) -> Any:
    if user is None and group is None:
        raise ValueError("ask_signed() needs a user or a group")
    rules = checked_rules(exclude, distinct)
    delays = reminder_delays(remind, remind_after)
    reminding = Task(_remind(remind, [due_time(each) for each in delays])) if delays else None
    shown = notes
    unstable = _unstable_parts(form, prefill)
    earlier_signers: tuple[str, ...] = ()
    try:
        while True:
            arguments = (user, group, shown, reassign_after, reassign_to, prefill, *rules, earlier_signers)
            result = await _call("ask", form, arguments, _place_)
            if result is None:  # a repair has supplied no answer that was given under these rules
                continue
            prefill, signer, actor, time_ms = result
            try:
                answer = scope.host.read_content(prefill, form, "The previous answer", *unstable)
            except Exception as error:  # only the form's own code knows all of its rules, and it may raise anything
                reason = error if isinstance(error, SerdeException) else f"The previous answer was refused: {error!r}"
                shown = f"{notes}\n\n{reason}" if notes else str(reason)
                earlier_signers = (*earlier_signers, signer, actor)
            else:
                return signed_answer(answer, signer, actor, time_ms)
    finally:
        if reminding is not None:
            reminding.cancel()


def started_by() -> str:
    return scope.host.starter or "anonymous"
