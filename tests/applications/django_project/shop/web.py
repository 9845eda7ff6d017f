"""A web process that commits, rolls back or dies in its transactions: `python -m shop.web JOURNAL COUNT`.

It claims each transaction with a file in the journal, which gets the transaction's fate.
"""

import contextlib
import os
import signal
import sys
import time
from pathlib import Path
from random import Random

import django
from django.db import connection, transaction

FATES = {
    "commit": 80,
    "rollback": 14,
    "killed before the commit": 2,
    "killed after the commit": 2,
    "killed after sending": 2,
}


def die():
    os.kill(os.getpid(), signal.SIGKILL)


def die_before_deleting(execute, sql, *arguments):
    if sql.startswith("DELETE"):
        die()
    return execute(sql, *arguments)


def handle(number, fate):
    from littlehorse.django import outbox
    from shop.models import Order
    from shop.workflows import hand_over

    with contextlib.ExitStack() as stack:
        if fate == "killed after sending":
            stack.enter_context(connection.execute_wrapper(die_before_deleting))
        with transaction.atomic():
            if fate == "killed after the commit":
                transaction.on_commit(die)
            Order.objects.create(note=f"#{number}")
            outbox.start(hand_over, f"#{number}")
            if fate == "killed before the commit":
                die()
            transaction.set_rollback(fate == "rollback")


def main(journal, count):
    django.setup()
    for number in range(int(count)):
        (fate,) = Random(number).choices(list(FATES), list(FATES.values()))
        with contextlib.suppress(FileExistsError):
            with Path(journal, str(number)).open("x") as entry:
                entry.write(fate)
            handle(number, fate)
            time.sleep(0.01)


if __name__ == "__main__":
    main(*sys.argv[1:])
