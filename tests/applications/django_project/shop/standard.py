"""Tasks that are written for `django.tasks`, in a module that workers do not discover."""

import json

from django.tasks import task

from shop.models import Order


@task
def add(first, second=0):
    return {"sum": first + second}


@task(priority=2, queue_name="bulk_mail")
async def record(note):
    await Order.objects.acreate(note=note)


@task
def parse(text):
    return json.loads(text)


@task
def return_object():
    return object()


@task(takes_context=True, backend="patient", queue_name="anything")
def succeed_on_attempt(context, attempt):
    if context.attempt < attempt:
        raise KeyError(context.attempt)
    return [context.task_result.id, context.task_result.status, len(context.task_result.errors)]


@task(backend="patient")
def find_order(id):
    Order.objects.get(id=id)
