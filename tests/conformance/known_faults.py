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


KNOWN_FAULTS: list[KnownFault] = [
    KnownFault("a key is stored as a hash", "has the key", "job,start,typed client,none"),
    KnownFault("HTTP cannot name a key with a slash", "not in normal form", "job,read,HTTP,none"),
    KnownFault("a file arrives as its base64", "has scan = b'JVBER", "workflow,start,lh,none"),
    KnownFault("a file in an agent's deps arrives as its base64", "has scan = b'JVBER", "agent,read,lh,none"),
    KnownFault("a mistyped field is dropped", "`fees` for `fee` is accepted", "workflow,event to a key,HTTP,none"),
    KnownFault(
        "an external job takes any result", "no `amount` is accepted|`fees`", "external job,supplied result,lh,none"
    ),
    KnownFault("an external job rounds amounts", "has amount = ", "external job,read,typed client,none"),
    KnownFault("a searchable field with an alias is lost", r"claim\.(filed|visit)At", "workflow,read,lh,none"),
    KnownFault("a search misses a renamed field", r"claim\.agency", "workflow,read,lh,renamed field"),
    KnownFault("a search misses a new default", r"claim\.priority", "workflow,read,lh,new field"),
    KnownFault("a search ignores case", r"search for claim\.customer", "workflow,search,HTTP,none"),
    KnownFault("a search misses null", r"search for claim\.adjuster = None", "workflow,search,HTTP,none"),
    KnownFault(
        "an early event gets an old default", "has broker = ", "workflow,event before the start,by name,renamed field"
    ),
    KnownFault("a team cannot list its runs", "Missing permissions", "workflow,search,typed client,minimal rights"),
    KnownFault("a timer ignores a corrected clock", "the timer of", "workflow,read,lh,corrected clock"),
    KnownFault("a full disk times out a task", "has ended before its (wait|end)", "builder workflow,read,lh,full disk"),
]
