"""Task functions that other processes can import."""

import os
import time

from littlehorse.exceptions import LHTaskException
from littlehorse.model import VariableValue


class Odd(Exception):
    """Cannot be unpickled: its constructor takes two arguments and passes only one to the base class."""

    def __init__(self, first: str, second: str) -> None:
        super().__init__(first + second)


def work(what: str) -> int:
    """Returns its process id, raises, crashes, or never returns."""
    if what == "refuse":
        raise LHTaskException("no-stock", "none left", VariableValue(int=5))
    if what == "be odd":
        raise Odd("o", "dd")
    if what == "crash":
        os._exit(3)
    while what == "hang":
        time.sleep(1)
    return os.getpid()
