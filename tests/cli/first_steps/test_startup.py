"""`lh` keeps the garbage collector away from its modules, but only in a process of its own."""

import subprocess
import sys

import pytest

REPORT = "import atexit, gc; atexit.register(lambda: print(gc.isenabled(), gc.get_freeze_count() > 10_000))"


@pytest.mark.parametrize(("call", "expected"), [("main()", "True True"), ("main(sys.argv[1:])", "True False")])
def test_modules_are_frozen_only_in_the_own_process(call: str, expected: str) -> None:
    program = f"{REPORT}; import sys; from littlehorse._cli.main import main; {call}"
    done = subprocess.run([sys.executable, "-c", program, "runs", "--help"], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == expected
