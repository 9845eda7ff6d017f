"""Lists the libraries that `_integrations/` supports, and what the core must know before it loads their modules."""

from __future__ import annotations

from typing import NamedTuple


class Library(NamedTuple):
    """What the core must know about a library before it imports the module for it."""

    distribution: str = ""
    """Its name for pip; empty if there is no version to check."""
    oldest: str = ""
    below: str = ""
    """The first version that is not supported. Only a module that depends on private names has such a limit."""
    module: str = ""
    """Our module, if it has another name than the package."""
    has_contexts: bool = False
    """Whether it registers context variables, so that each workflow that uses the package needs it."""
    has_decorators: bool = False
    retry_factories: tuple[str, ...] = ()
    """Its functions that return retrying decorators."""
    lazy_module: str = ""
    """Its module with values that query a database when they are read."""
    has_url_objects: bool = False
    """Whether the URLs in its exceptions have attributes for their parts."""

    @property
    def requirement(self) -> str:
        """The supported versions, as pip takes them."""
        return f"{self.distribution}>={self.oldest}" + (f",<{self.below}" if self.below else "")


LIBRARIES = {
    "backoff": Library("backoff", "2.2.1", "3", has_decorators=True, retry_factories=("on_exception", "on_predicate")),
    "dateutil": Library("python-dateutil", "2.8.2", "5"),
    "django": Library("django", "4.2", "7", has_contexts=True, lazy_module="django.db.models.query"),
    "httpx": Library("httpx", "0.25.2", "1", has_url_objects=True),
    "httpx2": Library("httpx2", "2.12.0", "3", has_url_objects=True),
    "loguru": Library("loguru", "0.7.0", "1", has_contexts=True, has_decorators=True),
    "numpy": Library("numpy", "1.24.0"),
    "opentelemetry": Library("opentelemetry-api", "1.24.0", "2", has_contexts=True, has_decorators=True),
    "pandas": Library("pandas", "2.0.0"),
    "pendulum": Library("pendulum", "3.0.0"),
    "pydantic": Library(has_decorators=True),  # the core checks its version for each model
    "pydantic_core": Library(module="pydantic"),
    "pytz": Library("pytz", "2020.1"),
    "requests": Library("requests", "2.32.0", "3"),
    "sqlalchemy": Library("sqlalchemy", "2.0.30", "3"),
    "sqlite3": Library(),
    "stamina": Library("stamina", "25.2.0", "28", has_decorators=True, retry_factories=("retry",)),
    "stripe": Library("stripe", "11.0.0", "19"),
    "structlog": Library("structlog", "23.1.0", "28", has_contexts=True),
    "tenacity": Library("tenacity", "8.4.2", "10", has_decorators=True, retry_factories=("retry",)),
}
"""By the names of their packages, with which the names of their encodings begin."""

PORTABLE_CONTEXTS = (
    "contextlib.suppress", "contextlib.closing", "_io.StringIO", "_io.BytesIO", "littlehorse",
    "django.utils.translation", "django.utils.timezone", "stamina", "tenacity", "httpx", "httpx2", "requests",
    "_pytest", "unittest.case",
    # logging, tracing and metrics
    "datadog", "ddtrace", "elasticapm", "logfire", "logging", "loguru", "newrelic", "opentelemetry",
    "prometheus_client", "sentry_sdk", "statsd", "structlog", "tqdm",
)  # fmt: skip
"""The packages, modules and classes of context managers that another process may leave (03/E-6430)."""

PROCESS_BOUND_CONTEXTS = (
    "django.db.transaction", "sqlalchemy.engine", "sqlalchemy.orm.session", "sqlite3", "psycopg", "psycopg2",
    "fasteners", "filelock", "portalocker",
)  # fmt: skip
"""The packages and modules of context managers that hold a transaction, a session or a lock (03/E-6450)."""

THREAD_BOUND_CONTEXTS = {"django": ("atomic", "Atomic"), "filelock": ("BaseFileLock",)}
"""The context managers whose state is local to a thread, and the functions that make them, by their packages."""

FAKE_DATES_MODULE = "freezegun.api"
"""Its subclasses replace `date` and `datetime` during a test, also in the annotations that are resolved meanwhile."""

LATER_EXCEPTIONS = (("stamina.exceptions", "TryAgain"),)
"""The classes that a library adds to every policy by itself, and that its oldest supported release lacks."""

UNPASSED_MODELS_MODULE = "django.db.models.base"
"""It has the base class of the models that must be passed by their ids."""

RETRY_ENGINE = "tenacity"
"""The package whose strategies make up the policy of a retry loop."""


EXPIRED_ROW_ERROR = "DetachedInstanceError"
EXPIRED_ROW_ADVICE = "Pass its id, and load the row in the task; or refresh it before its session is closed"


class OrmMarks(NamedTuple):
    """Recognises the classes of the ORM without importing it."""

    package: str
    module: str
    mapped_attribute: str
    """The attribute of each class with a table."""
    base_attribute: str
    """The attribute that their base classes have too."""


ORM = OrmMarks("sqlalchemy", "sqlalchemy.orm", "_sa_class_manager", "_sa_registry")
