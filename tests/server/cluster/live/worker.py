"""Runs a task worker with the installed client: `python -m tests.server.cluster.live.worker HOST:PORT`.

Registers the TaskDef `double` and the WfSpec `doubles`, of two tasks, prints `ready`, and ends with its standard input.
Imports only what tests/wire does, so that the published client can run it.
"""

import sys

from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread

STEPS = 2


class Named(Client):
    """A client that uses names unchanged, without a prefix."""

    def name(self, word: str) -> str:
        return word


async def double(value: int) -> int:
    """The task function."""
    return 2 * value


def doubles(thread: WorkflowThread) -> None:
    """Doubles a number twice."""
    number = thread.declare_int("number").with_default(1)
    for _ in range(STEPS):
        number.assign(thread.execute("double", number))


def main() -> None:
    """Works until standard input is closed."""
    loop = EventLoopThread()
    with Named(sys.argv[1], loop, "worker") as client:
        client.work("double", double)
        client.deploy("doubles", doubles)
        print("ready", flush=True)
        sys.stdin.read()
    loop.close()


if __name__ == "__main__":
    main()
