"""Declares what frozen code calls in its worker.

A bundle contains the user's functions and the parts of `library/` that they reach, but not the machine. The code of
every release therefore runs on the machine of the worker's release, and needs everything that is listed here.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, Protocol

GLOBALS: Final = {
    "_rt_": "the module `machine/runtime.py`",
    "_live_": "the variables of the worker's own program, by their entries",
}
"""What each module of frozen code has besides the names of its namespace."""

RUNTIME: Final = {
    "frames": ("Coroutine", "Generator", "AsyncGenerator", "Advance", "Awaiting", "awaitable", "returning", "Fault"),
    "loops": ("iterate", "next", "aiter", "END", "Cursor", "KeyCursor", "Enumerated", "Zipped", "Selections"),
    "try": ("BaseException", "exception", "exc_info", "is_caught", "Star", "Copy"),
    "with": ("exit_method", "entered", "leaving"),
    "tracking": ("touch", "view", "holder", "receiver", "inspected"),
    "asyncio": ("scope", "Loop", "Future", "Task", "Waiting", "Handle", "Yield", "pause", "cancel_for_deadline"),
    "operations": ("Definition", "Call", "Converted", "Operation", "Renewing", "placed"),
    "signed values": ("Watch", "SigningCall", "Binding", "Deviation", "showing", "handing", "next_round"),
    "time and chance": ("time", "time_ns", "now", "utcnow", "today", "due_time", "generator"),
}
"""The names in `_rt_` by their purpose. Bundles and rows refer to the same objects as `rt:NAME`."""

IMPORTED: Final = {
    "littlehorse.durable.direct": ("CANCELLED_HANDLER", "RunIdentity"),
    "littlehorse.durable.machine.shields": ("Shield",),
    "littlehorse.durable.policies": (
        "BackoffPolicy",
        "CatchPolicy",
        "LibraryFunction",
        "Policy",
        "SpanPolicy",
        "ValidationPolicy",
        "policy_of_decorator",
        "policy_of_loop",
        "tenacity_options",
    ),
    "littlehorse.durable.values.signed": ("checked_rules", "signed_answer"),
    "littlehorse.exceptions": ("SerdeException",),
}
"""What the parts of `library/` in a bundle import by path. `_text/stored_modules.py` lets other modules move."""

LIBRARY_NAMES: Final = {
    "_pool_": "the variable of `each` with its busy tasks and its postponed operations",
    "reminder_delays": "the function that reads `remind_after`, for which a worker converts timedeltas",
    "signed_answer": "the function that makes the result of `ask_signed`, to which a worker adds the signed values",
    "_Acquirable": "the base class of locks, whose `with` statements catch no exception",
    "started": "the variable of `each` with the number of the calls that have begun",
    "listed": "the variable of `each` with its calls",
    "failures": "the variable of `each` with the exceptions of its calls",
    "_remind": "the function of the branch that reminds people of a form",
    "_handle": "the function of the branch that handles an event",
    "_answer": "the function of the branch that handles a request",
    "_value": "the attribute of an event that says whether it is set",
    "condition": "the parameter of `until`",
    "_getters": "the attribute of a queue whose `futures` wait for an item",
    "_queue": "the attribute of a queue with its items",
    "_unfinished": "the attribute of a queue with the number of the items that lack their `task_done`",
    "children": "the attribute of a `gather` with its futures",
    "_task": "the attribute of a timeout with the task that it limits",
    "_parent": "the attribute of a TaskGroup with the task that has entered it",
    "gen": "the attribute of a context manager with its generator",
    "_exits": "the attribute of an exit stack with its functions",
}
"""The reverse direction: the names that activations look for in the frames and objects of a frozen `library/`."""


class FrozenFrame(Protocol):
    """The frame `_f_`, which is the first parameter of a step. The second, `_v_`, is the result of the last await."""

    pc: int | None
    """The block to execute."""
    blocks: tuple[tuple[str, object], ...]
    """The open `try` statements, to which a step appends."""

    def pin(self, name: str) -> None:
        """Follows each assignment to a variable of the workflow function, so that a correction can replace it."""

    def resumed_action(self) -> tuple[object, ...]:
        """Ends a handler, and returns the action that it has interrupted."""


class FrozenFuture(Protocol):
    """What `library/` uses of a future beyond the interface of asyncio."""

    value: object
    """The message of a cancellation."""

    def cancelled_error(self) -> BaseException:
        """Returns the exception for those that wait for a cancelled future."""


class FrozenTask(FrozenFuture, Protocol):
    """What `library/` uses of a task beyond the interface of asyncio."""

    deferral: int | None
    """Set while a cancellation waits for the end of a cleanup."""

    def end_deferral(self, handlers: int = 0) -> None:
        """Has the next `await` cancelled, unless the task is in more than some new handlers."""


class FrozenHandle(Protocol):
    """What `library/` uses of a `Handle(callback, arguments)` beyond the interface of asyncio."""

    def at(self, when: float, place: int | None, limited: FrozenTask | None = None) -> FrozenHandle:
        """Starts the timer. `limited` is the task that the callback cancels."""


class FrozenLoop(Protocol):
    """What `library/` uses of `scope.loop` beyond the interface of asyncio."""

    main: FrozenTask | None
    tasks: Mapping[int, FrozenTask]
    busy_handlers: int

    def count_handlers(self, change: int) -> None:
        """Counts the busy handlers: 1 means that the next new task is a handler, and -1 that a handler has finished."""

    def listeners(self, name: str | None = None) -> Sequence[FrozenFuture]:
        """Returns the operations that take events for handlers."""

    def take_unread(self, name: str, key: str | None) -> Sequence[object]:
        """Removes the oldest event that was put back, and returns a list with its content; empty if there is none."""

    def wait_until(self, condition: Callable[[], object]) -> Awaitable[None]:
        """Returns a future that is done when a condition has been true."""


class FrozenHost(Protocol):
    """What `library/` uses of `scope.host`."""

    run_id: str
    starter: str

    def unstable_parts(self, form: type, prefill: object) -> object:
        """Returns the finished records in a prefill that a second validation would change; None if there are none."""

    def read_content(self, content: object, annotation: object, what: str, unstable: object = None) -> object:
        """Returns the JSON data of an event or a form as a value of a type. Raises SerdeException.

        `what` begins the message of the error: `The event NAME`, `The request NAME` or `The previous answer`.
        `unstable` has the `unstable_parts` of the form's prefill.
        """

    def storable_annotation(self, annotation: object) -> object:
        """Returns an annotation without the metadata of `Annotated`."""

    def parameter_annotations(self, function: Callable[..., object]) -> tuple[object, ...]:
        """Returns the annotations of the parameters of a handler."""


class FrozenScope(Protocol):
    """`rt:scope`, which stands for the current activation."""

    host: FrozenHost
    loop: FrozenLoop
    task: FrozenTask | None
