"""Keeps the settings in a class out of its schema (03/E-3311).

    class Account(BaseModel):
        region: str = os.environ["REGION"]

Such a default is left to the reader, like the result of a factory. Only the source shows which members these are, and
`littlehorse.durable` reads it.
"""

from collections.abc import Callable
from contextvars import ContextVar

setting_finders: list[Callable[[type], frozenset[str]]] = []

stores_settings = ContextVar("stores_settings", default=False)
"""True while a workflow is compiled in a form that has the settings of its deployer."""


def settings_in(cls: type) -> frozenset[str]:
    """Returns the fields of a record whose defaults may differ between machines, or such members of an enum."""
    if stores_settings.get():
        return frozenset()
    return frozenset(name for find in setting_finders for name in find(cls))
