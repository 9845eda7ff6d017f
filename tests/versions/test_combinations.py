"""The lists of tests for other versions, which only the nightly tier runs."""

from tests.versions.__main__ import ROOT
from tests.versions.combinations import combinations


def test_the_listed_tests_exist() -> None:
    listed = {path for combination in combinations(ROOT) for path in combination.tests}
    assert [path for path in sorted(listed) if not (ROOT / path).exists()] == []
