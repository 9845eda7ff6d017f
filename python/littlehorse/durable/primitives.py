"""Defines what workflows use besides asyncio: events, requests, conditions, forms and a bounded fan-out.

Their bodies run only in direct calls. A deployed workflow gets those of `library/primitives.py`.
`format/nodes.py` lists what a new kind of wait needs.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import inspect
import sys
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from contextvars import Context, ContextVar, copy_context
from datetime import timedelta
from types import CellType
from typing import Any, TypeVar, cast, overload

from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._text.keys import Key, optional_key_text
from littlehorse._values.passing.contents import NotedContent, as_sent, recipient
from littlehorse._values.passing.entrances import read_entering_content
from littlehorse.durable.declarations import stray_handlers
from littlehorse.durable.direct import (
    POLL_SECONDS,
    WAITING_ADVICE,
    DirectAnswer,
    Mailbox,
    NoSender,
    RunIdentity,
    calling_task,
    current_call,
    current_mailbox,
    id_of_call,
    mailboxes,
)
from littlehorse.durable.values.signed import Signed, checked_rules, checked_shows, objects_along, signed_answer
from littlehorse.worker.task_definition import resolved_signature

Handler = TypeVar("Handler", bound=Callable[[], object] | Callable[[Any], object])


class UserTaskCancelled(Exception):
    """The user task of `ask` was cancelled instead of completed."""


def _mailbox(what: str) -> Mailbox:
    mailbox = current_mailbox.get()
    if mailbox is None and (caller := calling_task()) is not None:
        raise NoSender(f"The task {caller} cannot wait for {what}. {WAITING_ADVICE}")
    if mailbox is None:
        raise NoSender(f"Nothing can send {what} to this call: deploy the workflow, or run it in a DirectRun")
    return mailbox


def _within(timeout: float | timedelta | None) -> contextlib.AbstractAsyncContextManager[object]:
    if timeout is None:
        return contextlib.nullcontext()
    from littlehorse.durable.library._timed_waits import seconds_in  # slow to import

    return asyncio.timeout(seconds_in(timeout))


def _read_event(name: str, content: Any, annotation: Any) -> Any:
    if isinstance(annotation, str) or annotation is inspect.Parameter.empty:  # the type is a local name, or missing
        if type(content) is not NotedContent:
            return content
        annotation = Any
    return read_entering_content(as_sent(content), annotation, f"The event {name}".capitalize())


@overload
async def receive(
    name: str, /, *, key: Key | None = None, timeout: float | timedelta | None = None, broadcast: bool = False
) -> Any: ...


@overload
async def receive(
    name: str,
    annotation: None,
    /,
    *,
    key: Key | None = None,
    timeout: float | timedelta | None = None,
    broadcast: bool = False,
) -> None: ...


@overload
async def receive[T](
    name: str,
    annotation: type[T],
    /,
    *,
    key: Key | None = None,
    timeout: float | timedelta | None = None,
    broadcast: bool = False,
) -> T: ...


async def receive(
    name: str,
    annotation: Any = Any,
    /,
    *,
    key: Key | None = None,
    timeout: float | timedelta | None = None,
    broadcast: bool = False,
) -> Any:
    """Waits for an event, and returns its content. Events that arrived earlier count too, oldest first.

        payment = await receive("paid", Payment)

    Args:
        name: Name of the event, as in `run.send_event(name, content)`.
        annotation: Type of the content. Without it, any value is accepted. With None, the content is ignored.
        key: Waits for `client.send_event(name, key, content)` instead, so the sender does not need a run id.
            `run.send_event` chooses this wait with `correlation_key`.
        timeout: Seconds or a timedelta after which it raises TimeoutError. With 0, only a stored event is returned.
        broadcast: Gets every event of the key, and leaves them to other runs. By default, each event of a key is used
            up by one run. It must be a constant.
    """
    async with _within(timeout):
        content = await _mailbox(f"the event {name}").take((name, optional_key_text(key)))
    return None if annotation is None else _read_event(name, content, annotation)


def on(name: str, /) -> Callable[[Handler], Handler]:
    """Makes a function inside a workflow the handler of an event. Its parameter, if any, gets the content.

        @on("upgrade")
        def upgrade(new_price: float) -> None:
            nonlocal price
            price = new_price

    The handler runs once for each event, in order, while the workflow is at an `await`. An `async` handler runs as a
    task of its own.
    """

    def register(handler: Any) -> Any:
        _note_if_stray(handler, f"on({name!r})")
        mailbox = current_mailbox.get()
        if mailbox is not None:
            mailbox.add_handler(name, lambda content: _call_handler(handler, name, content))
        return handler

    return register


def _note_if_stray(handler: object, decorator: str) -> None:
    """Records a function that the body of a module or a class decorates, where no run can get the handler."""
    is_at_import = not sys._getframe(2).f_code.co_flags & inspect.CO_OPTIMIZED
    if inspect.isfunction(handler) and "<locals>" not in handler.__qualname__ and is_at_import:
        stray_handlers[handler] = decorator


def _call_handler(handler: Any, name: str, content: Any) -> Any:
    parameters = list(resolved_signature(handler).parameters.values())[:1]
    return handler(*(_read_event(name, content, each.annotation) for each in parameters))


def on_request(name: str, /) -> Callable[[Handler], Handler]:
    """Makes a function inside a workflow the handler of `run.request(name, content)`, like `on` for an event.

        @on_request("add")
        async def add(item: Item) -> int:
            items.append(await reserve(item))
            return len(items)

    The caller gets its result or its exception, and the run continues in both cases.
    """

    def register(handler: Any) -> Any:
        async def answer(request: tuple[Any, asyncio.Future[Any]]) -> None:
            try:
                result = _call_handler(handler, name, request[0])
                request[1].set_result(await result if inspect.isawaitable(result) else result)
            except Exception as error:
                request[1].set_exception(error)
            finally:
                request[1].cancel()

        _note_if_stray(handler, f"on_request({name!r})")
        if (mailbox := current_mailbox.get()) is not None:
            mailbox.add_handler(REQUEST_PREFIX + name, answer)
        return handler

    return register


def current_run() -> RunIdentity:
    """Returns the id, key and schedule of the run that executes this code. Raises RuntimeError outside a workflow."""
    if (call := current_call.get()) is None:
        raise RuntimeError("current_run() works only in a workflow. A task has the id of its run in its WorkerContext")
    return RunIdentity(call.run_id)


def started_by() -> str:
    """Returns the name under which the server has authenticated the person or program that started the run.

        signed = await ask_signed(Approval, group="finance", exclude=started_by())

    Child runs, reruns and the runs that a workflow starts have the same starter. The name is `anonymous` if the caller
    was not authenticated, or if a schedule has started the run. Raises RuntimeError outside a workflow.
    """
    if current_call.get() is None:
        raise RuntimeError("started_by() works only in a workflow. Pass its result to the task")
    mailbox = current_mailbox.get()
    return (mailbox and mailbox.starter) or "anonymous"


async def send_event(
    name: str,
    content: object = None,
    /,
    *,
    run_id: str | None = None,
    run_key: Key | None = None,
    key: Key | None = None,
) -> None:
    """Sends an event to another run, exactly once, and returns when the server has stored it there.

    Raises LookupError if that run does not exist or has ended, and ValueError if the event is unknown or has another
    type. Exactly one keyword says who gets it.

    Args:
        name: Name of the event, as in `receive(name)` or `@on(name)`.
        content: The content of the event.
        run_id: The id of the run, as `current_run().id` and `start` return it.
        run_key: A key, whose latest run gets the event.
        key: The key in `receive(name, key=...)` of any run that waits for it, now or later.
    """
    id, text = recipient(run_id, run_key, key)
    await asyncio.sleep(0)
    runs, sent = mailboxes(), as_sent(content)
    receivers = [mailbox for root, mailbox in runs.items() if id is None or root == id.partition("_")[0]]
    if id is not None and all(mailbox.has_ended for mailbox in receivers):
        raise LookupError(f"The event was not sent: run {id} {'has ended' if receivers else 'does not exist'}.")
    for mailbox in receivers:
        mailbox.put((name, text), sent)


async def wait_for_handlers() -> None:
    """Waits until the handlers have finished with all events and requests that have arrived. They stay open.

    await wait_for_handlers()
    await charge(total)
    """
    run_id, mailbox = _own_run()
    await until(lambda: not (mailbox.busy_handlers[run_id] or mailbox.has_items_for_handlers(run_id)))


def _own_run() -> tuple[str, Mailbox]:
    """Returns the id and the mailbox of the run whose workflow function is executing. Raises RuntimeError."""
    call = current_call.get()
    if call is None or call.task is not asyncio.current_task():
        raise RuntimeError("Only the workflow function itself can wait for its handlers")
    return call.run_id, current_mailbox.get() or Mailbox()


async def finish_handlers() -> None:
    """Closes all handlers, and waits until the running ones have ended. To keep them open, use `wait_for_handlers`.

        await finish_handlers()
        cart.continue_as_new(total)

    Further events are kept for the next `receive` or handler, also after `continue_as_new`. If neither can
    follow, a request is refused.
    """
    run_id, mailbox = _own_run()
    mailbox.remove_handlers(run_id)
    await until(lambda: not mailbox.busy_handlers[run_id])


async def until(condition: Callable[[], object], /) -> None:
    """Waits until a condition on the workflow's variables is true: `await until(lambda: cancelled)`."""
    mailbox = current_mailbox.get() or Mailbox()
    while not condition():
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(POLL_SECONDS):
                await mailbox.wait_for_change()


async def ask[T](
    form: type[T],
    /,
    *,
    user: str | None = None,
    group: str | None = None,
    notes: str | None = None,
    reassign_after: int | timedelta | None = None,
    reassign_to: str | None = None,
    prefill: T | Mapping[str, object] | None = None,
    remind: Callable[[], object] | None = None,
    remind_after: float | timedelta | Iterable[float | timedelta] | None = None,
    timeout: float | timedelta | None = None,
) -> T:
    """Assigns a user task to a user or a group, and returns their answers.

        approval = await ask(Approval, group="finance", notes=f"{order.total} for {order.customer}")

    Raises UserTaskCancelled if the task is cancelled. If a validator of the form refuses the answers, a new task has
    them, with the reason in its notes.

    Args:
        form: A dataclass or a Pydantic model. Fields that have a default or allow None are optional.
        user: Id of the user.
        group: Id of the group, any of whose members can take the task.
        notes: Text that is shown with the form.
        reassign_after: Seconds or a timedelta after which an open task goes to `reassign_to`, with its draft and
            comments. Without that user, it returns to its group this long after each assignment to a user.
        reassign_to: Id of the user that gets the task then.
        prefill: Values that the user finds in the form: an instance of it, or some of its fields by name.
        remind: A function that is called while the task is open, such as `lambda: send_mail(user)`. Its result is
            awaited. An exception is logged, and the task stays open.
        remind_after: Seconds or a timedelta after which `remind` is called; several for several reminders.
        timeout: Seconds or a timedelta after which the task is withdrawn, and TimeoutError is raised.
    """
    if user is None and group is None:
        raise ValueError("ask() needs a user or a group")
    async with _within(timeout):
        given = await _take_answer(form, prefill, remind, remind_after)
    return cast(T, given.form)


@inspect.markcoroutinefunction
def ask_signed[T](
    form: type[T],
    /,
    *,
    user: str | None = None,
    group: str | None = None,
    exclude: str | Signed[object] | Iterable[str | Signed[object]] = (),
    distinct: str | None = None,
    shows: str | Sequence[str] | None = None,
    notes: str | None = None,
    reassign_after: int | timedelta | None = None,
    reassign_to: str | None = None,
    prefill: T | Mapping[str, object] | None = None,
    remind: Callable[[], object] | None = None,
    remind_after: float | timedelta | Iterable[float | timedelta] | None = None,
    timeout: float | timedelta | None = None,
) -> Coroutine[Any, Any, Signed[T]]:
    """Works like `ask`, but also returns who answered and when, and can restrict who may answer.

        signed = await ask_signed(Approval, group="finance", exclude=requester, distinct="approvers")

    The server applies the restrictions to the user, and to anybody who acts on that user's behalf. If `user` may not
    answer, the task goes to `group`, and fails without a group. In a DirectRun, a refusal raises PermissionError.

    Args:
        form: As in `ask`.
        user: As in `ask`.
        group: As in `ask`.
        exclude: The people who may not answer: names, or earlier results, which stand for all people that they name.
            `started_by()` is the name of the person who has started the run.
        distinct: Any name. The forms of a run that have the same name need different people.
        shows: The values that the form shows, and that its signature covers: constant names of the variables at this
            line or of their fields, such as `["invoice.amount", "invoice.pdf"]`. The result has them as `values`.
            Default: the searchable variables of the workflow, or else its inputs.
        notes: As in `ask`.
        reassign_after: As in `ask`.
        reassign_to: As in `ask`.
        prefill: As in `ask`.
        remind: As in `ask`.
        remind_after: As in `ask`.
        timeout: As in `ask`.
    """
    variables = dict(sys._getframe(1).f_locals)  # the caller may have moved on when the call is awaited

    async def ask_signed() -> Signed[T]:
        if user is None and group is None:
            raise ValueError("ask_signed() needs a user or a group")
        from littlehorse._definitions.signers import SignedForm  # these are slow to import
        from littlehorse.durable.values.user_tasks import signing_rules

        values = _shown_values(checked_shows(shows), variables)
        opened = SignedForm(signing_rules(*checked_rules(exclude, distinct)))
        forms = _mailbox(f"the form {form.__name__}").signed_forms[id_of_call(current_call.get())]
        if refusal := opened.assign(user or "", group or "", forms):
            raise PermissionError(refusal)
        forms.append(opened)
        try:
            async with _within(timeout):
                given = await _take_answer(form, prefill, remind, remind_after)
        finally:
            opened.holder = ""
        if refusal := opened.restriction(forms).refusal(given.user, given.actor):
            raise PermissionError(refusal)
        opened.sign(given.user, given.actor, time.time_ns() // 1_000_000)
        return signed_answer(cast(T, given.form), given.user, opened.signature.actor, opened.signature.time_ms, values)

    return ask_signed()


def _shown_values(paths: Iterable[str], variables: Mapping[str, object]) -> dict[str, object]:
    """Returns copies of the values in `shows`. Plain Python hides an outer variable that the caller never mentions."""
    known = {path: path.split(".") for path in paths if path.partition(".")[0] in variables}
    return {
        path: copy.deepcopy(objects_along(CellType(variables[it[0]]), it[1:], path)[-1]) for path, it in known.items()
    }


async def _take_answer(form: type, prefill: object, remind: object, remind_after: object) -> DirectAnswer:
    from littlehorse._values.passing.answers import omitted_keys
    from littlehorse._values.readers.finished_answers import answer_in_test
    from littlehorse._values.readers.form_files import with_files
    from littlehorse.durable.library.primitives import _remind, reminder_delays  # these are slow to import
    from littlehorse.durable.values.finished_prefills import read_prefilled, unstable_parts
    from littlehorse.durable.values.prefill import kept_values, prefilled_results
    from littlehorse.durable.values.user_tasks import accepting_timedeltas

    results, unstable = prefilled_results(form, prefill), unstable_parts(form, prefill)
    mailbox = _mailbox(f"the form {form.__name__}")
    delays = accepting_timedeltas(reminder_delays)(remind, remind_after)
    now = asyncio.get_running_loop().time()
    reminding = asyncio.create_task(_remind(remind, [now + each for each in delays])) if delays else None
    try:
        given: DirectAnswer = await mailbox.take(form)
    finally:
        if reminding is not None:
            reminding.cancel()
    kept = kept_values(form, omitted_keys(given.form), results) if results else {}
    what = f"The form {form.__name__}"
    if not kept and unstable is None:
        return given._replace(form=read_entering_content(as_sent(given.form), form, what))
    data, notes = answer_in_test(given.form)
    return given._replace(form=read_prefilled(with_files(NotedContent(data | kept, notes), form), form, unstable, what))


async def emit(name: str, content: object = None, /) -> None:
    """Publishes an event of the run, which clients get with `run.event(name)` and `run.events()`."""
    if (mailbox := current_mailbox.get()) is not None:
        mailbox.emitted.append((name, content))


async def each[T](calls: Iterable[Coroutine[Any, Any, T]], /, *, at_once: int) -> list[T]:
    """Awaits calls in order, at most `at_once` at a time, and returns their results in that order.

        pages = await each((count_pages(document) for document in documents), at_once=10)

    It reads all of `calls` first. After the first exception, no further calls start. Those that have started run to
    completion, and then that exception is raised. Raises ValueError if `at_once` is less than 1.
    """
    listed = list(calls)
    waiting, failures = enumerate(listed), list[Exception]()
    results: dict[int, T] = {}

    async def work() -> None:
        try:
            while not failures and (found := next(waiting, None)) is not None:
                results[found[0]] = await found[1]
        except Exception as error:
            failures.append(error)

    try:
        if at_once < 1:
            raise ValueError("at_once must be at least 1")
        async with asyncio.TaskGroup() as group:
            for _ in range(min(at_once, len(listed))):
                group.create_task(work())
    finally:
        for _, call in waiting:
            call.close()
    if failures:
        raise failures[0]
    return [results[index] for index in range(len(results))]


_open_shields: ContextVar[tuple[shielded, ...]] = ContextVar("shields", default=())


class shielded:
    """Lets a block run to its end, even if the run is cancelled or a timeout around the block expires.

        except BaseException:
            with shielded():
                await refund(order)
            raise

    The cancellation takes effect after the block. Timeouts and task groups inside the block work as usual, and a forced
    cancellation still ends the run at once.
    """

    def __enter__(self) -> None:
        # The task's `cancel` is replaced during the block. The replacement lets through only the cancellations that
        # come from inside the block, and `__exit__` repeats the others.
        self._task = cast(Any, asyncio.current_task())
        self._cancel = self._task.cancel
        self._task.cancel = self._cancel_later
        self._postponed: list[tuple[Context, object]] = []
        self._token = _open_shields.set((*_open_shields.get(), self))

    def _cancel_later(self, msg: object = None) -> bool:
        # The callback of a timeout or a task group has the context in which it was registered.
        if self in _open_shields.get():
            return bool(self._cancel(msg))
        self._postponed.append((copy_context(), msg))
        return True

    def __exit__(self, *error: object) -> None:
        _open_shields.reset(self._token)
        self._task.cancel = self._cancel
        for context, message in self._postponed:  # an enclosing block postpones them further
            context.run(self._cancel, message)
