"""Lists the faults that rows show today. A row with only these is an expected failure.

Each entry is strict: its witness fails if the fault does not occur there, so the entry leaves with its fault.
"""

from __future__ import annotations

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class KnownFault:
    """A fault, with the pattern of the sentences by which a row reports it."""

    name: str
    pattern: str
    witness: str
    """A row that shows it."""

    def explains(self, fault: str) -> bool:
        """Returns whether a sentence reports this fault."""
        return re.search(self.pattern, fault) is not None


KNOWN_FAULTS: list[KnownFault] = []
