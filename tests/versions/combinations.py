"""The combinations of Python and dependencies at both ends of what `pyproject.toml` allows."""

import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

# The newest Python that is released. The package without the server claims it, and `.ci/install` installs it.
NEWEST_MINOR = 15
EXTRAS = ("mcp", "pydantic-ai")
SDK_TESTS = ("tests/sdk", "tests/client", "tests/durable", "tests/security/test_login.py")
# The parts of the server that use a dependency.
SERVER_TESTS = (
    "tests/security/test_tokens.py",
    "tests/server/monitoring/test_health.py",
    "tests/shard",
    "tests/testing",
    "tests/web/test_limits.py",
)
# `make test` runs them with the lock file, which has the lowest versions of the extras.
EXTRAS_TESTS = ("tests/mcp_server", "tests/pydantic_ai")


@dataclass(frozen=True)
class Combination:
    """An environment to run tests in."""

    name: str
    python: str
    tests: tuple[str, ...]
    has_server: bool
    # Exact versions. pip chooses the newest version of all other packages, as it does for users.
    pins: tuple[str, ...] = ()


def combinations(repository: Path) -> list[Combination]:
    """Returns the oldest and the newest one with the server, and the newest one without it."""
    project: dict[str, Any] = tomllib.loads((repository / "pyproject.toml").read_text("utf-8"))["project"]
    allowed = SpecifierSet(project["requires-python"])
    pythons = [f"python3.{minor}" for minor in range(NEWEST_MINOR + 1) if f"3.{minor}" in allowed]
    ranges = project["dependencies"] + [line for extra in EXTRAS for line in project["optional-dependencies"][extra]]
    return [
        Combination("oldest", pythons[0], SDK_TESTS + SERVER_TESTS, has_server=True, pins=tuple(map(lowest, ranges))),
        Combination("newest", pythons[-1], SERVER_TESTS + EXTRAS_TESTS, has_server=True),
        Combination("sdk", f"python3.{NEWEST_MINOR}", SDK_TESTS, has_server=False),
    ]


def lowest(line: str) -> str:
    """Returns the lowest version of a range as a pin. Raises ValueError if the range has no lower bound."""
    requirement = Requirement(line)
    for bound in requirement.specifier:
        if bound.operator in (">=", "=="):
            return f"{requirement.name}=={bound.version}"
    raise ValueError(f"{line} has no lower bound, so its lowest version cannot be tested")
