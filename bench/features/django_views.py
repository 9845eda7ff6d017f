"""Starts runs as the views of a Django project do: `python -m bench.features.django_views DATABASE`.

Each line of its input is a number of runs to start, which it answers with the number that the server has accepted.
"""

import sys

import django
from django.conf import settings
from django.core.management import call_command
from django.db import transaction

from bench.features import programs
from littlehorse.django import outbox
from littlehorse.django.transactions import rows_in


def main(database: str) -> None:
    """Serves until its input ends."""
    # The database does not sync, so that the time is that of the outbox.
    sqlite = {"ENGINE": "django.db.backends.sqlite3", "NAME": database}
    options = {"init_command": "PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF"}
    settings.configure(INSTALLED_APPS=["littlehorse.django"], DATABASES={"default": sqlite | {"OPTIONS": options}})
    django.setup()
    call_command("migrate", verbosity=0)
    for count in map(int, sys.stdin):
        for number in range(count):
            with transaction.atomic():
                outbox.start(programs.waiting, number)
        print(count - rows_in("default").count(), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
