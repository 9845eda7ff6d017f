"""Describes a user task with the few facts about its run that its user needs: the deadline and the title values.

*Title values* are the values of the run that are shown with a form (see `title_values.py`). The *row* of a run is what
`keys.run_row` makes of its record: there, masks are applied and long values are shortened.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import InboxDeadline, InboxTask, WfSpecSource
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._connection.admin.workflow_activation_pb2 import UserTaskPrefill
from littlehorse._connection.version_key import VersionKey
from littlehorse._definitions.capacities import GivenSignatures
from littlehorse._definitions.signers import Restriction
from littlehorse._definitions.spec_schemas import has_present_rules, schemas_of, shown_schema
from littlehorse._runs.fallback.names import named_variables
from littlehorse._runs.fallback.titles import text_in_title
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.internal.record_pb2 import NodeRecord, RunRecord, ShownValues, SpecRecord
from littlehorse._server.search.inbox import related_forms
from littlehorse._server.search.inbox.drafts import SignedDraft, first_prefill, replaced_prefill, signed_draft
from littlehorse._server.search.inbox.indexed_run import IndexedRun, Variables
from littlehorse._server.search.inbox.operator_changes import operator_changes
from littlehorse._server.search.inbox.title_values import (
    MASK,
    TITLE_VALUES_MAX,
    changed_values,
    changes_of_form,
    confidential_names,
    masked_variables,
    present_values,
    recorded_values,
    revealed_values,
    title_values,
)
from littlehorse._server.search.run_index import RunIndex, whole_record
from littlehorse._values.converter.json_schema import NAIVE_TIMES, Schema
from littlehorse.model import (
    ASSIGNED,
    UNASSIGNED,
    NodeRunId,
    UserTaskDef,
    UserTaskDefId,
    UserTaskRun,
    UserTaskRunId,
    UTActionTrigger,
    VariableAssignment,
    WfRunId,
    WfSpec,
)
from littlehorse.shard.scan import FORMAT, View

_RESULT_TEXT_BYTES_MAX = 80


class TaskRow(NamedTuple):
    """A user task. For an open signed form, the row also says who may not answer it, and whose draft it has."""

    task: InboxTask
    restriction: Restriction | None
    """As far as the record of its run says; see `TaskReader.in_tree`."""
    draft: SignedDraft | None
    step_arguments: bytes
    shown: ShownValues
    barred_successor: str
    """The user to whom a timer could not assign the form (06/E-9131)."""

    def reveal(self) -> None:
        """Removes the masks from the values of a signed form (06/E-8105)."""
        self.task.ClearField("title_values")
        self.task.title_values.extend(
            revealed_values(self.shown, UserTaskPrefill.FromString(self.step_arguments).shows)
        )
        self.task.is_revealed = True

    def shown_file(self, sha256: str) -> bytes | None:
        """Returns a file of `shows=`, unless the title values of `task` lack it because of a mask or a right."""
        if not any(f'"{sha256}"' in (it.value.json_obj or it.value.json_arr) for it in self.task.title_values):
            return None
        declared = UserTaskPrefill.FromString(self.step_arguments).shows
        return next((value.files[sha256] for value in declared if sha256 in value.files), None)


class TaskReader:
    """Reads user tasks of one tenant from open stores."""

    def __init__(self, services: DataServices, tenant: str, views: dict[int, View]) -> None:
        self.index = RunIndex(services, tenant, views)
        self.views = views
        self._services = services
        self._tenant = tenant
        self._specs: dict[tuple[int, int], WfSpec] = {}
        self._schemas: dict[tuple[int, int], Mapping[str, Schema]] = {}
        self._moved_schemas: dict[tuple[str, str], Mapping[str, Schema]] = {}
        self._titles: dict[tuple[int, int], list[str]] = {}
        self._forms: dict[tuple[str, int], UserTaskDef | None] = {}
        self._descriptions: dict[VersionKey, Mapping[str, str]] = {}
        self._given: dict[bytes, GivenSignatures] = {}
        self._latest: tuple[tuple[bytes, bytes], IndexedRun] | None = None

    def run_key(self, id: UserTaskRunId) -> bytes:
        """Returns the key of the record of a task's run."""
        return self._services.keys.run_key(self._tenant, id.wf_run_id.SerializeToString())

    def form(self, id: UserTaskDefId) -> UserTaskDef | None:
        """Returns a UserTaskDef; None if it was deleted."""
        if (id.name, id.version) not in self._forms:
            stored = self._services.definitions.get(Kind.USER_TASK_DEF, self._tenant, id.name, id.version)
            self._forms[id.name, id.version] = UserTaskDef.FromString(stored.value) if stored else None
        return self._forms[id.name, id.version]

    def read(self, shard: int, id: UserTaskRunId, stored: bytes, with_schema: bool = False) -> TaskRow | None:
        """Returns a task without its form, given the stored record of its run; None if the run has no such task."""
        indexed = self._indexed(shard, self.run_key(id), stored)
        run, node = indexed.record, indexed.form(id) or self.spilled_node(shard, id)
        if node is None or not run.spec_uid:
            return None
        wf_spec = self._spec(shard, run, node.node_run.id.thread_run_number)
        deadlines = _deadlines(indexed, node, wf_spec)
        schemas = self.form_schemas(shard, run, node) if with_schema else {}
        schema = schemas.get(node.user_task_run.user_task_def_id.name)
        names = self._title_names(shard, run)
        form = node.user_task_run.user_task_def_id.name
        draft = signed_draft(run, node, partial(self.spilled_node, shard))
        results = node.user_task_run.results if draft is None else draft.prefill
        task = InboxTask(
            form=UserTaskDef(description=self._form_descriptions(wf_spec).get(form)),
            task=masked_task(node.user_task_run) if node.has_masked_answer else node.user_task_run,
            deadline=min(deadlines, key=lambda deadline: deadline.due_ms, default=None),
            title_values=title_values(names, indexed.variables(0, names), run.history.title),
            wf_spec_name=run.wf_run.wf_spec_id.name,
            form_schema="" if schema is None else json.dumps(schema),
            signature=node.signing.signature if node.signing.HasField("signature") else None,
            hand_over=related_forms.hand_over_of(node),
            refused_answer=related_forms.refused_answer(node),
            repeated_as=indexed.repeated_as(node),
            is_returned=related_forms.is_returned(node),
            is_signed_form=node.HasField("signing"),
            started_by=run.history.starter.name if node.HasField("signing") else "",
            is_unchecked=related_forms.is_unchecked(run, node),
            preceding_forms=self._preceding_forms(run, node, schemas) if with_schema else (),
            result_texts=() if with_schema or node.has_masked_answer else _result_texts(results),
        )
        if node.signing.HasField("shown"):
            task.ClearField("title_values")
            masked = self.later_masks(shard, run, node.signing.shown)
            task.title_values.extend(recorded_values(node.signing.shown, masked))
            task.confidential_values.extend(confidential_names(node.signing.shown, masked))
            task.has_recorded_values = True
        if with_schema and node.HasField("signing"):
            self._add_changes(task, shard, run, node.signing.shown)
            if node.signing.HasField("signature") and schema is not None:
                prefill, answer = (
                    first_prefill(run, node, partial(self.spilled_node, shard)),
                    node.user_task_run.results,
                )
                task.replaced_prefill = replaced_prefill(prefill, answer, schema, is_masked=node.has_masked_answer)
        else:
            del task.title_values[TITLE_VALUES_MAX:]
        signing = node.signing
        return TaskRow(
            task, indexed.restriction(node), draft, node.step.arguments, signing.shown, signing.barred_successor
        )

    def _indexed(self, shard: int, key: bytes, stored: bytes) -> IndexedRun:
        """Decodes a record, unless the previous task had the same one."""
        if self._latest is None or self._latest[0] != (key, stored):
            keys = self._services.keys
            self._latest = (key, stored), IndexedRun(keys, key, whole_record(keys, self.views[shard], key, stored))
        return self._latest[1]

    def in_tree(self, shard: int, id: WfRunId, restriction: Restriction | None) -> Restriction | None:
        """Completes the restriction of a form in this run with the signatures that its ancestors know (06/E-9123)."""
        if restriction is None:
            return None
        given = []
        while id.HasField("parent_wf_run_id"):
            id = id.parent_wf_run_id
            if (key := id.SerializeToString()) not in self._given:
                self._given[key] = GivenSignatures(self.run_record(shard, id).history.signed_values.given_signatures)
            given.append(self._given[key])
        return restriction.after(given).simplified()

    def later_masks(self, shard: int, run: RunRecord, shown: ShownValues) -> set[str]:
        """Returns the variables whose present masks also hide what a form has recorded of them (06/E-8106).

        A worker has masked the values of a watched form, so a secret that a variable gets later is not theirs.
        """
        masked = masked_variables(run)
        if not (masked and shown.watch_id):
            return masked
        wf_spec = self._spec(shard, run, 0)
        declared = (it.var_def for it in named_variables(wf_spec, wf_spec.entrypoint_thread_name))
        return masked & {it.name for it in declared if it.masked_value or it.type_def.masked}

    def _add_changes(self, task: InboxTask, shard: int, run: RunRecord, shown: ShownValues) -> None:
        """Adds to a signed form what has changed in its tree."""
        task.forced_changes.extend(changes_of_form(operator_changes(run, partial(self.run_record, shard)), task, shown))
        moved = partial(self.moved_schemas, task.wf_spec_name, task.forced_changes)
        task.changed_values.extend(changed_values(shown, present_values(shown, run, self._services.keys), moved))

    def form_schemas(self, shard: int, run: RunRecord, node: NodeRecord) -> Mapping[str, Schema]:
        """Returns the schemas of the forms in the version of a NodeRun, by name."""
        thread = node.node_run.id.thread_run_number
        key = (shard, run.migration.spec_uids.get(thread, run.spec_uid))
        if key not in self._schemas:
            schemas = schemas_of(self._spec(shard, run, thread))
            rules = {NAIVE_TIMES: True} if has_present_rules(schemas) else {}
            self._schemas[key] = {name: form | rules for name, form in schemas.get("forms", {}).items()}
        return self._schemas[key]

    def moved_schemas(self, workflow: str, changes: Iterable[ForcedChange], variable: str) -> list[Schema]:
        """Returns the schemas of a variable in the versions to which these changes have moved runs of a workflow."""
        moves = (it for it in changes if it.kind == ForcedChange.MIGRATION and it.name == workflow)
        versions = dict.fromkeys(move.value.str for move in moves if not move.is_deployment)
        return [shown_schema(self._version_schemas(workflow, version), variable) for version in versions]

    def _version_schemas(self, workflow: str, version: str) -> Mapping[str, Schema]:
        """Returns the schemas of a version such as `1.2`. A signature may outlive it, and then gets the latest ones.
        So does one whose changes were erased, which leaves `version` empty."""
        if (workflow, version) not in self._moved_schemas:
            definitions = self._services.definitions
            numbers = map(int, version.split("."))
            stored = definitions.get(Kind.WF_SPEC, self._tenant, workflow, *numbers) if version else None
            stored = stored or next(reversed(definitions.versions(Kind.WF_SPEC, self._tenant, workflow)), None)
            self._moved_schemas[workflow, version] = schemas_of(WfSpec.FromString(stored.value if stored else b""))
        return self._moved_schemas[workflow, version]

    def run_record(self, shard: int, id: WfRunId) -> RunRecord:
        """Returns the record of another run of the tree, which is empty if that run was deleted."""
        stored = self.index.run_record(shard, id)
        key = self._services.keys.run_key(self._tenant, id.SerializeToString())
        message = None if stored is None else self._services.keys.message_in(key, stored)
        return RunRecord.FromString(message[1] if message else b"")

    def _preceding_forms(self, run: RunRecord, node: NodeRecord, schemas: Mapping[str, object]) -> Iterator[InboxTask]:
        for earlier in related_forms.preceding_forms(run, node):
            task = related_forms.shortened(earlier.user_task_run)
            schema = schemas.get(task.user_task_def_id.name)
            yield InboxTask(
                task=masked_task(task) if earlier.has_masked_answer else task,
                form=self.form(task.user_task_def_id),
                form_schema="" if schema is None else json.dumps(schema),
                signature=earlier.signing.signature,
            )

    def _form_descriptions(self, wf_spec: WfSpec) -> Mapping[str, str]:
        """Returns the docstrings of the forms of a Python workflow, which are in its source (06/E-2620)."""
        key = VersionKey.from_id(wf_spec.id)
        if key not in self._descriptions:
            stored = self._services.definitions.get(Kind.WF_SPEC_SOURCE, self._tenant, *key) if key.name else None
            self._descriptions[key] = WfSpecSource.FromString(stored.value if stored else b"").form_descriptions
        return self._descriptions[key]

    def _title_names(self, shard: int, run: RunRecord) -> list[str]:
        """Returns the names of the searchable variables of a run, or else those of its required inputs."""
        key = (shard, run.migration.spec_uids.get(0, run.spec_uid))
        if key not in self._titles:
            wf_spec = self._spec(shard, run, 0)
            declared = named_variables(wf_spec, wf_spec.entrypoint_thread_name)
            chosen = [it for it in declared if it.searchable] or [it for it in declared if it.required]
            self._titles[key] = [it.var_def.name for it in chosen]
        return self._titles[key]

    def spilled_node(self, shard: int, id: UserTaskRunId) -> NodeRecord | None:
        """Returns the NodeRun of a task that has a record of its own, as closed nodes of long runs have."""
        try:
            thread, position = map(int, id.user_task_guid.partition("g")[0].split("-"))
            node_run_id = NodeRunId(wf_run_id=id.wf_run_id, thread_run_number=thread, position=position)
        except ValueError:  # no task has such a guid (06/U-13)
            return None
        key = self._services.keys.node_key(self._tenant, node_run_id.SerializeToString())
        node = NodeRecord.FromString(self.index.message(shard, key))
        return node if node.user_task_run.id == id else None

    def _spec(self, shard: int, run: RunRecord, thread: int) -> WfSpec:
        """Returns the WfSpec that a thread is bound to, which may be deleted or, during a migration, not the run's."""
        uid = run.migration.spec_uids.get(thread, run.spec_uid)
        if (shard, uid) not in self._specs:
            stored = self.index.wf_specs(shard, run.wf_run.wf_spec_id.name)
            records = (SpecRecord.FromString(value.removeprefix(FORMAT)) for value in stored)
            self._specs[shard, uid] = WfSpec.FromString(next((it.wf_spec for it in records if it.uid == uid), b""))
        return self._specs[shard, uid]


def masked_task(task: UserTaskRun) -> UserTaskRun:
    """Masks the answers of a task. An open task keeps its draft, because the form shows it (03/E-1287)."""
    drafts = [event.saved.results for event in task.events]
    for results in drafts if task.status in (UNASSIGNED, ASSIGNED) else [*drafts, task.results]:
        for value in results.values():
            value.CopyFrom(MASK)
    return task


def _result_texts(results: Variables) -> list[str]:
    """Returns the first short texts and numbers in a form, which tell it from similar forms (06/E-5753)."""
    values = (value for _, value in sorted(results.items()) if value.ByteSize() <= _RESULT_TEXT_BYTES_MAX)
    texts = (text_in_title(value) for value in values if value.WhichOneof("value") in ("str", "int", "double"))
    # A field with a record or a list holds JSON (03/E-1271), which is left out.
    return [text for text in texts if text and text[0] not in "[{"][:TITLE_VALUES_MAX]


def _deadlines(run: IndexedRun, node: NodeRecord, wf_spec: WfSpec) -> Iterator[InboxDeadline]:
    """Yields the timers that will have an effect, by the rules of `run_action` in the machine (06/U-58).

    A task that has ended has no timers.
    """
    task, node_run = node.user_task_run, node.node_run
    yield from (InboxDeadline(due_ms=due_ms, cancels=True) for due_ms in run.timeouts(node))
    for timer in run.triggers(node):
        actions = wf_spec.thread_specs[node_run.thread_spec_name].nodes[node_run.node_name].user_task.actions
        if timer.user_task_trigger.action >= len(actions):
            continue
        action, has_same_owner = actions[timer.user_task_trigger.action], timer.user_task_trigger.epoch == task.epoch
        if action.HasField("cancel") and (has_same_owner or action.hook == UTActionTrigger.ON_ARRIVAL):
            yield InboxDeadline(due_ms=timer.due_ms, cancels=True)
        elif action.HasField("reassign") and has_same_owner and task.status == ASSIGNED:
            sources = (action.reassign.user_id, action.reassign.user_group)
            variables = run.variables(timer.thread_run_number, [it.variable_name for it in sources])
            owners = [_name(it, variables) for it in sources]
            # A reassignment without any name has no effect (06/U-62).
            if (next_owner := next((name for name in owners if name is not None), None)) is not None:
                yield InboxDeadline(due_ms=timer.due_ms, next_owner=next_owner)


def _name(assignment: VariableAssignment, variables: Variables) -> str | None:
    """Returns the name of a user or group: None if there is none, and an empty one if it must be computed."""
    source = assignment.WhichOneof("source")
    if source is None:
        return None
    value = assignment.literal_value if source == "literal_value" else variables.get(assignment.variable_name)
    if value is None or assignment.WhichOneof("path") or value.WhichOneof("value") not in (None, "str"):
        return ""
    return value.str if value.str.strip() else None
