"""Indexes the record of a run, so that reading one of its forms does not cost more when it has thousands of them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping
from functools import cached_property

from littlehorse._definitions.capacities import GivenSignatures
from littlehorse._definitions.signers import Restriction, SignedForm
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import Deadline, NodeRecord, RunRecord
from littlehorse._server.search.inbox import related_forms
from littlehorse._server.search.inbox.title_values import MASK
from littlehorse._values.notes.secrets import has_secret_notes
from littlehorse.model import ASSIGNED, DONE, UNASSIGNED, UserTaskRunId, Variable, VariableValue

# Largest value that is taken directly from a record. It is well below the size from which rows shorten a value.
_SIMPLE_BYTES_MAX = 16 << 10

Variables = Mapping[str, VariableValue]


class IndexedRun:
    """The record of a run. Each index is built when it is first needed."""

    def __init__(self, keys: KeyLayout, key: bytes, whole_record: bytes) -> None:
        self._keys = keys
        self._stored = whole_record
        message = keys.message_in(key, whole_record)
        self.record = RunRecord.FromString(message[1] if message else b"")

    def form(self, id: UserTaskRunId) -> NodeRecord | None:
        """Returns the NodeRun of a user task, unless that has a record of its own."""
        node = self._forms.get(id.user_task_guid)
        return node if node is not None and node.user_task_run.id == id else None

    def variables(self, thread: int, names: Collection[str]) -> Variables:
        """Returns these variables as the row of the run has them. A row has no other thread's variables."""
        found = [self._variables[name] for name in names if thread == 0 and name in self._variables]
        if all(_is_simple(variable) for variable in found):
            return {it.id.name: MASK if it.masked and it.HasField("value") else it.value for it in found}
        return self._row_variables

    def triggers(self, node: NodeRecord) -> list[Deadline]:
        """Returns the timers of the actions of a user task."""
        return self._triggers.get(_position(node), [])

    def timeouts(self, node: NodeRecord) -> list[int]:
        """Returns the times at which the timeouts of a Python workflow cancel an open task (03/E-1226)."""
        if not node.HasField("operation") or node.user_task_run.status not in (ASSIGNED, UNASSIGNED):
            return []
        own, linked = self._sleeps
        return [due for it in node.step.linked_operations for due in own[it]] + linked[node.operation.number]

    def restriction(self, node: NodeRecord) -> Restriction | None:
        """Returns who may not answer an open signed form, as far as this record says."""
        if not node.HasField("signing") or node.user_task_run.status not in (ASSIGNED, UNASSIGNED):
            return None
        related = self._related_forms.get(node.signing.rules.distinct, ())
        others = (_signed_form(it) for it in related if it.user_task_run.id != node.user_task_run.id)
        return _signed_form(node).restriction(others).after([self._given_signatures])

    def repeated_as(self, node: NodeRecord) -> str:
        """Returns the guid of the task that has opened because the answer at `node` was refused; otherwise empty."""
        return related_forms.repeated_as(self._repetitions, node) if node.user_task_run.status == DONE else ""

    @cached_property
    def _repetitions(self) -> list[NodeRecord]:
        return [it for it in self._forms.values() if related_forms.refused_answer(it) is not None]

    @cached_property
    def _forms(self) -> dict[str, NodeRecord]:
        return {it.user_task_run.id.user_task_guid: it for it in self.record.nodes if it.HasField("user_task_run")}

    @cached_property
    def _variables(self) -> dict[str, Variable]:
        return {it.id.name: it for it in self.record.variables if it.id.thread_run_number == 0}

    @cached_property
    def _row_variables(self) -> Variables:
        # Decodes the record again, because only its row has masks within values, and shortens long ones.
        row = self._keys.run_row(self._stored)
        return {it.id.name: it.value for it in map(Variable.FromString, row.variables if row else [])}

    @cached_property
    def _triggers(self) -> dict[tuple[int, int], list[Deadline]]:
        found: dict[tuple[int, int], list[Deadline]] = {}
        for timer in self.record.deadlines:
            if timer.HasField("user_task_trigger"):
                found.setdefault((timer.thread_run_number, timer.position), []).append(timer)
        return found

    @cached_property
    def _sleeps(self) -> tuple[Mapping[int, list[int]], Mapping[int, list[int]]]:
        """The ends of the sleeps by their own operations, and by the operations that they are linked with."""
        ends = {(it.thread_run_number, it.position): it.due_ms for it in self.record.deadlines if it.HasField("sleep")}
        own, linked = defaultdict[int, list[int]](list), defaultdict[int, list[int]](list)
        for timer in self.record.nodes if ends else ():
            if (due_ms := ends.get(_position(timer))) is not None:
                own[timer.operation.number].append(due_ms)
                for number in timer.step.linked_operations:
                    linked[number].append(due_ms)
        return own, linked

    @cached_property
    def _related_forms(self) -> dict[str, list[NodeRecord]]:
        found: dict[str, list[NodeRecord]] = {}
        for node in self._forms.values():
            if distinct := node.signing.rules.distinct:
                found.setdefault(distinct, []).append(node)
        return found

    @cached_property
    def _given_signatures(self) -> GivenSignatures:
        return GivenSignatures(self.record.history.signed_values.given_signatures)


def _position(node: NodeRecord) -> tuple[int, int]:
    return node.node_run.id.thread_run_number, node.node_run.id.position


def _signed_form(node: NodeRecord) -> SignedForm:
    holder, signing = node.user_task_run.user_id if node.user_task_run.status == ASSIGNED else "", node.signing
    return SignedForm(signing.rules, holder, signing.signature, signing.excluded_accounts, signing.matter)


def _is_simple(variable: Variable) -> bool:
    """Returns whether a variable is masked as a whole, or a row has its value unchanged."""
    has_parts = variable.value.WhichOneof("value") in ("struct", "array", "map") or has_secret_notes(variable.value)
    return variable.masked or (not has_parts and variable.value.ByteSize() <= _SIMPLE_BYTES_MAX)
