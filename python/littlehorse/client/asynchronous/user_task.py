"""A handle for a user task: a form that a run waits for."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar, cast

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.inbox_calls import with_inbox
from littlehorse._connection.reads import UNIMPLEMENTED, Call
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import forms
from littlehorse._operations.forms import as_for_signer, fetch_form, require_accepted, save_answers, submit_answers
from littlehorse._text.run_ids import run_name
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import NotAllowed, NotFound, as_conflict, ignoring_status
from littlehorse.client.files import with_source
from littlehorse.client.forms import (
    OPEN,
    Field,
    UserTaskStatus,
    answers_by_schema,
    answers_for,
    answers_in,
    answers_of,
    field_of,
    may_have_json,
    needs_schema,
)
from littlehorse.client.values import moment, require_valid_model
from littlehorse.model import (
    AssignUserTaskRunRequest,
    SearchUserTaskRunRequest,
    UserTaskDef,
    UserTaskDefId,
    UserTaskRun,
    UserTaskRunId,
    UserTaskRunStatus,
    VariableValue,
)

if TYPE_CHECKING:
    from _typeshed import DataclassInstance
    from pydantic import BaseModel


T = TypeVar("T")


async def _call[Request, Response](
    connection: AsyncConnection, rpc: Rpc[Request, Response], request: Request
) -> Response:
    """Calls an RPC for user tasks, with the right `inbox` if necessary."""
    return await connection.fetch_with(lambda call: with_inbox(call)(rpc, request))


class AsyncUserTask:
    """A form that a person fills in. The attributes are those of the latest response; every change updates them."""

    def __init__(self, connection: AsyncConnection, task: UserTaskRun, form: UserTaskDef) -> None:
        self._connection = connection
        self._id = task.id
        self._opened = task.scheduled_time
        self._described: InboxTask | None = None
        self.form: str = form.name
        """Name of the form, as in the workflow."""
        self.fields: tuple[Field, ...] = tuple(field_of(field) for field in form.fields)
        """The fields, in the order of the form."""
        self._show(task)

    async def _update(self, task: UserTaskRun) -> None:
        may_have_draft = bool(task.results) and UserTaskRunStatus.Name(task.status) in OPEN
        if may_have_draft and self._described is not None and self._described.has_recorded_values:
            self._described = None  # the draft of a signed form is taken from the description, so it must be fresh
        if may_have_draft or may_have_json(task.results):
            with suppress(NotAllowed, NotFound):  # without the schema, the answers stay text
                task = as_for_signer(task, await self._describe())
        self._show(task)

    async def _describe(self) -> InboxTask:
        """Returns the form with its schema, if it has one, which is requested once."""
        if self._described is None:
            with ignoring_status(UNIMPLEMENTED):  # a server with only the RPCs of the contract has no schemas
                self._described = await self._connection.call_admin(RPC.GetInboxTask, self._id)
        return self._described or InboxTask()

    def _show(self, task: UserTaskRun) -> None:
        self.status = cast(UserTaskStatus, UserTaskRunStatus.Name(task.status))
        self.user = task.user_id
        """The present assignee; empty if there is none."""
        self.group = task.user_group
        """The group whose members may claim the task; empty if there is none."""
        self.notes = task.notes
        """Notes of the workflow on this task."""
        for result in task.results.values():
            with_source(result, self._connection.config)
        self.answers = answers_in(task.results, self._described)
        """The answers that were saved or submitted so far, as JSON data by the names of the fields."""
        self.since = moment(task.scheduled_time)
        """The time at which the run reached this task."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} {self.form} {self.status}>"

    @property
    def id(self) -> str:
        """The id, for links and forms: `client.user_task(id)` finds the task by it, and `lh` accepts it, too."""
        return f"{run_name(self._id.wf_run_id)}/{self._id.user_task_guid}"

    @property
    def is_open(self) -> bool:
        """Whether the task still has to be completed."""
        return self.status in OPEN

    async def refresh(self) -> None:
        """Requests the current state from the server. Raises NotFound if the run was deleted."""
        await self._update(await self._fetch())

    async def _fetch(self) -> UserTaskRun:
        task: UserTaskRun = await _call(self._connection, RPC.GetUserTaskRun, self._id)
        self._require_same(task)
        return task

    def _require_same(self, task: UserTaskRun) -> None:
        """Raises NotFound if the id now belongs to the task of another run (06/E-1801)."""
        if task.scheduled_time != self._opened:
            raise NotFound(f"User task {self.id} was deleted. A new run with the same id has opened another one")

    async def _change(self, operation: Callable[[Call], T]) -> T:
        await self._fetch()
        return await self._connection.fetch_with(operation)

    async def claim(self, user: str) -> None:
        """Assigns the task to a user; its group stays. Raises Conflict if it has a user: of two claims, one succeeds.

        Args:
            user: Id of the user, as in the application.
        """
        await self.assign(user, self.group or None, override=False)

    async def assign(self, user: str | None = None, group: str | None = None, *, override: bool = True) -> None:
        """Assigns the task to another user or group. Raises Conflict if it is no longer open.

        Args:
            user: Id of the new user; None removes the current user.
            group: The new group; None removes the current group. At least one of the two must be given.
            override: Whether to reassign a task that has a user; if not, Conflict is raised.
        """
        request = AssignUserTaskRunRequest(
            user_task_run_id=self._id, user_id=user, user_group=group, override_claim=override
        )
        await self._change(lambda call: forms.assign(call, request))
        await self.refresh()

    async def _prepare(self, answers: Any, *, is_draft: bool) -> tuple[InboxTask, dict[str, VariableValue]]:
        """Returns the form with its present draft, and the answers as values of the contract."""
        found = await self._connection.fetch_with(partial(fetch_form, id=self._id))
        self._require_same(found.task)
        if found.form_schema:
            self._described = found
        if not isinstance(answers, Mapping):
            answers = answers_of(answers, found, is_draft)
        if needs_schema(self.fields, answers):
            answers = answers_by_schema(await self._describe(), answers)
        return found, answers_for(self.fields, answers)

    async def save(self, user: str, answers: Mapping[str, Any] | DataclassInstance | BaseModel) -> None:
        """Saves incomplete answers as a draft.

        Raises Conflict if the task is assigned to another user.

        Args:
            user: Id of the user that fills in the form.
            answers: As in `complete`. An omitted field keeps its prefilled or saved value.
        """
        found, results = await self._prepare(answers, is_draft=True)
        await self._update(await self._connection.fetch_with(lambda call: save_answers(call, found, user, results)))

    async def complete(self, user: str, answers: Mapping[str, Any] | DataclassInstance | BaseModel) -> None:
        """Submits the form, and the run continues. Calling it twice with the same answers is safe.

        Raises InvalidRequest if a required field is missing or a value does not have the type of its field, and
        Conflict if the task was cancelled or completed by another user.

        Args:
            user: Id of the user that filled in the form.
            answers: An instance of the form, or values by the names of the fields. An omitted field keeps its
                prefilled or saved value. A Pydantic model omits the fields that you did not set and that still have
                their defaults. A dataclass cannot tell which fields you gave, so it answers all of them.
        """
        require_valid_model(answers, self.form)
        found, results = await self._prepare(answers, is_draft=False)
        current = await self._connection.fetch_with(lambda call: submit_answers(call, found, user, results))
        await self._update(current)
        with as_conflict():
            require_accepted(found.task, current, forms.answering_user(found, user), results)

    async def cancel(self) -> None:
        """Cancels the task without answers. The run fails at this step unless the workflow handles the failure."""
        await self._change(lambda call: forms.cancel(call, self._id))
        await self.refresh()

    async def comment(self, user: str, text: str) -> None:
        """Adds a comment to its log.

        Args:
            user: Id of the author.
            text: Text of the comment.
        """
        await self._update(await self._change(lambda call: forms.comment(call, self._id, user, text)))


class AsyncForms:
    """Finds user tasks, and requests the definition of each form once."""

    def __init__(self, connection: AsyncConnection) -> None:
        self._connection = connection
        self._definitions: dict[tuple[str, int], UserTaskDef] = {}

    async def find(self, id: UserTaskRunId) -> AsyncUserTask:
        """Returns the user task with this id."""
        return await self.of(await _call(self._connection, RPC.GetUserTaskRun, id))

    async def search(self, request: SearchUserTaskRunRequest) -> AsyncIterator[AsyncUserTask]:
        """Yields the user tasks that match. Staff with the right `inbox` find those in their inbox."""
        while True:
            page = await _call(self._connection, RPC.SearchUserTaskRun, request)
            for id in page.results:
                yield await self.find(id)
            if not page.HasField("bookmark"):
                return
            request.bookmark = page.bookmark

    async def of(self, task: UserTaskRun) -> AsyncUserTask:
        """Returns the user task with its form."""
        key = task.user_task_def_id.name, task.user_task_def_id.version
        if key not in self._definitions:
            id = UserTaskDefId(name=key[0], version=key[1])
            try:
                self._definitions[key] = await self._connection.call(self._connection.rpcs.GetUserTaskDef, id)
            except NotAllowed:
                self._definitions[key] = (await self._connection.fetch_with(partial(fetch_form, id=task.id))).form
        found = AsyncUserTask(self._connection, task, self._definitions[key])
        await found._update(task)
        return found
