"""The app for Django projects: add "littlehorse.django" to INSTALLED_APPS. See docs/connect/django.md.

    from littlehorse.django import outbox

    with transaction.atomic():
        user = User.objects.create(email=email)
        outbox.start(onboard, user.id)

| Module | Job |
|---|---|
| `apps`, `conf` | the app, and the setting LITTLEHORSE |
| `transactions`, `models`, `migrations/` | the outbox |
| `discovery`, `project` | find the tasks and workflows of all apps; the source that `lh` gets for them |
| `workers`, `processes` | hooks for connections, the lifespan that sends the outbox, and the pool of processes |
| `task_backend`, `task_results` | the backend for `django.tasks` |
| `management/` | the commands `lh` and `lh_outbox` |
| `testing` | test cases with a server and workers |

Only Django projects import this package, since it needs the extra `django`.
"""

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any

if find_spec("django") is None:
    raise ModuleNotFoundError("littlehorse.django needs the package django: pip install django", name="django")

if TYPE_CHECKING:
    from littlehorse.django.transactions import DjangoOutbox, outbox

__all__ = ["DjangoOutbox", "outbox"]

if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        """Imports the client on first use, so that other commands of `manage.py` do not load it."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.transactions"), name)
