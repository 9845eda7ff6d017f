"""Stores the records of an agent's steps in the checkpoints of its tasks.

A checkpoint is a JSON array of entries, as text, so that the server changes no number. An entry is one of:

* `{"begin": KEY, "attempt": N}`: a tool is about to be called. Without a later entry for it, its worker has crashed.
* `{"end": KEY, "record": {...}}`: the outcome of a step.
* `{"forget": KEY, "attempt": N}`: the step must be executed again, and N of its attempts have failed.
* `{"failure": {...}}`: the run fails. Only a rescue continues it.
* `{"copy": true}`: the other entries repeat those of several tasks (`copies.py`), with `{"next_task": true}` between.
* `{"passed": true}`: a record has changes in the format of 0.6.0. An earlier worker fails its attempt at this entry.

Changes to the dependencies that are marked as secret are moved to the type notes of the checkpoint. The server returns
these only to the workers of the run (11/E-6601).

An entry that is stored twice has the same effect, so a checkpoint whose response was lost is sent again (04/TW-66).

A *step* is a model request, a tool call or another operation whose outcome must not be computed twice. Its *record* is
that outcome as JSON.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections import Counter
from typing import Any, NotRequired, TypedDict

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.reads import ignoring
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._text.truncation import truncate_text
from littlehorse._values.notes.format import Kind, decode_notes, encode_notes, notes_of, with_notes
from littlehorse.agents.copies import Segment, count_to_copy
from littlehorse.model import (
    CheckpointId,
    PutCheckpointRequest,
    PutCheckpointResponse,
    TaskRunId,
    VariableValue,
)
from littlehorse.model.task_run_pb2 import VarNameAndVal
from littlehorse.utils import sendable
from littlehorse.worker import WorkerContext
from littlehorse.worker.calling.masked_texts import MaskedTexts
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES, is_refused_for_its_size

_log = logging.getLogger("littlehorse.worker")

Record = dict[str, Any]
Entry = dict[str, Any]

READS_AT_ONCE = 16
"""Number of checkpoints that are fetched at the same time."""

IS_SECRET = "is_secret"
"""Marks the `deps` of a record."""

PASSED = "passed"
"""The key of the new values in a change (`state_changes.py`)."""

IS_HARMLESS = "is_harmless"
"""Marks secret `deps` without which a rerun can go on, because they have only cookies."""

_COPY = {"copy": True}
_NEXT_TASK = {"next_task": True}

_SECRETS = "journal"
"""The key of the secrets in the type notes. The server's `read/get.rs` knows it."""

_RUN_SUFFIX_LENGTH = 17
"""A hyphen and the digest of the run, in the guid of a task."""

_PROMPT = json.dumps("\0prompt")
"""Replaces a masked prompt in checkpoints, because every reader of the run can see them."""


class TaskCheckpoints(TypedDict):
    """The checkpoints of one task. `run` is another run if this one is a rerun of it."""

    run: str
    task: str
    checkpoints: int
    kept: NotRequired[str]
    """The token under which the worker of this task has kept its pass."""
    copied: NotRequired[int]
    """The number of tasks, up to this one, whose entries are repeated in the checkpoint after its others."""


class ConversationTooLarge(Exception):
    """The server cannot store the conversation, or one of its steps."""

    def __init__(self, what: str, size: int) -> None:
        super().__init__(
            f"The conversation is too large: {what} has {size:,} bytes, and a server stores up to "
            f"{STORED_VALUE_MAX_BYTES:,}. Return less from the tools, such as the address of a document instead of its "
            "text, or let the agent shorten its history"
        )


class StepsMissing(Exception):
    """The checkpoints of an earlier task were deleted."""


class Journal:
    """The records of all steps of a run, by their keys."""

    def __init__(self, context: WorkerContext, *, refuses_losses: bool = True) -> None:
        self._context = context
        self.refuses_losses = refuses_losses
        """Whether a release after 0.4.0 has deployed the run's version (11/E-6619)."""
        self._masked = MaskedTexts(context._scheduled_task.variables)
        prompt = next(iter(context._scheduled_task.variables), VarNameAndVal())
        self._prompt, self.is_prompt_masked = json.dumps(prompt.value.str, ensure_ascii=False), prompt.masked
        self._notes: list[Entry] = []
        self._writing = asyncio.Lock()
        self.tasks: list[TaskCheckpoints] = []
        """The tasks whose checkpoints were read, the oldest first. After `load`, the last is the current task."""
        self._segments: list[Segment] = []
        self.records: dict[str, Record] = {}
        self.begun: set[str] = set()
        """Tools without an outcome."""
        self.called: set[str] = set()
        """Tools that may have had their effects, whatever has become of them."""
        self.failed_attempts = Counter[str]()
        self.failure: dict[str, str] = {}
        self.warnings: list[str] = []
        """What `warn` has said in this pass."""
        self.size = 0
        """Number of bytes in all checkpoints."""

    async def load(self, finished: list[TaskCheckpoints]) -> None:
        """Reads the checkpoints of finished tasks, of tasks that a rescue has replaced, and of earlier attempts."""
        for tasks in _grouped_by_copy(finished):
            await self._read(*tasks)
            self._apply(_NEXT_TASK)
        for task in await replaced_tasks(self._context, _position_after(finished)):
            await self._read(task)
        await self._read(
            _checkpoints_of(self._context.task_run_id, self._context._scheduled_task.total_observed_checkpoints)
        )

    async def move_to(self, context: WorkerContext) -> bool:
        """Continues in the next task of the run. Returns false if that needs checkpoints which this journal lacks."""
        if context._scheduled_task.total_observed_checkpoints:
            return False
        if await replaced_tasks(context, _position_after(self.tasks)):
            return False
        self._context = context
        await self._read(_checkpoints_of(context.task_run_id, 0))
        return True

    async def copy_if_due(self) -> None:
        """Ends a task. It may store the entries of the latest tasks again, in one checkpoint. Raises like `write`."""
        if count := count_to_copy(self._segments):
            await self._context._attempt.write_checkpoint(self._copy(count))

    async def _copy(self, count: int) -> None:
        entries = [_COPY]
        for segment in self._segments[-count:]:
            found = (self._entries_in(value) for value in segment.values)
            own = (each for each in found if (_COPY in each) == (segment.task_count > 1))
            entries += [entry for each in own for entry in each if entry != _COPY] + [_NEXT_TASK]
        task, task_count = self.tasks[-1], sum(segment.task_count for segment in self._segments[-count:])
        value = await self._store("the steps so far, for faster replays", entries)
        task["checkpoints"], task["copied"] = task["checkpoints"] - 1, task_count
        self._segments[-count:] = [Segment(task_count, [value])]

    def note(self, key: str, record: Record) -> None:
        """Adds a record that is stored with the next checkpoint."""
        entry = {"end": key, "record": record}
        self._apply(entry)
        self._notes.append(entry)

    def warn(self, *texts: str) -> None:
        """Says in the logs of the task and of the worker that the run goes on without a value (11/E-6619)."""
        for text in map(self._masked.mask, texts):
            if text not in self.warnings:
                self.warnings.append(text)
                self._context.log(f"Warning: {text}")
                _log.warning("Run %s: %s", run_name(self._context.wf_run_id), text)

    @property
    def has_paths(self) -> bool:
        """Whether the run has begun after 0.4.0, which recorded neither inner steps nor all guardrails."""
        return bool(self.records["run"].get("has_paths"))

    @property
    def passes_changes(self) -> bool:
        """Whether a step may change only what a task could receive. That holds for the runs that began with 0.6.0."""
        return self.refuses_losses and ("run" not in self.records or "passes_changes" in self.records["run"])

    def keeps_whole_state(self) -> bool:
        """Returns whether all changes are restored and carried, and not only those that 0.4.0 kept (11/E-6619)."""
        return self.refuses_losses and self.has_paths

    def discard_notes(self) -> None:
        """Omits the records of `note` from the next checkpoint."""
        self._notes.clear()

    async def write(self, log: str, *entries: Entry) -> None:
        """Stores entries in a checkpoint. People read its `log`.

        Raises ConversationTooLarge, grpc.RpcError, and RuntimeError if the attempt has ended.
        """
        await self._context._attempt.write_checkpoint(self._write(log, entries))

    async def _write(self, log: str, entries: tuple[Entry, ...]) -> None:
        async with self._writing:
            notes, self._notes = self._notes, []
            value = await self._store(log, _with_format([*notes, *entries]))
            self._segments[-1].values.append(value)
            self.size += value.ByteSize() + value.str.count(_PROMPT) * len(self._prompt)
            for entry in entries:
                self._apply(entry)

    async def _store(self, log: str, entries: list[Entry]) -> VariableValue:
        shown, secrets = _split_secrets(entries)
        text = json.dumps(shown, ensure_ascii=False, separators=(",", ":"))
        # UTF-8 cannot encode a lone surrogate, but JSON can escape it.
        if sendable(text) != text:
            text = json.dumps(shown, separators=(",", ":"))
        stored = text.replace(self._prompt, _PROMPT) if self.is_prompt_masked else text
        value = with_notes(VariableValue(str=stored), secrets)
        await self._put(value, truncate_text(self._masked.mask(sendable(log)), settings.LOG_MAX_BYTES))
        return value

    async def _put(self, value: VariableValue, log: str) -> None:
        request = PutCheckpointRequest(
            task_run_id=self._context.task_run_id,
            task_attempt=self._context.attempt_number,
            value=value,
            logs=log,
        )
        if (size := request.ByteSize()) > settings.REPORT_MAX_BYTES:
            raise ConversationTooLarge("one step", size)
        try:
            response = await self._context._call_server(
                lambda client, timeout: client.PutCheckpoint(request, timeout=timeout)
            )
        except grpc.RpcError as error:
            if is_refused_for_its_size(size, error):
                raise ConversationTooLarge("one step", size) from error
            raise
        if response.flow_control_continue_type != PutCheckpointResponse.FlowControlContinue.CONTINUE_TASK:
            raise RuntimeError("The step was not recorded, because this attempt of the task has ended")
        self.tasks[-1]["checkpoints"] = response.created_checkpoint.id.checkpoint_number + 1

    async def _read(self, *tasks: TaskCheckpoints) -> None:
        """Reads the checkpoints of a task, or the copy that the last of several tasks has made."""
        self.tasks += tasks
        self._segments.append(Segment(len(tasks), []))
        task, is_copied = tasks[-1], len(tasks) > 1
        id = TaskRunId(wf_run_id=run_id_of(task["run"]), task_guid=task["task"])
        numbers = [task["checkpoints"]] if is_copied else range(task["checkpoints"])
        ids = [CheckpointId(task_run=id, checkpoint_number=number) for number in numbers]
        for first in range(0, len(ids), READS_AT_ONCE):
            try:
                found = await asyncio.gather(*map(self._context._read_checkpoint, ids[first : first + READS_AT_ONCE]))
            except grpc.RpcError as error:
                if error.code() is grpc.StatusCode.NOT_FOUND:
                    raise StepsMissing(f"The earlier steps were deleted with the run {task['run']}") from error
                raise
            for checkpoint in found:
                self._segments[-1].values.append(checkpoint.value)
                entries = self._entries_in(checkpoint.value)
                if is_copied or _COPY not in entries[:1]:  # an attempt may have crashed after its copy
                    self.size += checkpoint.value.ByteSize()
                    for entry in entries:
                        self._apply(entry)

    def _entries_in(self, value: VariableValue) -> list[Entry]:
        entries: list[Entry] = json.loads(value.str.replace(_PROMPT, self._prompt))
        _restore_secrets(entries, notes_of(value))
        return entries

    def _apply(self, entry: Entry) -> None:
        match entry:
            case {"begin": key, "attempt": attempt}:
                self.begun.add(key)
                self.called.add(key)
                self.failed_attempts[key] = attempt
            case {"end": key, "record": record}:
                self.begun.discard(key)
                self.records[key] = record
            case {"forget": key, "attempt": attempt}:
                self.begun.discard(key)
                self.records.pop(key, None)
                self.failed_attempts[key] = attempt
            case {"failure": failure}:
                self.failure = failure
            case {"next_task": True}:
                if self.failure:  # the workflow has reported it, so this run was rescued
                    self.failure = {}
                    self.failed_attempts.clear()
            case {"passed": True} | {"copy": True}:
                pass
            case _:
                raise ValueError(f"A checkpoint has an unknown entry with {list(entry)}: the worker is too old")


class UnstoredJournal(Journal):
    """The journal of an agent that runs without a server."""

    async def write(self, log: str, *entries: Entry) -> None:
        """Keeps entries in memory."""
        for entry in entries:
            self._apply(entry)


def _grouped_by_copy(tasks: list[TaskCheckpoints]) -> list[list[TaskCheckpoints]]:
    groups, end = [], len(tasks)
    while end:
        start = end - tasks[end - 1].get("copied", 1)
        groups.append(tasks[start:end])
        end = start
    return groups[::-1]


def _with_format(entries: list[Entry]) -> list[Entry]:
    changes = (entry.get("record", {}).get(name) or () for entry in entries for name in ("deps", "metadata"))
    return [{PASSED: True}, *entries] if any(PASSED in each for each in changes) else entries


def _split_secrets(entries: list[Entry]) -> tuple[list[Entry], bytes]:
    """Returns the entries that every reader may see, and the type notes with the rest."""
    shown, secrets = list(entries), {}
    for number, entry in enumerate(entries):
        if IS_SECRET in entry.get("record", {}).get("deps", {}):
            secrets[number] = entry["record"]["deps"]
            marks = {mark: True for mark in (IS_SECRET, IS_HARMLESS) if mark in secrets[number]}
            shown[number] = entry | {"record": entry["record"] | {"deps": marks}}
    # As text, so that the server finds none of its own keys in it.
    return shown, encode_notes(Kind.SECRET, {_SECRETS: json.dumps(secrets)}) if secrets else b""


def _restore_secrets(entries: list[Entry], notes: bytes) -> None:
    for note in decode_notes(notes) if notes else ():
        if isinstance(note, dict):
            for number, change in json.loads(note.get(_SECRETS, "{}")).items():
                entries[int(number)]["record"]["deps"] = change


async def replaced_tasks(context: WorkerContext, first_position: int) -> list[TaskCheckpoints]:
    """Returns the tasks with checkpoints from a position of the thread up to this task, the oldest first.

    A rescue enters the same node again, with a new task. A worker may have no right to list tasks, so their guids are
    derived from the guid of this task. A guid has the thread, the position and a digest of the run. After a restore
    from a backup, it has a further suffix, so both spellings are tried (04/TW-76).
    """
    node = context.node_run_id
    suffix = context.task_run_id.task_guid.removeprefix(f"{node.thread_run_number}-{node.position}")
    ids = [
        TaskRunId(wf_run_id=context.wf_run_id, task_guid=f"{node.thread_run_number}-{position}{each}")
        for position in range(first_position, node.position)
        for each in {suffix, suffix[:_RUN_SUFFIX_LENGTH]}
    ]
    counts = await asyncio.gather(*(_count_checkpoints(context, id) for id in ids))
    return [_checkpoints_of(id, count) for id, count in zip(ids, counts, strict=True) if count]


def _position_after(finished: list[TaskCheckpoints]) -> int:
    """Returns the first position at which a rescue may have replaced a task. A guid begins with THREAD-POSITION."""
    return int(finished[-1]["task"].split("-")[1]) + 1 if finished else 1


async def _count_checkpoints(context: WorkerContext, id: TaskRunId) -> int:
    count = 0
    with ignoring(grpc.StatusCode.NOT_FOUND):
        while True:
            await context._read_checkpoint(CheckpointId(task_run=id, checkpoint_number=count))
            count += 1
    return count


def _checkpoints_of(id: TaskRunId, count: int) -> TaskCheckpoints:
    return TaskCheckpoints(run=run_name(id.wf_run_id), task=id.task_guid, checkpoints=count)
