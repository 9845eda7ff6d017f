"""Wherever a row enters a running workflow, the error says to pass its id."""

from typing import Any

from django.apps import apps
from django.test import SimpleTestCase

from littlehorse.client import RunFailed
from littlehorse.durable import task, workflow
from littlehorse.testing import World
from shop.models import Order


@task
def load_untyped():
    return Order(id=1)


@task
def load_any() -> Any:
    return Order(id=1)


@task
def save_any(order: Any) -> None:
    order.save()


@workflow
async def use_row(way: str) -> object:
    if way == "argument":
        return await save_any(apps.get_model("shop", "Order")(id=1))
    if way == "variable":
        order = apps.get_model("shop", "Order")(id=1)
        await load_untyped()
        return order.pk
    return (await (load_any if way == "result" else load_untyped)()).pk


class RowCases(SimpleTestCase):
    def test_the_advice(self) -> None:
        for way in ("argument", "variable", "result", "untyped result"):
            with self.subTest(way), World() as world, self.assertRaisesRegex(RunFailed, "pass its id"):
                world.allow(load_untyped, load_any, save_any)
                world.run(use_row, way).result()
