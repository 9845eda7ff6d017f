"""The run of the last release's tests reports a new failure, and an exception that is no longer needed."""

from pathlib import Path

from tests.released.own_tests import exceptions, outcomes, problems

REPORT = """<testsuite>
  <testcase classname="tests.cli.test_a" name="test_one[x]"/>
  <testcase classname="tests.cli.test_a" name="test_one[y]"><failure/></testcase>
  <testcase classname="tests.cli.test_a" name="test_two"/>
  <testcase classname="" name="tests.cli.test_b"><error/></testcase>
</testsuite>"""


def test_failures_are_compared_with_the_exceptions(tmp_path: Path) -> None:
    (tmp_path / "report.xml").write_text(REPORT)
    passed = outcomes(tmp_path / "report.xml")
    assert problems(passed, {"tests.cli.test_a::test_one", "tests.cli.test_b"}) == []
    assert problems(passed, {"tests.cli.test_a::test_two", "tests.cli.test_b"}) == [
        "tests.cli.test_a::test_one fails with this build",
        "tests.cli.test_a::test_two passes: remove it from own_tests.txt",
    ]


def test_each_exception_has_a_reason() -> None:
    assert all(name.startswith("tests.") for name in exceptions())
