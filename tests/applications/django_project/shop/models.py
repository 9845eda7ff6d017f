"""A model, with a client that is created on import and a task outside `tasks`."""

from django.db import models

from littlehorse.client import Client
from littlehorse.durable import task

client = Client()


class Order(models.Model):
    note = models.CharField(max_length=100)
    created = models.DateTimeField(auto_now_add=True)


@task
def count_orders() -> int:
    return Order.objects.count()
