"""Tasks that can break the connection of their thread, as a restart of the database does."""

from asgiref.sync import sync_to_async
from django.db import connection

from littlehorse.durable import task
from shop.models import Order


def query(breaks: bool) -> bool:
    exists = Order.objects.filter(note="never").exists()
    if breaks:
        connection.connection.close()
    return exists


@task
def in_process(breaks: bool) -> bool:
    return query(breaks)


@task
async def in_loop(breaks: bool) -> bool:
    return await sync_to_async(query)(breaks)


@task
def all_notes() -> list[str]:
    return Order.objects.values_list("note", flat=True)


TASKS = {"in-thread": query}
