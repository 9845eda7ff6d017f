"""The combinations of Python and dependencies at both ends of what `pyproject.toml` allows."""

import tomllib
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from littlehorse._values.libraries import LIBRARIES

# The newest Python that is released. The package without the server claims it, and `.ci/install` installs it.
NEWEST_MINOR = 15
EXTRAS = ("django", "mcp", "pydantic-ai", "sqlalchemy")
# The parts of the SDK that use a dependency: channels, streams, messages, logins and the models of Pydantic.
LIBRARY_TESTS = (
    "tests/client/test_connection.py",
    "tests/client/test_direct.py",
    "tests/client/starts/test_many_calls.py",
    "tests/client/test_runs.py",
    "tests/durable/values/test_records.py",
    "tests/connection/test_channel_cache.py",
    "tests/connection/test_config.py",
    "tests/connection/test_interceptors.py",
    "tests/contract/test_model.py",
    "tests/workflow/test_on_a_server.py",
    "tests/values/test_converter.py",
    "tests/values/test_values.py",
    "tests/worker/session/test_protocol.py",
    "tests/worker/test_worker.py",
    "tests/server/security/test_login.py",
)
# The parts that change with Python itself: syntax, annotations, frames, imports, cancellation and processes. Only the
# newest Python repeats them, because `make test` has the oldest.
PYTHON_TESTS = (
    "tests/worker/calling/test_cancellation.py",
    "tests/client/starts/test_jobs.py",
    "tests/durable",
    "tests/workflow/mistakes/test_building.py",
    "tests/released/test_stored_names.py",
    "tests/values",
    "tests/worker/calling/test_processes.py",
    "tests/worker/operating/test_work_command.py",
    "tests/worker/test_worker_stop.py",
    "tests/workflow",
)
# The libraries that the workflows of these tests use.
WORKFLOW_PACKAGES = (
    "anthropic",
    "backoff",
    "email-validator",
    "loguru",
    "numpy",
    "openai",
    "opentelemetry-sdk",
    "pandas",
    "pendulum",
    "python-dateutil",
    "pytz",
    "stamina",
    "stripe",
    "structlog",
)
# The parts of the server that use a dependency.
SERVER_TESTS = (
    "tests/server/security/test_tokens.py",
    "tests/server/monitoring/test_health.py",
    "tests/shard",
    "tests/testing",
    "tests/web/test_limits.py",
)
# `make test` runs them with the lock file, which has the lowest versions of the extras.
EXTRAS_TESTS = ("tests/mcp", "tests/pydantic_ai")
# The lock file has neither the oldest SQLAlchemy nor the oldest Django.
APPLICATION_TESTS = ("tests/applications", "tests/examples/test_django_billing.py")
# What the modules in `integrations/` do.
INTEGRATION_TESTS = (
    "tests/durable/activation/test_library_exceptions.py",
    "tests/durable/compiler/test_decorators.py",
    "tests/durable/language/test_contexts.py",
    "tests/durable/values/all_boundaries/test_all_boundaries.py",
    "tests/durable/values/library_types",
    "tests/durable/values/test_retained_objects.py",
    "tests/durable/values/test_libraries.py",
    "tests/durable/values/test_rows.py",
)
# The first two programs use what the oldest tenacity lacks. There, a run cannot hold the condition of the third.
# Pydantic AI cannot be installed beside the oldest OpenTelemetry.
OF_NEWER_LIBRARIES = ("judges", "enabled", "(strategy and variable)", "result_of_pydantic_ai")


@dataclass(frozen=True)
class Combination:
    """An environment to run tests in."""

    name: str
    python: str
    tests: tuple[str, ...]
    has_server: bool
    # Exact versions, or ranges. pip chooses the newest version of all other packages, as it does for users.
    pins: tuple[str, ...] = ()
    # What only the tests of this combination import.
    packages: tuple[str, ...] = ()
    extras: tuple[str, ...] = EXTRAS
    # An expression for `pytest -k`.
    selection: str = ""


def combinations(repository: Path) -> list[Combination]:
    """Returns both ends with the server, the newest one without it, and both ends of the integrations."""
    project: dict[str, Any] = tomllib.loads((repository / "pyproject.toml").read_text("utf-8"))["project"]
    allowed = SpecifierSet(project["requires-python"])
    # The server runs wherever its store is installed.
    (store,) = (Requirement(line).marker for line in project["dependencies"] if line.startswith("rocksdict"))
    assert store is not None
    versions = [f"3.{minor}" for minor in range(NEWEST_MINOR + 1)]
    pythons = [f"python{it}" for it in versions if it in allowed and store.evaluate({"python_version": it})]
    ranges = project["dependencies"] + [line for extra in EXTRAS for line in project["optional-dependencies"][extra]]
    libraries = tuple(library.requirement for library in LIBRARIES.values() if library.distribution)
    of_libraries = partial(
        Combination,
        tests=INTEGRATION_TESTS,
        has_server=True,
        packages=(*WORKFLOW_PACKAGES, "attrs"),
        extras=(),
    )
    return [
        Combination(
            "oldest",
            pythons[0],
            LIBRARY_TESTS + SERVER_TESTS + APPLICATION_TESTS,
            has_server=True,
            pins=tuple(map(lowest, ranges)),
        ),
        Combination("newest", pythons[-1], SERVER_TESTS + EXTRAS_TESTS + APPLICATION_TESTS, has_server=True),
        Combination(
            "sdk", f"python3.{NEWEST_MINOR}", LIBRARY_TESTS + PYTHON_TESTS, has_server=False, packages=WORKFLOW_PACKAGES
        ),
        of_libraries(
            "oldest-libraries",
            pythons[0],
            pins=tuple(map(lowest, libraries)),
            selection=f"not ({' or '.join(OF_NEWER_LIBRARIES)})",
        ),
        of_libraries("newest-libraries", pythons[-1], pins=libraries, extras=("pydantic-ai",)),
    ]


def lowest(line: str) -> str:
    """Returns the lowest version of a range as a pin. Raises ValueError if the range has no lower bound."""
    requirement = Requirement(line)
    for bound in requirement.specifier:
        if bound.operator in (">=", "=="):
            pin = f"{requirement.name}=={bound.version}"
            return f"{pin}; {requirement.marker}" if requirement.marker else pin
    raise ValueError(f"{line} has no lower bound, so its lowest version cannot be tested")
