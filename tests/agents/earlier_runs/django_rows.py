"""Prints what a later step sees of Django's rows, without and after a replay. Django needs a process of its own."""

import json
import sys
from collections.abc import Callable
from typing import Any

import django
from django.conf import settings
from django.db import connection, models

from littlehorse._values import classes
from tests.agents import replays
from tests.agents.earlier_runs import replays as earlier

DATABASE = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(DATABASES={"default": DATABASE}, INSTALLED_APPS=["tests.agents"])
django.setup()


class Row(models.Model):
    """The base of the tables."""

    name = models.TextField()

    class Meta:
        """The options of the tables."""

        abstract, app_label = True, "agents"


class Customer(Row):
    """The target of a relation."""


class Order(Row):
    """The row in the dependencies."""

    customer = models.ForeignKey(Customer, models.CASCADE)


class Line(Row):
    """A row of a collection."""

    order = models.ForeignKey(Order, models.CASCADE, related_name="lines")


class Invoice(Row):
    """A row that refers back to the one which has loaded it."""

    order = models.OneToOneField(Order, models.CASCADE, related_name="invoice")


def rename(row: Any) -> None:
    """Changes a row without saving it."""
    row.name = "changed"


QUERIES = {
    "lazy": Order.objects.all(),
    "selected": Order.objects.select_related("customer", "invoice"),
    "prefetched": Order.objects.prefetch_related("customer", "lines"),
}
STEPS: dict[str, Callable[[Any], object]] = {
    "read": lambda deps: (deps["order"].customer, list(deps["order"].lines.all())),
    "column": lambda deps: rename(deps["order"]),
    "related": lambda deps: rename(deps["order"].customer),
    "collection": lambda deps: rename(deps["order"].lines.all()[0]),
    "invoice": lambda deps: (rename(deps["order"].invoice), rename(deps["order"].invoice.order)),
    "replaced": lambda deps: setattr(deps["order"], "customer", Customer.objects.get(name="Bo")),
    "assigned": lambda deps: deps.update(other=Customer.objects.get(name="Bo")),
    "query": lambda deps: [rename(each) for each in deps["customers"]],
}


def seen(deps: Any) -> list[object]:
    """Returns what a later step reads."""
    rows = [deps["order"].customer, *deps["order"].lines.all(), deps["other"], *deps["customers"]]
    rows += [deps["order"], deps["order"].invoice]
    is_linked = deps["order"].invoice.order is deps["order"]
    return [is_linked, deps["order"].customer_id, *(row and [row.pk, row.name, row._state.adding] for row in rows)]


def compare(query: Any, step: Callable[[Any], object]) -> dict[str, object]:
    """Takes a step without and with a replay."""

    def build() -> dict[str, object]:
        return {"order": query.get(), "other": None, "customers": Customer.objects.order_by("pk")}

    step(alone := build())
    found = (replays if "--new-run" in sys.argv else earlier).replay(build, step)
    return {"alone": seen(alone), "replayed": seen(found.deps), "warnings": found.warnings}


if __name__ == "__main__":
    if "--library" in sys.argv:  # as with the users of django.contrib.auth
        classes.is_library_module = lambda *_: True
    else:
        classes.claim_package(__name__)  # as the definition of an agent does
    with connection.schema_editor() as editor:
        for model in (Customer, Order, Line, Invoice):
            editor.create_model(model)
    Line.objects.create(name="tea", order=Order.objects.create(customer=Customer.objects.create(name="Ada")))
    Customer.objects.create(name="Bo")
    Invoice.objects.create(order=Order.objects.get())
    print(json.dumps({f"{how} {what}": compare(QUERIES[how], STEPS[what]) for how in QUERIES for what in STEPS}))
