"""Tasks that use models."""

from asgiref.sync import sync_to_async
from django.db import transaction

from littlehorse.django import outbox
from littlehorse.durable import CONTEXT, task
from littlehorse.worker import WorkerContext
from shop import resources
from shop.models import Order


@task
def record(note: str) -> None:
    Order.objects.create(note=note)


@task
async def record_in_loop(note: str) -> None:
    await Order.objects.acreate(note=note)


@task
def record_later(note: str) -> None:
    outbox.task(record, delay=3600)(note)


@transaction.atomic
@task
def record_and_fail(note: str) -> None:
    Order.objects.create(note=note)
    raise ValueError(note)


@task
def surroundings(context: WorkerContext = CONTEXT) -> list[str]:
    return [context.resources, resources.noted[-1]]


@task
def record_on_commit(note: str) -> None:
    for is_undone in (False, True):
        with transaction.atomic():
            transaction.on_commit(lambda: outbox.run_task(record, note))
            transaction.set_rollback(is_undone)


@task
async def record_on_commit_in_loop(note: str) -> None:
    await sync_to_async(record_on_commit.function)(note)
