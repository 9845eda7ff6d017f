"""A second module of the program, whose functions and classes `computing.py` uses."""

from dataclasses import dataclass
from decimal import Decimal


@dataclass(frozen=True)
class Tariff:
    """A rate of tax."""

    percent: int

    def applied_to(self, amount: Decimal) -> Decimal:
        """Returns the amount with tax."""
        return amount * (100 + self.percent) / 100


def fee(cents: int) -> int:
    """Has the same name as a function in `computing.py`."""
    return cents // 10


def postage(grams: int, *, is_express: bool = False) -> int:
    """Is imported under another name."""
    return grams * (3 if is_express else 1)
