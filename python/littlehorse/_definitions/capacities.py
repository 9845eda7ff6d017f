"""Keeps an absence from giving one person the signatures of two (06/E-9123).

A person signs in a *capacity*: in their own name, or as the deputy of one absent user. The *matter* of a form has the
digests of the values that identify what it concerns (06/E-9125). The server enforces the same rules in
`rust/lh_machine/src/node/user_task/capacities.rs`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from littlehorse._connection.admin.signed_forms_pb2 import GivenSignature
from littlehorse._definitions.people import Person, TokenSubject

EXCLUDED = "is excluded from this form."
_SAME_MATTER = (
    "possibly on the same matter, so this form needs another person. An operator can assign it. To tell matters apart, "
    "the workflow puts the id of each in a variable named matter, and adds that to shows=."
)


class GivenSignatures:
    """The signatures that one run has recorded, by person."""

    def __init__(self, signatures: Iterable[GivenSignature]) -> None:
        self._by_name: defaultdict[str, list[GivenSignature]] = defaultdict(list)
        self._by_subject: defaultdict[str, list[GivenSignature]] = defaultdict(list)
        for signature in signatures:
            signature = GivenSignature.FromString(signature.SerializeToString())  # frees the record of the run
            self._by_name[Person.from_name(signature.account.name).account].append(signature)
            self._by_subject[signature.account.subject].append(signature)

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def of(self, person: Person, subject: TokenSubject) -> Iterator[GivenSignature]:
        """Yields the signatures of a person, possibly several times."""
        for signature in self._by_name.get(person.account, ()):
            if person.may_be(Person.from_name(signature.account.name)):
                yield signature
        for signature in self._by_subject.get(subject.subject, ()) if subject.subject else ():
            if subject.may_be(TokenSubject.from_account(signature.account)):
                yield signature


class Capacities(NamedTuple):
    """What decides whether the earlier signatures of a person rule out one for a form."""

    excluded: tuple[Person, ...] = ()
    matter: tuple[tuple[str, int], ...] = ()
    given: tuple[GivenSignatures, ...] = ()
    """Those of the form's run and of its ancestors."""

    def refusal(self, person: Person, subject: TokenSubject, absent_user: str) -> str:
        """Returns the end of a sentence that says why a person may not sign, possibly for `absent_user`; or nothing."""
        found = (signature for given in self.given for signature in given.of(person, subject))
        earlier = [signature for signature in found if signature.absent_user or absent_user]
        if any(_is_among(it.absent_user, self.excluded) for it in earlier):
            return EXCLUDED
        if any(_is_among(absent_user, map(Person.from_name, it.excluded)) for it in earlier):
            return f"has signed a form that excludes {absent_user}, so this form needs another person."
        capacity = Person.from_name(absent_user)
        for it in earlier:
            if not (it.is_confirmed or capacity.may_be(Person.from_name(it.absent_user))) and self._concerns(it.matter):
                way = f"for {it.absent_user}" if it.absent_user else "in person"
                return f"has already signed {way}, {_SAME_MATTER}"
        return ""

    def _concerns(self, matter: Mapping[str, int]) -> bool:
        """Two forms concern different things only if they share a name, but no value."""
        own = dict(self.matter)
        return own.keys().isdisjoint(matter) or not set(own.values()).isdisjoint(matter.values())


def _is_among(user: str, people: Iterable[Person]) -> bool:
    return bool(user) and any(map(Person.from_name(user).may_be, people))
