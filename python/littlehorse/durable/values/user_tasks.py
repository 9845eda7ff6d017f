"""Builds the node of a user task, for the WfSpec and for the arguments that an activation gives it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta

from littlehorse._connection.admin.signed_forms_pb2 import DeclaredValue, FormSignature, SigningRules
from littlehorse._connection.admin.workflow_activation_pb2 import UserTaskPrefill
from littlehorse._definitions.signers import SignedForm
from littlehorse.durable.values.assignments import literal
from littlehorse.durable.values.signed import SigningTime
from littlehorse.model import UTActionTrigger, VariableAssignment, VariableValue
from littlehorse.model.wf_spec_pb2 import Node

_ReminderDelays = Callable[[object, object], list[float]]


def user_task_node(texts: Mapping[str, VariableAssignment], delay: object) -> Node:
    """Returns the node for the options of `ask`: its texts as assignments, and `reassign_after`. Raises ValueError."""
    group = texts.get("group")
    successor = texts.get("reassign_to")
    node = Node(user_task={"user_id": texts.get("user"), "user_group": group, "notes": texts.get("notes")})
    if delay is None and successor is None:
        return node
    if isinstance(delay, timedelta):
        delay = math.ceil(delay.total_seconds())
    if not isinstance(delay, int) or (successor is None and group is None):
        raise ValueError("reassign_after is a number of seconds, and needs a new owner: pass reassign_to, or a group")
    hook = UTActionTrigger.UTHook.ON_TASK_ASSIGNED if successor is None else UTActionTrigger.UTHook.ON_ARRIVAL
    owner = {"user_id": successor, "user_group": group}
    node.user_task.actions.add(delay_seconds=literal(VariableValue(int=delay)), hook=hook, reassign=owner)
    return node


def accepting_timedeltas(reminder_delays: _ReminderDelays) -> _ReminderDelays:
    """Wraps `reminder_delays` of `library/primitives.py`, which takes only seconds, so that it takes timedeltas too."""
    return lambda remind, remind_after: reminder_delays(remind, _in_seconds(remind_after))


def _in_seconds(remind_after: object) -> object:
    if isinstance(remind_after, Iterable):
        return [delay.total_seconds() if isinstance(delay, timedelta) else delay for delay in remind_after]
    return remind_after.total_seconds() if isinstance(remind_after, timedelta) else remind_after


def signing_rules(excluded: Iterable[str], distinct: str, earlier_signers: Iterable[str] = ()) -> SigningRules:
    """Returns the rules in the last arguments of the operation of an `ask_signed`."""
    return SigningRules(excluded=excluded, distinct=distinct, earlier_signers=earlier_signers)


def signing_rules_in(arguments: Node) -> SigningRules | None:
    """Returns the rules among the unknown fields of a step's arguments; None unless its form is signed."""
    extension = UserTaskPrefill.FromString(arguments.SerializeToString())
    return extension.signing if extension.HasField("signing") else None


def shown_values_in(arguments: Node) -> Sequence[DeclaredValue]:
    """Returns the values of `shows=` in the arguments of a step."""
    return UserTaskPrefill.FromString(arguments.SerializeToString()).shows


def prefilled_results_in(arguments: Node) -> Mapping[str, VariableValue]:
    """Returns the results with which the user task of a step begins."""
    return UserTaskPrefill.FromString(arguments.SerializeToString()).results


def refused_author_in(arguments: Node) -> str:
    """Returns the user to whom a form returns because a validator has refused an answer; otherwise nothing."""
    return UserTaskPrefill.FromString(arguments.SerializeToString()).refused.user


def signed_result(answers: object, signature: FormSignature, rules: SigningRules) -> tuple[object, ...] | None:
    """Returns the result of that operation; None if a repair supplies an answer that breaks the rules (06/E-4705)."""
    refusal = SignedForm(rules).restriction().refusal(signature.user, signature.actor)
    if refusal or rules.distinct not in ("", signature.distinct):
        return None
    time: SigningTime = (signature.time_ms, True) if signature.HasField("absent_account") else signature.time_ms
    return answers, signature.user, signature.actor, time
