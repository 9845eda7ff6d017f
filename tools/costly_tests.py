"""Chooses the Python tests that `make test` leaves to continuous integration, and writes tests/support/costly.txt.

    python tools/processor_time.py --keep target/times make test COSTLY=1
    python -m tools.costly_tests target/times

The most expensive tests leave until the others fit into the budget. Cheap tests and the journeys always stay.
"""

import argparse
from collections import defaultdict
from collections.abc import Collection, Mapping
from pathlib import Path

from tests.support.costly import COSTLY, JOURNEYS, listed_tests
from tests.support.processor_time import SHARED_FIXTURES
from tools.processor_time import read_records

# Leaves about four of ten processor minutes for the Rust tests and for the collection in each test process.
BUDGET_SECONDS = 360.0
# A little less than one start of Python with the SDK costs.
CHEAP_SECONDS_MAX = 0.35
# Records of `.ci/run` also have these folders, which are no part of `make test`.
OTHER_TIERS = ("tests/packaging/", "tests/tidy/")

_HEADER = "# Written by tools/costly_tests.py. `make test` leaves these tests out, unless it gets COSTLY=1.\n"


def seconds_by_test(folder: Path) -> dict[str, float]:
    """Returns the cost of each Python test of `make test`, including its repetition with the published client."""
    seconds: defaultdict[str, float] = defaultdict(float)
    for own, children, test in read_records(folder):
        if test.startswith("tests/") and not test.startswith(OTHER_TIERS):
            seconds[test] += own + children
    return seconds


def choose_costly(seconds: Mapping[str, float], journeys: Collection[str], budget_seconds: float) -> list[str]:
    """Returns the tests to leave out. A journey with several cases keeps the cheapest of them."""
    by_falling_cost = sorted(seconds, key=lambda test: -seconds[test])
    cheapest_cases = {test.partition("[")[0]: test for test in by_falling_cost}
    kept = {cheapest_cases[journey] for journey in journeys if journey in cheapest_cases}
    remaining_seconds = sum(seconds.values())
    costly = []
    for test in by_falling_cost:
        if remaining_seconds <= budget_seconds or seconds[test] <= CHEAP_SECONDS_MAX:
            break
        if test not in kept and not test.endswith(SHARED_FIXTURES):
            costly.append(test)
            remaining_seconds -= seconds[test]
    return sorted(costly)


def main() -> None:
    """Writes the list, and prints what remains."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("records", type=Path, help="the folder of `processor_time.py --keep`")
    parser.add_argument("--budget", type=float, default=BUDGET_SECONDS, help="processor seconds (default: %(default)s)")
    options = parser.parse_args()
    seconds = seconds_by_test(options.records)
    journeys = listed_tests(JOURNEYS)
    costly = choose_costly(seconds, journeys, options.budget)
    COSTLY.write_text(_HEADER + "".join(f"{test}\n" for test in costly), "utf-8")
    for journey in sorted(journeys - {test.partition("[")[0] for test in seconds}):
        print(f"The records lack the journey {journey}")
    total = sum(seconds.values())
    remaining = total - sum(seconds[test] for test in costly)
    print(f"{len(costly)} tests are costly. The others take {remaining:.0f} of {total:.0f} seconds.")


if __name__ == "__main__":
    main()
