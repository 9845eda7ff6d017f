"""Exchanges values between Python workflows and the unmodified published clients for Java and Python."""

import os
import subprocess
from pathlib import Path

import pytest

from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.java import partner_programs as programs
from tests.java.test_published_java_client import QUICK, packages

__all__ = ["packages"]

HERE = Path(__file__).parent


@pytest.mark.slow
@pytest.mark.parametrize("language", ["Java", "Python"])
def test_ordinary_values_pass_in_both_directions(
    language: str, request: pytest.FixtureRequest, repository: Path, tmp_path: Path
) -> None:
    """03/E-1247, E-1248, E-1761: lists, maps, records, decimals and Structs, as inputs, arguments and results."""
    command = [str(repository / ".venv-wire/bin/python"), "-I", str(HERE / "published_partner.py")]
    if language == "Java":
        command = ["java", *QUICK, "-cp", f"{request.getfixturevalue('packages')}/*", str(HERE / "Partner.java")]
    elif not Path(command[0]).exists():
        pytest.skip("needs .venv-wire, which `make test` makes")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    with Server() as server:
        settings = tmp_path / "client.properties"
        settings.write_text("".join(f"{name}={value}\n" for name, value in server.settings.items()))
        partners = []

        def start() -> None:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            partners.append(partner := subprocess.Popen([*command, settings], text=True, env=environment, **pipes))
            request.addfinalizer(partner.kill)
            assert partner.stdout.readline() == "registered\n"

        with served(server, *programs.WORKFLOWS, prepare=start):
            printed, _ = partners[0].communicate("\n", timeout=100)
    expected = ["23 None, 1.123456789012345678, 16", "10", "tea, tea", "tea, tea", "2030-01-02"]
    if language == "Python":  # it reads no native array or map
        expected += ["{'a': [{'net_grams': 5}, {'net_grams': 6}]}"] * 2
        expected += ["{'1': ['2030-01-01T00:00:00+00:00']} ['aGk=']"]
    assert printed.splitlines() == expected
