"""Keeps the settings in a class out of its schema (03/E-3311).

    class Account(BaseModel):
        region: str = os.environ["REGION"]

A schema with this default would store the value of the deploying machine, and the server would fill it in for every
worker. So the default is left out, and the reader supplies it, as it does for a default factory. Only the source shows
which members are settings. `littlehorse.durable` reads the source, and adds its function to `setting_finders`.
"""

from collections.abc import Callable
from contextvars import ContextVar

setting_finders: list[Callable[[type], frozenset[str]]] = []

stores_settings = ContextVar("stores_settings", default=False)
"""True while a standalone workflow is compiled, which stores the settings of the deploying machine."""


def settings_in(cls: type) -> frozenset[str]:
    """Returns the fields of a record whose defaults may differ between machines, or such members of an enum."""
    if stores_settings.get():
        return frozenset()
    return frozenset(name for find in setting_finders for name in find(cls))
