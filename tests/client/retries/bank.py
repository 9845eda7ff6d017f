"""A shop whose bank can be down."""

from collections import Counter
from dataclasses import dataclass, field

from littlehorse._connection.admin.task_queue_pb2 import FailingTask, ListFailingTasksRequest
from littlehorse.client import Client
from littlehorse.durable import Backoff, task, workflow
from littlehorse.model import TASK_PENDING, SearchTaskRunRequest

SECONDS = 120
CARD = "4111-1111-1111-1111"


@dataclass
class Bank:
    refused: set[int] = field(default_factory=set)
    """The orders for which it is down."""
    attempts: Counter[int] = field(default_factory=Counter)
    paid: list[int] = field(default_factory=list)

    def reset(self) -> None:
        for records in (self.refused, self.attempts, self.paid):
            records.clear()


bank = Bank()


@task(retries=20, backoff=Backoff(3600), masked="card", reveals=True)
async def charge(order: int, card: str) -> None:
    bank.attempts[order] += 1
    if order in bank.refused:
        raise ConnectionError(f"the bank does not answer for the card {card}")
    bank.paid.append(order)


@workflow
async def payment(order: int) -> None:
    await charge(order, CARD)


@workflow
async def checkout(order: int) -> None:
    await payment(order)


@workflow
async def subscription(order: int) -> None:
    await checkout(order)


def pending_charges(client: Client) -> int:
    """Counts with a search of the contract, which also flushes the stores."""
    request = SearchTaskRunRequest(task_def_name="charge", status=TASK_PENDING, limit=10_000)
    return len(client._connection.config.stub().SearchTaskRun(request, timeout=SECONDS).results)


def failing_tasks(client: Client) -> list[FailingTask]:
    pending_charges(client)
    return list(client._connection.call_admin("ListFailingTasks", ListFailingTasksRequest()).tasks)
