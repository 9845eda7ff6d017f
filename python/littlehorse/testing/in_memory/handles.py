"""Gives a test the runs of its world, with the methods of a client's run."""

from __future__ import annotations

import itertools
from typing import Any, cast

from littlehorse._definitions.spec_extensions import REPLY_PREFIX, REQUEST_PREFIX
from littlehorse._text.definition_names import event_name
from littlehorse._text.keys import Key, optional_key_text
from littlehorse._values.converter import json_text
from littlehorse._values.notes.format import with_notes
from littlehorse._values.passing.answers import omitted_keys
from littlehorse._values.passing.contents import form_name
from littlehorse._values.readers.finished_answers import answer_in_test
from littlehorse.client.errors import Conflict, InvalidRequest, NotAllowed, NotFound, RunFailed, TimedOut
from littlehorse.client.events import closed_handler_error, read_reply
from littlehorse.client.values import read, to_request_value
from littlehorse.client.variables import require_shown
from littlehorse.durable.memory.calls import value_of
from littlehorse.model import ExternalEvent, Node, VariableValue
from littlehorse.testing.in_memory.director import Director
from littlehorse.testing.in_memory.events import Event
from littlehorse.testing.in_memory.failures import CANCELLATION
from littlehorse.testing.in_memory.rescues import can_rescue, is_rescued_with_parent, rescue
from littlehorse.testing.in_memory.runs import ServedRun, Status
from littlehorse.testing.in_memory.sizes import require_acceptable

_request_numbers = itertools.count(1)


def answer_of(form: object, user: str | None, group: str | None = None, actor: str | None = None) -> Event:
    """Returns a filled-in form as a run gets it. Raises TypeError."""
    if isinstance(form, (type, dict)):
        raise TypeError(f"An answer is an instance of its form, such as Approval(approved=True), not {form!r}")
    data, notes = answer_in_test(form)
    content = with_notes(VariableValue(json_obj=json_text(data)), notes)
    return Event(
        form_name(type(form)),
        content,
        user or "",
        is_answer=True,
        group=group or "",
        actor=actor or "",
        form=type(form),
        omitted=omitted_keys(form),
    )


class WorldRun[R]:
    """A run in a world. Unlike a client, it also shows masked values.

    Each method that changes the run returns when everything has happened that needs no time.
    """

    def __init__(self, director: Director, run: ServedRun) -> None:
        self._director = director
        self._run = run
        self.id = run.id

    def __repr__(self) -> str:
        return f"<WorldRun {self.id} {self._run.status}>"

    def status(self) -> Status:
        """Returns RUNNING, COMPLETED, ERROR or EXCEPTION."""
        return self._run.status

    @property
    def is_cancelled(self) -> bool:
        """Whether a cancellation has ended it. Its status is then EXCEPTION."""
        return self._run.ending is CANCELLATION

    def wait(self) -> Status:
        """Moves the clock until the run ends, and returns its status. That is RUNNING if it would wait for ever."""
        self._director.play(is_done=self._is_over)
        return self._run.status

    def _is_over(self) -> bool:
        """Returns whether the run has ended, and no cancelled child is still cleaning up."""
        runs = self._director.engine.runs.values()
        return self._run.status != "RUNNING" and not any(run.is_cancelled and run.status == "RUNNING" for run in runs)

    def result(self) -> R:
        """Waits for the end, and returns the result. Raises RunFailed, or TimedOut if the run would wait for ever."""
        run = self._run
        if self.wait() == "RUNNING":
            raise self._timeout_error("does not end")
        failure = run.ending
        if failure is None:
            assert run.last_step is not None
            result = value_of(Node.FromString(run.last_step.arguments).exit.return_content)
            return cast(R, read(result, run.version.workflow.result_type))
        error = RunFailed(f"Run {self.id} ended as {run.status}: {failure}", run.status, failure.name, failure.content)
        error.classes = tuple(failure.classes)
        error.text = failure.text
        error.fields = {name: value for name, value in failure.fields.items() if name.isidentifier()}
        error.traceback = failure.traceback
        error.add_note(failure.traceback)
        raise error

    def _timeout_error(self, problem: str) -> TimedOut:
        waits = [f"{call.target or call.kind} ({self._run.version.line_of(call)})" for call in self._run.open.values()]
        if self._run.blocked_operations or self._run.paused_branches or self._run.status == "ERROR":
            waits.append("a rescue")
        return TimedOut(f"Run {self.id} {problem}: it waits for {', '.join(waits) or 'a condition'}")

    def variable(self, name: str, annotation: Any = Any) -> Any:
        """Returns a variable of the workflow function; None if it has no value yet. Raises NotFound and Conflict."""
        if name not in self._run.program.plan.variables:
            raise NotFound(f"Run {self.id} has no variable {name}")
        value = self._run.variables.get(name, VariableValue())
        require_shown(value, name, self.id)
        return read(value, annotation)

    def emitted(self, name: str, annotation: Any = Any) -> list[Any]:
        """Returns the contents of the events of this name that the run has emitted so far."""
        name = event_name(name)
        self._require_use(name)
        return [read(event.content, annotation) for event in self._run.emitted if event.name == name]

    def send_event(self, name: str, content: object = None, *, correlation_key: Key | None = None) -> None:
        """Sends an event now, for any wait or for that with a key. Raises InvalidRequest and Conflict."""
        self._post(Event(event_name(name), to_request_value(content, name), optional_key_text(correlation_key) or ""))

    def answer(
        self, form: object, *, user: str | None = None, group: str | None = None, actor: str | None = None
    ) -> None:
        """Completes the oldest or the next user task that asks for the class of `form`, of this user or group if given.

        For `ask_signed`, `user` is the person who answers, and `actor` does so on that person's behalf. Raises
        NotAllowed if the open forms refuse them.
        """
        event = answer_of(form, user, group, actor)
        run = self._run
        refusals = [event.refusal(run, call) for call in run.open.values() if event.is_addressed_to(run, call)]
        if refusals and all(refusals):
            raise NotAllowed(refusals[0])
        self._post(event)

    def request(self, name: str, content: object = None, *, reply: Any = Any) -> Any:
        """Returns what the handler of a request returns. Raises RequestFailed, Conflict and TimedOut."""
        run = self._run
        request_id = str(next(_request_numbers))
        address = REPLY_PREFIX + request_id
        self.send_event(REQUEST_PREFIX + event_name(name), {"id": request_id, "content": content})
        if address not in run.replies and self._has_closed_handler(REQUEST_PREFIX + event_name(name)):
            raise closed_handler_error(self.id, name)
        self._director.play(is_done=lambda: address in run.replies or run.status != "RUNNING")
        if address in run.replies:
            return read_reply(ExternalEvent(content=run.replies[address]), reply, f"Run {self.id}", name)
        if run.has_ended_for_good:
            raise Conflict(f"Run {self.id} ended without replying to the request {name}")
        raise self._timeout_error(f"does not reply to {name}")

    def _has_closed_handler(self, event: str) -> bool:
        is_waiting = any(stored.name == event for stored in self._run.unclaimed.values())
        return is_waiting and self._run.has_closed_handler(event)

    def _require_use(self, name: str) -> None:
        if name not in self._run.version.targets:
            raise InvalidRequest(f"{self._run.version.workflow.name} has no event or form {name}")

    def _post(self, event: Event) -> None:
        self._require_use(event.name)
        if self._run.has_ended_for_good:
            raise Conflict(f"The event was not sent: run {self.id} has ended.")
        if closed := self._run.closed_handler_refusal(event.name):
            raise Conflict(closed)
        require_acceptable(event.name, event.content)
        if refusal := self._run.version.schemas.refusal_of_event(event.with_prefill(self._run.call_for(event))):
            raise InvalidRequest(refusal)
        self._director.engine.mailboxes.post(self._run, event)
        self._director.play_due()

    def cancel(self, *, force: bool = False) -> None:
        """Cancels the run with its children. With `force`, they do not clean up. Raises Conflict."""
        if self._run.has_failed_cleanup and not force:
            raise Conflict(f"Run {self.id} was cancelled, but its cleanup has failed: rescue it, or use force")
        self._director.engine.cancel(self._run, force, cleans_up=not force)
        self._director.play_due()

    def rescue(self) -> None:
        """Retries what has failed the run or its handlers. Raises Conflict if a server would refuse that."""
        is_alone = self._run.has_failed_cleanup and not is_rescued_with_parent(self._run)
        if self._run.parent is not None and self._run.status == "ERROR" and not is_alone:
            raise Conflict(f"Run {self.id} is a child: rescue its parent, which continues both")
        if not can_rescue(self._run):
            reason = "it has begun other steps since its failure" if self._run.failure else "nothing in it has failed"
            raise Conflict(f"Run {self.id} is {self._run.status} and cannot be rescued: {reason}")
        if self._run.failure is not None and (names := set(self._run.failure.unsigned_values.values())):
            raise Conflict(
                f"Run {self.id} cannot be rescued: {', '.join(sorted(names))} has changed since it was signed"
            )
        rescue(self._director.engine, self._run)
        self._director.play_due()
