"""Lists the names by which frozen code and stored rows refer to the machine. Frozen code sees this module as `_rt_`.

A name keeps its meaning for as long as a stored version may use it, so this list only grows.
"""

from builtins import BaseException, aiter, next  # noqa: UP029  # frozen code may hide these names
from sys import exc_info, exception

from littlehorse.durable.machine.async_generators import Advance, AsyncGenerator
from littlehorse.durable.machine.clock import generator, now, time, time_ns, today, utcnow
from littlehorse.durable.machine.copies import Copy
from littlehorse.durable.machine.cursors import END, Cursor, Enumerated, KeyCursor, Selections, Zipped, iterate
from littlehorse.durable.machine.frames import Awaiting, Coroutine, Generator, awaitable
from littlehorse.durable.machine.futures import Future, Task, Waiting
from littlehorse.durable.machine.loop import Handle, Loop, Yield, cancel_for_deadline, due_time, pause
from littlehorse.durable.machine.operations import Call, Converted, Definition, Operation, Renewing, placed
from littlehorse.durable.machine.scope import Fault, returning, scope
from littlehorse.durable.machine.statements import Star, entered, exit_method, is_caught, leaving
from littlehorse.durable.machine.tracking import holder, inspected, receiver, touch, view
from littlehorse.durable.machine.watches import Binding, Deviation, SigningCall, Watch, handing, next_round, showing

VERSION = 4
"""Increases when bundles can need more of a worker. A worker hands back a version that needs a higher one."""

__all__ = [
    "END",
    "Advance",
    "AsyncGenerator",
    "Awaiting",
    "BaseException",
    "Binding",
    "Call",
    "Converted",
    "Copy",
    "Coroutine",
    "Cursor",
    "Definition",
    "Deviation",
    "Enumerated",
    "Fault",
    "Future",
    "Generator",
    "Handle",
    "KeyCursor",
    "Loop",
    "Operation",
    "Renewing",
    "Selections",
    "SigningCall",
    "Star",
    "Task",
    "Waiting",
    "Watch",
    "Yield",
    "Zipped",
    "aiter",
    "awaitable",
    "cancel_for_deadline",
    "due_time",
    "entered",
    "exc_info",
    "exception",
    "exit_method",
    "generator",
    "handing",
    "holder",
    "inspected",
    "is_caught",
    "iterate",
    "leaving",
    "next",
    "next_round",
    "now",
    "pause",
    "placed",
    "receiver",
    "returning",
    "scope",
    "showing",
    "time",
    "time_ns",
    "today",
    "touch",
    "utcnow",
    "view",
]
