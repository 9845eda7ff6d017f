"""Runs workflows and tasks as plain Python, without a server: for unit tests.

No code is frozen here, and nothing is stored: the function runs in the caller's event loop. A `Mailbox` takes the place
of the server for events, requests and forms. The functions of `primitives.py` find it in a context variable, which
child workflows and other branches inherit.

A test either awaits the call of a workflow, or wraps the call in a `DirectRun`, which provides the mailbox. In both
cases the call goes through `run_directly`, and so do the calls of child workflows. A child's id is that of its parent,
an underscore and its own key or random name, as in `order-17_payment`.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import logging
import uuid
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast, overload
from weakref import WeakValueDictionary

from littlehorse._connection.admin.scheduled_time import local_time
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._text.keys import Key, id_of_key, optional_key_text
from littlehorse._values.passing.contents import as_sent, read_data
from littlehorse.durable.machine.scope import UNFINISHED_HANDLER as UNFINISHED_HANDLER
from littlehorse.durable.machine.scope import scope
from littlehorse.logs import current_task
from littlehorse.model.object_id_pb2 import TaskDefId, TaskRunId, WfRunId
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.call_arguments import content_of
from littlehorse.worker.call_keys import current_scope, scope_of_call
from littlehorse.worker.calling.retry_advice import current_function
from littlehorse.worker.context import CheckpointContext, WorkerContext

if TYPE_CHECKING:
    from littlehorse._definitions.signers import SignedForm
    from littlehorse.durable.limit import Limit

T = TypeVar("T")

POLL_SECONDS = 0.01
"""Interval at which a direct call checks a condition. Python does not report that a branch has changed a variable."""

CONTEXT: WorkerContext = cast(WorkerContext, None)
"""Default for the WorkerContext parameter of a task, so that type checkers accept calls without it."""


CANCELLED_HANDLER = (
    "The handler of the event %s was cancelled before its end, because the workflow of the run %s has ended: "
    "put `await finish_handlers()` before its end"
)

_OPTION_NAMES = {"timeout_seconds": "timeout", "exponential_backoff": "backoff"}
WAITING_ADVICE = "Only a workflow can do that: wait there, and pass the result to the task"
INLINE_ADVICE = "Call it from the workflow, or start it with a client"

_direct_task: contextvars.ContextVar[str | None] = contextvars.ContextVar("direct_task", default=None)
"""The name of the task that is being called without a worker, as in a unit test."""

_direct_limits: contextvars.ContextVar[Sequence[Limit]] = contextvars.ContextVar("direct_limits", default=())
"""The limits of the outermost such task."""


class _DirectContext(WorkerContext):
    """The context of a direct call, which has one attempt and therefore stores no checkpoints."""

    async def execute_and_checkpoint(self, callable: Callable[[CheckpointContext], Any], key: Key | None = None) -> Any:
        result = callable(CheckpointContext())
        self._checkpoints += 1
        return await result if inspect.isawaitable(result) else result


def _is_given_by_position(name: str, call: partial[Any], signature: inspect.Signature) -> bool:
    is_positional = signature.parameters[name].kind is not inspect.Parameter.KEYWORD_ONLY
    return is_positional and list(signature.parameters).index(name) < len(call.args)


def with_direct_context(call: partial[Any], signature: inspect.Signature, task: str) -> partial[Any]:
    """Adds a context to the call of a task, if the function takes one and the caller has given none."""
    name = next((p.name for p in signature.parameters.values() if p.annotation is WorkerContext), None)
    if name is None or name in call.keywords or _is_given_by_position(name, call, signature):
        return call
    return partial(call, **{name: direct_context(task)})


def with_derived_key(name: str, call: partial[Any]) -> contextlib.AbstractContextManager[None]:
    """Returns the scope of a direct call, which gives it a key of its own if a task makes the call (04/E-7002)."""
    return scope_of_call(name, chain(call.args, *sorted(call.keywords.items())))


def direct_context(task: str) -> WorkerContext:
    """Returns the context for a direct call of a task. Inside another task, its key is derived from that task's."""
    key = uuid.uuid4().hex if (keys := current_scope()) is None else keys.key()
    id = TaskRunId(wf_run_id=WfRunId(id="direct"), task_guid=key)
    scheduled = ScheduledTask(task_run_id=id, task_def_id=TaskDefId(name=task))
    scheduled.created_at.GetCurrentTime()
    resources = mailbox.resources if (mailbox := current_mailbox.get()) else None
    return _DirectContext(scheduled, cast(Any, None), resources=resources)


@contextlib.contextmanager
def inside_task(name: str, limits: Sequence[Limit] = ()) -> Iterator[None]:
    """Surrounds the direct call of a task, so that the calls inside it are checked as on a worker."""
    limits_token = _direct_limits.set(limits if _direct_task.get() is None else _direct_limits.get())
    token = _direct_task.set(name)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            _direct_task.reset(token)
            _direct_limits.reset(limits_token)


def check_inline_call(callee: str, overrides: Collection[str], limits: Sequence[Limit]) -> None:
    """Inside a task, raises RuntimeError for options from `with_options`, and for limits that the caller lacks.

    Only the calls of a workflow reach the server. Inside a task, the same call is a plain function call, which has no
    attempts and no permit (09/E-5140).
    """
    caller = calling_task() if overrides or limits else None
    if caller is None:
        return
    if overrides:
        options = ", ".join(_OPTION_NAMES.get(name, name) for name in overrides)
        raise RuntimeError(
            f"The task {caller} calls {callee} as a plain function, which cannot have options ({options}). "
            f"{INLINE_ADVICE}"
        )
    held = {limit.name for limit in _limits_of_caller()}
    missing = [limit.name for limit in limits if limit.name not in held]
    if missing and caller != callee:  # a decorator above `@task` calls the task under the permit of its own attempt
        raise RuntimeError(
            f"The task {caller} calls {callee} as a plain function, which would bypass its limits "
            f"({', '.join(missing)}). {INLINE_ADVICE}, or give {caller} the same limits"
        )


def calling_task() -> str | None:
    """Returns the name of the task whose code is executing, if any."""
    attempt = current_task.get()
    return _direct_task.get() if attempt is None else attempt.task.task_def_id.name


def _limits_of_caller() -> Sequence[Limit]:
    """Returns the limits whose permits the calling task has."""
    if current_task.get() is None:
        return _direct_limits.get()
    definition = getattr(current_function.get(None), "definition", None)
    return () if definition is None else definition.options.limits


@dataclass(frozen=True)
class RunIdentity:
    """The names of a run, as `current_run` returns them."""

    id: str
    """As in `run.id` of a client, for `client.run_by_id` and `send_event`."""
    schedule: str | None = field(default=None, compare=False)
    """The id of the schedule that has started it, if any."""
    scheduled_for: datetime | None = field(default=None, compare=False)
    """The time for which that has planned it, however late it has started, with the offset of the schedule's zone."""
    _key: str = field(default="", init=False, repr=False, compare=False)
    """Set if its id is not the key: it has a hash, or the run has followed an earlier one with its key."""

    def __post_init__(self) -> None:
        # Frozen code passes only the id, so that it also works on workers of earlier releases.
        host = getattr(scope, "host", None)
        if host is None or host.run_id != self.id:
            return
        if host.key:
            vars(self).update(_key=host.key)
        if host.scheduled is not None:
            vars(self).update(schedule=host.scheduled.schedule_id, scheduled_for=local_time(host.scheduled))

    @property
    def key(self) -> str:
        """The key that it was started with."""
        return self._key or self.id.rpartition("_")[2]

    @property
    def parent_id(self) -> str | None:
        """The id of the run whose child it is, if any."""
        return self.id.rpartition("_")[0] or None


class NoSender(RuntimeError):
    """Code outside a run waits for an event or a form."""


class Continued(SystemExit):
    """Unwinds a direct call that continues as new. Its argument is a function that makes the next call.

    It derives from SystemExit, which a TaskGroup does not wrap.
    """


class DirectAnswer(NamedTuple):
    """A filled-in form, with the names of its user and actor if the test has given them."""

    form: object
    user: str
    actor: str


def _is_overdue() -> bool:
    """Returns whether a timeout will cancel the current task at its next suspension, which asyncio does not say."""
    ready = list(getattr(asyncio.get_running_loop(), "_ready", ()))
    owners = (getattr(handle._callback, "__self__", None) for handle in ready)
    return any(isinstance(it, asyncio.Timeout) and vars(it)["_task"] is asyncio.current_task() for it in owners)


class Mailbox:
    """What has been sent to a direct run and its children, and what they have emitted and started.

    Items wait in one queue per *address*:

    * An event has the address `(name, correlation key or None)`, and the item is its content.
    * A request has the address `(REQUEST_PREFIX + name, None)`, and the item is its content with a future for the
      reply.
    * The answer to a user task has the class of its form as its address, and the item is a `DirectAnswer`.
    """

    def __init__(self, objects: Iterable[object] = (), resources: Any = None, starter: str = "") -> None:
        self.objects, self.resources = list(objects), resources
        self.starter = starter
        self.emitted: list[tuple[str, Any]] = []
        self.started: list[DirectRun[Any]] = []
        self.handlers: dict[str, tuple[Callable[[Any], object], contextvars.Context]] = {}
        self.working: set[object] = set()
        """The asyncio tasks that are in the call of a task."""
        self.busy_handlers: Counter[str] = Counter()
        """Number of the running handlers of each run, by its id."""
        self.signed_forms: defaultdict[str, list[SignedForm]] = defaultdict(list)
        """By the ids of their runs."""
        self.lost_work: list[Exception] = []
        """The errors of the handlers that have failed or were cancelled."""
        self.has_ended = False
        self._running: set[asyncio.Task[Any]] = set()
        self._items: defaultdict[object, deque[Any]] = defaultdict(deque)
        self._changed = asyncio.Event()

    def put(self, address: object, item: Any) -> None:
        """Stores an item for its handler, or until `take` asks for its address."""
        self._items[address].append(item)
        if isinstance(address, tuple) and address[0] in self.handlers and address[1] is None:
            asyncio.get_running_loop().call_soon(self._handle, address[0])
        self.notify()

    async def take(self, address: object) -> Any:
        """Returns the oldest item with this address, as soon as there is one."""
        # On a server, every step lets other branches run. But a stored event wins against a deadline that has passed.
        if not (isinstance(address, tuple) and self._items[address] and _is_overdue()):
            await asyncio.sleep(0)
        while not self._items[address]:
            await self.wait_for_change()
        return self._items[address].popleft()

    def add_handler(self, name: str, handler: Callable[[Any], object]) -> None:
        """Registers the handler of an event, which also gets those that have arrived so far."""
        self.handlers[name] = handler, contextvars.copy_context()
        for content in self._items.pop((name, None), ()):
            self.put((name, None), content)

    def _handle(self, name: str) -> None:
        if name in self.handlers:
            handler, context = self.handlers[name]
            call = self._call(name, handler)
            self._running.add(task := asyncio.get_running_loop().create_task(call, context=context.copy()))
            task.add_done_callback(self._running.discard)

    async def _call(self, name: str, handler: Callable[[Any], object]) -> None:
        if name not in self.handlers or self.handlers[name][0] is not handler or not self._items[name, None]:
            return
        self.busy_handlers[id := id_of_call(current_call.get())] += 1
        try:
            if inspect.isawaitable(result := handler(self._items[name, None].popleft())):
                await result
        except Exception as error:
            logging.getLogger("littlehorse.workflow").exception("The handler of the event %s failed", name)
            self.lost_work.append(error)
        except asyncio.CancelledError:
            if not name.startswith(REQUEST_PREFIX):  # its sender gets an error
                self.lost_work.append(RuntimeError(CANCELLED_HANDLER % (name, id)))
            raise
        finally:
            self.busy_handlers[id] -= 1
            self.notify()

    def has_items_for_handlers(self, id: str) -> bool:
        """Returns whether an event or a request waits for one of the handlers of a run."""
        own = (name for name, (_, context) in self.handlers.items() if id_of_call(context.get(current_call)) == id)
        return any(self._items[name, None] for name in own)

    def remove_handlers(self, id: str) -> None:
        """Removes the handlers of a run, so that further events are kept."""
        self.handlers = {name: it for name, it in self.handlers.items() if id_of_call(it[1].get(current_call)) != id}

    async def end_handlers(self) -> None:
        """Cancels the remaining handlers as a real run does: a handler that waits for a task first gets its result."""
        self.handlers.clear()
        while self._running:
            await asyncio.sleep(0)  # so that each has begun
            for task in self._running - self.working:
                if not task.cancelling():
                    task.cancel()
            await asyncio.sleep(POLL_SECONDS if self.working else 0)

    def notify(self) -> None:
        """Wakes everything that waits for a change."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self) -> None:
        """Returns when an item has arrived or a handler has run."""
        await self._changed.wait()


current_mailbox: contextvars.ContextVar[Mailbox | None] = contextvars.ContextVar("mailbox", default=None)


class DirectCall(NamedTuple):
    """The direct call of a workflow."""

    run_id: str
    workflow: str
    """Empty if a `DirectRun` has chosen the id, which the first call of a workflow then takes as its own."""
    task: object
    """Its asyncio task."""


current_call: contextvars.ContextVar[DirectCall | None] = contextvars.ContextVar("call", default=None)
"""The innermost direct call of a workflow."""


class _KeyedChild(NamedTuple):
    workflow: str
    inputs: dict[str, bytes]
    task: asyncio.Task[object]


_keyed_children = contextvars.ContextVar[dict[str, _KeyedChild] | None]("children", default=None)
"""The child runs of the current call by their keys, each with the name of its workflow and its asyncio task."""

_mailboxes: WeakValueDictionary[tuple[object, str], Mailbox] = WeakValueDictionary()
"""The mailboxes of the direct runs, by event loop and run id."""


def id_of_call(call: DirectCall | None) -> str:
    """Returns the id of the run in a value of `current_call`."""
    return call.run_id if call else ""


def require_uncancelled() -> None:
    """Raises CancelledError if the current asyncio task was cancelled: such a run never continues as new."""
    if (task := asyncio.current_task()) and task.cancelling():
        raise asyncio.CancelledError


def mailboxes() -> dict[str, Mailbox]:
    """Returns the mailboxes of the direct runs of this event loop, by id."""
    return {id: mailbox for (loop, id), mailbox in _mailboxes.items() if loop is asyncio.get_running_loop()}


async def run_directly[R](name: str, key: str | None, call: partial[Awaitable[R]], joins: bool) -> R:
    """Executes the call of a workflow. A child with a repeated key waits for the first child instead (03/E-5100)."""
    children = _keyed_children.get()
    if key is None or children is None:
        return await _run_generations(name, key, call)
    bound = inspect.signature(call.func).bind(*call.args, **call.keywords)
    bound.apply_defaults()
    inputs = {parameter: content_of(value) for parameter, value in bound.arguments.items()}
    if key not in children:
        children[key] = _KeyedChild(name, inputs, asyncio.create_task(_run_generations(name, key, call)))
    first = children[key]
    if first.workflow != name:
        raise RuntimeError(f"The key {key} belongs to a run of {first.workflow}, not of {name}.")
    others = [parameter for parameter in sorted(inputs) if inputs[parameter] != first.inputs.get(parameter)]
    if others and not joins:
        raise RuntimeError(f"The key {key} has already started a run with other inputs: {', '.join(others)}.")
    return cast(R, await first.task)


async def _run_generations[R](name: str, key: str | None, call: Callable[[], Awaitable[R]]) -> R:
    """Executes the call of a workflow, and then each call with which it continues as new."""
    parent, mailbox, own = current_call.get(), current_mailbox.get(), key or uuid.uuid4().hex
    id = own if parent is None else f"{parent.run_id}_{own}" if parent.workflow else parent.run_id
    token = current_call.set(DirectCall(id, name, asyncio.current_task()))
    children_token = _keyed_children.set({})
    try:
        while True:
            try:
                result = await call()
                break
            except Continued as continued:
                call = continued.args[0]
            finally:
                if mailbox is not None:
                    mailbox.signed_forms.pop(id, None)
                if mailbox is not None and "_" not in id:  # only the id of a child has an underscore
                    await mailbox.end_handlers()
            require_uncancelled()
        if mailbox is not None and "_" not in id and mailbox.lost_work:  # no real run would complete (03/E-8021)
            raise mailbox.lost_work.pop(0)
        return result
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            current_call.reset(token)
            _keyed_children.reset(children_token)


def start_directly(call: Callable[[], Coroutine[Any, Any, Any]], key: str | None) -> str:
    """Starts an independent direct run unless one has the key, and returns its id."""
    if key is not None and key in mailboxes():
        return key
    mailbox = current_mailbox.get() or Mailbox()
    run = contextvars.Context().run(
        DirectRun, call(), key=key, objects=mailbox.objects, resources=mailbox.resources, started_by=mailbox.starter
    )
    mailbox.started.append(run)
    return run.id


class DirectRun[R]:
    """Runs the call of a workflow in the current event loop, and gives it events and answers.

        run = DirectRun(subscription(customer))
        run.send_event("cancel")
        assert await run.result() == "cancelled"

    If a workflow waits for neither, you do not need a DirectRun: just await its call.

    Args:
        call: The call of the workflow.
        key: The key under which other direct runs can send events to it.
        objects: The instances for tasks that are methods, if the workflow calls them through their classes.
        resources: What tasks get as `context.resources`, in place of the value of a lifespan.
        started_by: The name that `started_by()` returns.
    """

    def __init__(
        self,
        call: Coroutine[Any, Any, R],
        *,
        key: Key | None = None,
        objects: Iterable[object] = (),
        resources: Any = None,
        started_by: str = "anonymous",
    ) -> None:
        self.id = uuid.uuid4().hex if key is None else id_of_key(key)
        loop, context = asyncio.get_running_loop(), contextvars.copy_context()
        self._mailbox = mailbox = _mailboxes[loop, self.id] = Mailbox(objects, resources, started_by)
        context.run(current_mailbox.set, mailbox)
        context.run(current_call.set, DirectCall(self.id, workflow="", task=None))
        self._task = loop.create_task(call, context=context)
        self._task.add_done_callback(lambda _: setattr(mailbox, "has_ended", True))

    @property
    def events(self) -> list[tuple[str, Any]]:
        """Name and content of each event that the workflow has emitted, oldest first."""
        return list(self._mailbox.emitted)

    @property
    def started(self) -> list[DirectRun[Any]]:
        """The runs that the workflow has begun with `start`, oldest first."""
        return list(self._mailbox.started)

    def send_event(self, name: str, content: Any = None, *, correlation_key: Key | None = None) -> None:
        """Gives an event to its handler, or keeps it until the workflow receives it or defines a handler."""
        self._mailbox.put((name, optional_key_text(correlation_key)), content)

    @overload
    async def request(self, name: str, content: Any = None, *, reply: type[T]) -> T: ...

    @overload
    async def request(self, name: str, content: Any = None, *, reply: Any = Any) -> Any: ...

    async def request(self, name: str, content: Any = None, *, reply: Any = Any) -> Any:
        """Returns what the handler of a request returns, as a value of the type `reply`, or raises its exception.

        Raises LookupError if the run ends without replying.
        """
        answer = asyncio.get_running_loop().create_future()
        self._mailbox.put((REQUEST_PREFIX + name, None), (content, answer))
        await asyncio.wait([answer, self._task], return_when=asyncio.FIRST_COMPLETED)
        if answer.cancelled() or not answer.done():
            raise LookupError(f"Run {self.id} ended without replying to the request {name}")
        return read_data(as_sent(answer.result()), reply, f"The reply to {name}")

    def answer(self, form: object, *, user: str | None = None, actor: str | None = None) -> None:
        """Completes the next user task that asks for the class of `form`. `ask_signed` needs a `user`."""
        self._mailbox.put(type(form), DirectAnswer(form, user or "", actor or ""))

    def cancel(self) -> None:
        """Cancels the run: its `finally` blocks run, and `result` raises CancelledError."""
        self._task.cancel()

    async def result(self) -> R:
        """Waits for the end of the workflow; returns its result, or raises its exception or that of a handler."""
        return await self._task
