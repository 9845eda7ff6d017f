"""Recognises the values that identify what a form concerns (06/E-9125).

Two invoices from one account differ in one value and share another, and so do two levels that see one invoice with a
lowered amount. Only the meaning of the values tells these cases apart, so names decide. An unknown name identifies
nothing, which can refuse a deputy, but never admits one.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterator

Path = tuple[str, ...]
"""The name of a variable, and the fields that lead to a part of it."""


class Rank(enum.IntEnum):
    """What a value identifies. A thing of a later rank may have many of an earlier one."""

    INVOICE = enum.auto()
    ITEM = enum.auto()
    """An item of a batch. Its place in a list identifies it, and not a name."""
    ORDER = enum.auto()
    OTHER = enum.auto()
    PARTY = enum.auto()


_NOUNS = {
    **dict.fromkeys(("invoice", "receipt", "voucher"), Rank.INVOICE),
    **dict.fromkeys(("order", "contract", "case", "application", "requisition"), Rank.ORDER),
    **dict.fromkeys(("supplier", "vendor", "payee", "customer", "applicant", "employee", "project"), Rank.PARTY),
}
_ID_WORDS = frozenset(("id", "uuid", "number", "no", "nr", "reference", "ref"))
_CIRCUMSTANCES = re.compile(
    "approver|approval|assignee|signer|signature|signed|answer|reviewer|manager|user|group|team|department|role"
    "|level|step|stage|round|attempt|version|revision|account|iban|bank|cost|budget|batch|company|tenant|run|form"
)
"""Matches the words for who signs, at which step, and who pays. These change within a matter, or serve many."""
_SUBJECTS = ("user", "account")
"""Those of these words whose id may also be all that a form concerns, as in a review of access rights."""
_WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_CODE = re.compile(r"[A-Z]{1,8}[-/]\d[\w/-]{0,40}+")
"""Matches a text such as `INV-7`, which identifies something under any name."""
_IN_TEXT = re.compile(
    r"\b(?P<noun>[a-z]{4,11}) (?:#|no\. |number )?(?P<id>[a-z/-]{0,8}+\d[\w/-]{0,40}+)"
    r"(?![.,]\d| ?(?:[€$£%]|(?:eur|euros?|usd|dollars?|gbp|chf)\b))",
    re.IGNORECASE,
)
"""Matches `invoice 7`, unless the number is an amount."""
_POSITIONS = range(10)
"""A bare `number` in this range may count the levels."""


def rank_of(path: Path, value: object) -> Rank | None:
    """Returns what the value at a path identifies; None if it may change while the matter stays the same."""
    words = _words_of(path)
    if not words or type(value) not in (int, str) or value == "":
        return None
    is_id = words[-1] in _ID_WORDS
    noun = words[-2] if words[1:] and (is_id or words[-1] == "name") else words[-1]
    rank = _NOUNS.get(noun)
    if rank is not Rank.INVOICE and is_circumstance(path):
        return None
    if rank is Rank.PARTY:
        return rank
    if rank is not None:  # a text of several words may be a description with an amount
        return rank if is_id or (noun == words[-1] and " " not in str(value)) else None
    if is_id:
        return None if words == ["number"] and value in _POSITIONS else Rank.OTHER
    return Rank.OTHER if isinstance(value, str) and _CODE.fullmatch(value) else None


def is_circumstance(path: Path) -> bool:
    """Returns whether a path has a word for who signs, at which step, or who pays."""
    return any(map(_CIRCUMSTANCES.fullmatch, _words_of(path)))


def describes_item(path: Path, value: object) -> bool:
    """Returns whether a value may tell the items of a batch apart. An amount does not, because a level may lower it."""
    match _words_of(path):
        case [*_, noun, last] if noun in _SUBJECTS and last in _ID_WORDS:
            return True
    is_text = isinstance(value, str) and any(map(str.isalpha, value))
    return (is_text and not is_circumstance(path)) or rank_of(path, value) is not None


def _words_of(path: Path) -> list[str]:
    return [word.lower() for name in path for word in _WORD.findall(name)]


def mentions_in(text: str) -> Iterator[tuple[Path, str]]:
    """Yields the identifiers that a text has, such as `invoice 7` and `INV-7`."""
    for found in _IN_TEXT.finditer(text):
        if _NOUNS.get(noun := found["noun"].lower()) in (Rank.INVOICE, Rank.ORDER):
            yield (noun,), found["id"]
    for word in text.split():
        if _CODE.fullmatch(code := word.strip(".,:;?!()*`")):
            yield ("code",), code
