"""Builds programs of this repository that tests run, in the profile of the Rust tests, which share the artifacts."""

import subprocess

from tests.support.driver import ROOT


def build(program: str) -> None:
    """Builds `lh_load` or `lh_sim` in the test profile if it is not up to date."""
    command = ["cargo", "build", "--locked", "--quiet", "--workspace", "--bin", program]
    subprocess.run(command, cwd=ROOT, check=True)
