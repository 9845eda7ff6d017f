"""Represents what the server executes for a workflow: tasks, child runs, timers, events and user tasks.

    receipt = await charge(total)

In frozen code, `charge` is a `Definition`, which has only a name and a signature. Calling it returns a `Call`, which
does nothing until it is awaited, like a coroutine. The `await` creates an `Operation`: a future that the loop lists
under a new number. The activation sends it to the server, and a later activation settles it with its outcome.
"""

from __future__ import annotations

import inspect
import opcode
import sys
from asyncio import CancelledError
from inspect import Parameter, Signature
from types import FrameType
from typing import Any, NoReturn

from littlehorse._text.class_names import FROZEN_MODULE
from littlehorse._text.keys import key_text
from littlehorse.durable.declarations import TASK_START
from littlehorse.durable.machine.frames import Awaiting, Resumable, throw
from littlehorse.durable.machine.futures import CANCELLED, FINISHED, PENDING, Future
from littlehorse.durable.machine.given_up import give_up
from littlehorse.durable.machine.scope import UNFINISHED_HANDLER, Fault, Request, scope
from littlehorse.durable.machine.starts import note_start
from littlehorse.durable.machine.tracking import T, Tracked, mark_changed, touch
from littlehorse.durable.machine.unstarted import LazyCall, note_unchecked_call
from littlehorse.durable.options import task_overrides, workflow_overrides

TASK, CHILD, SLEEP, DEADLINE = "task", "child", "sleep", "deadline"
RECEIVE, HANDLE, ASK, EMIT = "receive", "handle", "ask", "emit"
START, RENEW, SEND, REPLY = "start", "renew", "send", "reply"


class Renewing(SystemExit):
    """Unwinds a workflow that continues as new. It derives from SystemExit, which a TaskGroup does not wrap."""


class Definition(Tracked):
    """The stand-in for a task or a child workflow in frozen code: a name and a signature, without the function.

    Each item of `parameters` has the name of a parameter, its kind, the name of its input, its annotation, and its
    default if it has one. `options` are those of `with_options`, which override the options of the node.
    """

    __slots__ = ("__name__", "is_interruptible", "kind", "name", "options", "parameters", "result")

    def __init__(self, kind: str, names: tuple[str, str], signature: tuple[Any, Any], is_interruptible: bool) -> None:
        self.kind, self.is_interruptible = kind, is_interruptible
        self.name, self.__name__ = names
        self.parameters, self.result = signature
        self.options: tuple[tuple[str, Any], ...] = ()

    def __repr__(self) -> str:
        return f"<{'Task' if self.kind == TASK else 'Workflow'}Definition {self.name}>"

    def __getattr__(self, name: str) -> Any:
        if name == "__qualname__":
            return self.__name__
        if name == "__signature__":
            return self._signature()
        if name == "__annotations__":
            signature = self._signature()
            annotations = {name: parameter.annotation for name, parameter in signature.parameters.items()}
            annotations["return"] = signature.return_annotation
            return {name: annotation for name, annotation in annotations.items() if annotation is not Signature.empty}
        text = f"In a workflow, {self.__name__} has no attribute {name!r}"
        # `hasattr` and the like need an AttributeError.
        is_misuse = _calls_method(sys._getframe(1)) and scope.host.forbids_losses
        raise Fault(text) if is_misuse else AttributeError(text)

    def _signature(self) -> Signature:
        """Returns the signature of the worker's own function if there is one, or else the stored signature.

        Only the worker's function has the descriptions in its annotations.
        """
        original = _original_of(self)
        return self.stored_signature() if original is None else inspect.signature(original)

    def stored_signature(self) -> Signature:
        """Returns the signature with which the workflow calls it."""
        kinds: Any = type(Parameter.KEYWORD_ONLY)
        parameters = [
            Parameter(name, kinds(kind), default=default[0] if default else Parameter.empty, annotation=annotation)
            for name, kind, _, annotation, *default in self.parameters
        ]
        return Signature(parameters, return_annotation=self.result)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Call:
        """Returns a call that starts when it is awaited."""
        call, caller = Call(self.kind, self, args, kwargs or None), sys._getframe(1)
        if "_rt_" not in caller.f_globals:
            note_unchecked_call(call, caller)
        return call

    def with_options(self, /, *others: Any, **options: Any) -> Definition:
        """Returns a copy with further options."""
        names, signature = (self.name, self.__name__), (self.parameters, self.result)
        variant = Definition(self.kind, names, signature, self.is_interruptible)
        overrides = task_overrides if self.kind == TASK else workflow_overrides
        try:
            if others:
                raise TypeError("give each option by its name")
            given = overrides(**options)
        except (TypeError, ValueError) as error:  # an `except` of the workflow would take it for a failure of the call
            raise Fault(f"{self.__name__}.with_options() is invalid: {error}") from None
        if "key" in given and (text := key_text(options["key"])) != given["key"]:
            given["given_key"] = text
        variant.options = tuple((dict(self.options) | given).items())
        return variant

    def start(self, /, *args: Any, **kwargs: Any) -> Call:
        """Returns a call that starts an independent run when it is awaited."""
        if self.kind == TASK:
            raise Fault(TASK_START.format(name=self.__name__))
        return Call(START, self, args, kwargs or None)

    def continue_as_new(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        """Leaves the workflow function, after which the run begins again. Handlers get no further events."""
        main = scope.task
        if main is None or main is not scope.loop.main:
            raise Fault(f"Only {self.__name__} itself can continue as new, and not in a handler or another branch")
        # A cancelled run must not escape its cancellation by beginning again.
        if main.cancels or main.must_cancel or main.deferral is not None:
            touch(main).must_cancel, main.deferral = False, None
            throw(main.cancelled_error())
        if scope.loop.busy_handlers > scope.blocked_handlers + len(scope.paused):
            raise Fault(UNFINISHED_HANDLER)
        touch(scope.loop).renewal = scope.host.request(Call(RENEW, self, args, kwargs or None))
        raise Renewing


def _calls_method(caller: FrameType) -> bool:
    """Returns whether a frame executes frozen code, and is looking up a method that it is about to call."""
    operation, argument = caller.f_code.co_code[caller.f_lasti : caller.f_lasti + 2]
    return FROZEN_MODULE in caller.f_globals and operation == opcode.opmap["LOAD_ATTR"] and bool(argument & 1)


def _original_of(definition: Definition) -> Any:
    host = getattr(scope, "host", None)
    return None if host is None else host.original_of(definition)


class _Docstring:
    """Gives each Definition the docstring of its function, which is not frozen, so that editing it makes no version."""

    def __init__(self, of_class: str | None) -> None:
        self._of_class = of_class

    def __get__(self, definition: Definition | None, owner: type | None = None) -> str | None:
        if definition is None:
            return self._of_class
        original = _original_of(definition)
        return None if original is None else original.__doc__


Definition.__doc__ = _Docstring(Definition.__doc__)  # type: ignore[assignment]


class Call(LazyCall, Resumable):
    """An operation that starts when it is awaited, like a coroutine.

    `target` is a Definition, the name of an event, or a form. `place` numbers the call in the frozen code, if known.

    A call is new while it has `args`, and is being awaited while it has an `operation`. With neither, it has ended or
    was closed, and cannot be awaited again.
    """

    __slots__ = ("args", "kind", "kwargs", "operation", "place", "target")

    def __init__(self, kind: str, target: Any, args: tuple[Any, ...], kwargs: dict[str, Any] | None = None) -> None:
        self.kind = kind
        self.target = target
        self.kwargs = kwargs
        self.args: tuple[Any, ...] | None = args
        self.place: int | None = None
        self.operation: Operation | None = None

    def _describe(self) -> str:
        return f"<coroutine object {self.callee_name()} at {id(self):#x}>"

    def is_unstarted(self) -> bool:
        """See `LazyCall`."""
        return self.args is not None

    def callee_name(self) -> str:
        """See `LazyCall`."""
        return getattr(self.target, "__name__", self.kind)

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        operation = self.operation
        touch(self).operation = None
        if operation is not None and operation.state != PENDING:
            has_succeeded = operation.state == FINISHED and operation.error is None
            if has_succeeded and error is None and not (operation.is_stopping or operation.is_late):
                return "return", touch(operation.value)
            return "return", operation.result_after_trouble(error)
        if error is not None:
            self.args = None
            throw(error)
        if operation is not None or self.args is None:
            self.operation = operation
            raise RuntimeError(
                "coroutine is being awaited already" if operation else "cannot reuse already awaited coroutine"
            )
        task = scope.current.task
        assert task is not None
        self.operation = Operation(self, task.branch)
        self.args = self.kwargs = None
        return "await", self.operation


class Converted(Awaiting):
    """Awaits a call at which a shortcut has left the workflow function, and converts the result.

    The code of `library/` would normally read an event or a form as its `annotation`, or collect the results of a
    `gather` in a list. After a shortcut, the run has no frames of that code, so this object does the same.
    """

    __slots__ = ("annotation",)

    def __init__(self, call: Call, annotation: Any) -> None:
        super().__init__(call)
        self.annotation = annotation

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        kind, out = super().resume(value, error)
        if kind != "return" or self.inner.kind == TASK:
            # The result of a `gather` becomes a list. A suspension is passed on unchanged.
            return kind, out and list(out) if kind == "return" else out
        what = f"The form {self.annotation.__name__}" if self.inner.kind == ASK else f"The event {self.inner.target}"
        return kind, self.annotation and scope.host.read_content(out, self.annotation, what)


def placed(call: T, place: int | None) -> T:
    """Records in a `Call` the number of the call site that has made it. Returns its argument, whatever that is."""
    if isinstance(call, Call):
        call.place = place
    return call


class Operation(Future):
    """The future for an operation that has begun.

    * `arguments` has the serialized arguments until they are sent to the server, and is None afterwards.
    * `is_stopping` means that the workflow has cancelled the operation, and waits for the server to report its end.
    * `is_late` means that a timeout inside a cleanup has cancelled it, so that its result is discarded.
    * `detail` depends on the kind. It is the end and the start of a timer, the key and the annotation of an event, the
      database rows that were sent to a task (`sent_changes`), and the rules for who may sign a form.
    """

    __slots__ = ("arguments", "branch", "detail", "is_late", "is_stopping", "kind", "node", "number", "target")

    def __init__(self, call: Call, branch: int | None = None, request: Request | None = None) -> None:
        """Begins the operation of a call.

        Without a `branch`, the operation is a branch of its own, as the timer of a timeout is. A `request` is given if
        the server has already begun the operation through a shortcut.
        """
        current = scope.current
        Future.__init__(self)
        self.node, arguments = request or current.host.request(call)
        self.arguments: bytes | None = None if request else arguments
        self.kind = kind = call.kind
        self.target = call.target
        self.detail: Any = None
        if kind == TASK:
            self.detail = None if request else current.host.sent_changes
        elif kind in (SLEEP, DEADLINE):
            self.detail = (*(call.args or ()), current.now)
        elif kind in (RECEIVE, HANDLE):
            self.detail = call.args
        elif kind == ASK and call.args:
            self.detail = call.args[6:] or None  # the rules follow the options of `ask`
        self.is_stopping = self.is_late = False
        loop = touch(current.loop)
        self.number = loop.count = loop.count + 1
        mark_changed(loop.operations)[self.number] = self
        self.branch = self.number if branch is None else branch
        if branch is None:
            current.moved[self.branch] = self
            note_start(self.branch)

    def settle(self, state: str, value: Any, error: BaseException | None) -> None:
        """Ends it, and schedules its callbacks."""
        Future.settle(self, state, value, error)
        current = scope.current
        del mark_changed(current.loop.operations)[self.number]
        if self.branch == self.number:
            current.moved[self.branch] = self

    def cancel(self, msg: Any = None) -> bool:
        """Cancels the operation. Returns False if it is done.

        A task or a child run that the server has begun may still succeed, so it stays pending until the server reports
        its end. The exception is a timeout around a task that cannot be interrupted, in a run from before 0.6.0: the
        timeout does not wait for that task, unless the task has already failed.
        """
        if self.done():
            return False
        if self.kind not in (TASK, CHILD, ASK) or self.arguments is not None:
            return super().cancel(msg)
        if not self.is_stopping:
            scope.cancelled.append(self)
            self.value = msg
            self.is_late = scope.is_deadline and self._follows_cancellation()
        elif self.kind == CHILD:
            scope.cancelled_again.append(self)
        # A user task ends at once, and so does such a task if a timeout cancels it. `scope.postponed` has the
        # operations whose failures have already arrived.
        is_left = self.kind == TASK and not (self.target.is_interruptible or scope.host.awaits_threads)
        if self.kind == ASK or (is_left and scope.is_deadline and self.number not in scope.postponed):
            return super().cancel(msg)
        touch(self).is_stopping = True
        return True

    def _follows_cancellation(self) -> bool:
        """Returns whether the operation belongs to the cleanup of an asyncio task that was cancelled earlier.

        A timeout inside such a cleanup cannot take back a postponed cancellation, which would then interrupt the rest
        of the cleanup. So its cancellation is not postponed, and the result is discarded.
        """
        task = scope.loop.tasks.get(self.branch)
        return task is not None and task.cancels > 1

    def end_cancelled(self) -> None:
        """Settles the operation as cancelled, after the server has reported that it has stopped."""
        self.settle(CANCELLED, self.value, None)

    def result_after_trouble(self, error: BaseException | None) -> Any:
        """Returns or raises the outcome of an operation that has failed, or that was involved in a cancellation.

        `error` is the exception that is being thrown into the waiting asyncio task, if any.

        If a task or a child run has ended despite its cancellation, the workflow gets its result or its failure, so
        that it can undo the work or handle the failure. The cancellation is postponed to the next `await` outside a
        cleanup. Only a result that `is_late` is discarded (03/E-4462). If a cancelled `receive` has already got its
        event, the event is kept for the next `receive`.
        """
        is_work = self.kind in (TASK, CHILD)
        has_failed = self.error is not None
        was_cancelled = self.is_stopping or isinstance(error, CancelledError)
        if is_work and was_cancelled and self.state == FINISHED and (has_failed or not self.is_late):
            assert scope.task is not None
            scope.task.deferral = 0
            if self.error is not None and not self.is_stopping:  # it has failed just before the cancellation
                give_up(self.error)
        elif self.cancelled() or has_failed:
            if error is not None and not is_work:
                throw(error)
        elif self.is_late or error is not None:
            if self.kind == RECEIVE:
                scope.loop.put_back(self.target, self.detail, self.value)
            throw(error or CancelledError())
        return self.result()
