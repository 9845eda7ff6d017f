"""Decides who may answer a signed form (06/E-4701, E-4703, E-5700), for inboxes and for tests without a server.

A *signed form* is a user task with `SigningRules`. The rules exclude certain people, and forms with the same `distinct`
name are *related*: each needs a different person. An *actor* is a caller that answers on behalf of a user.

The server enforces the same rules in `rust/lh_machine/src/node/user_task/signers.rs`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._connection.admin.signed_forms_pb2 import Account, FormSignature, SigningRules
from littlehorse._definitions.capacities import EXCLUDED, Capacities, GivenSignatures
from littlehorse._definitions.people import Person, TokenSubject

_HAS_SIGNED = "has answered a related form, so this form needs another person."
_IS_ASSIGNED = "is assigned to a related form, so this form needs another person."


class Restriction(NamedTuple):
    """The people who may not answer a form at present, each with the reason."""

    barred: tuple[tuple[Person | TokenSubject, str], ...]
    capacities: Capacities

    def after(self, given: Iterable[GivenSignatures]) -> Restriction:
        """Adds the signatures that runs of the form's tree have recorded."""
        added = self.capacities.given + tuple(filter(None, given))
        return Restriction(self.barred, self.capacities._replace(given=added))

    def simplified(self) -> Restriction:
        """Returns an equivalent that the forms of different matters share, as long as their trees have no signature."""
        return self if self.capacities.given else Restriction(self.barred, Capacities())

    def refusal(self, user: str, actor: str = "", caller: Account | None = None, absent_user: str = "") -> str:
        """Returns why a user, or an actor on that user's behalf, may not answer; empty if both may.

        The account of the `caller` counts for whichever of them has its name. With `absent_user`, the user would
        sign as the deputy of that one.
        """
        for name in (user, actor) if actor else (user,):
            if refusal := self.bar(name, caller):
                return refusal
            if reason := self.capacities.refusal(Person.from_name(name), _subject(name, caller), absent_user):
                return f"{name} {reason}"
        return ""

    def bar(self, name: str, caller: Account | None) -> str:
        """Returns why the rules of the form allow no signature in this name, not even by a deputy; or nothing."""
        person, subject = Person.from_name(name), _subject(name, caller)
        if person.account in ("", "anonymous"):
            return "This form needs an answer from a known person."
        for other, reason in self.barred:
            if person.may_be(other) if isinstance(other, Person) else subject.may_be(other):
                return f"{name} {reason}"
        return ""


@dataclass(eq=False)
class SignedForm:
    """What the rules need to know about a form."""

    rules: SigningRules
    holder: str = ""
    """The user to whom the form is assigned, while it is open."""
    signature: FormSignature = field(default_factory=FormSignature)
    excluded_accounts: Sequence[Account] = ()
    """The accounts that the server knows under the excluded names."""
    matter: Mapping[str, int] = field(default_factory=dict)

    def restriction(self, forms: Iterable[SignedForm] = ()) -> Restriction:
        """Returns who may not answer this form, given the signed forms of its run."""
        barred: list[tuple[str | Account, str]] = [(it, EXCLUDED) for it in self.rules.excluded]
        barred += [(account, EXCLUDED) for account in self.excluded_accounts]
        for other in forms:
            if other is not self and self.rules.distinct and other.rules.distinct == self.rules.distinct:
                signers = other.signature.user, other.signature.actor
                barred += [(name, _HAS_SIGNED) for name in signers if name not in self.rules.earlier_signers]
                for account in (other.signature.account, other.signature.absent_account):
                    if account.subject and account.name not in self.rules.earlier_signers:
                        barred.append((account, _HAS_SIGNED))
                barred.append((other.holder, _IS_ASSIGNED))
        return Restriction(
            tuple((_comparable(person), reason) for person, reason in barred if person),
            Capacities(tuple(map(Person.from_name, self.rules.excluded)), tuple(sorted(self.matter.items()))),
        )

    def assign(self, user: str, group: str, forms: Iterable[SignedForm]) -> str:
        """Gives the form to a user, or else to the group. Returns the reason if neither is possible (06/E-4702)."""
        refusal = self.restriction(forms).refusal(user) if user else ""
        if refusal and not group:
            return f"{refusal} It has no group that could answer instead."
        self.holder = "" if refusal else user
        return ""

    def sign(self, user: str, actor: str, time_ms: int) -> None:
        """Records an accepted answer."""
        self.holder = ""
        actor = "" if actor == user else actor
        self.signature = FormSignature(user=user, actor=actor, time_ms=time_ms, distinct=self.rules.distinct)


def _comparable(person: str | Account) -> Person | TokenSubject:
    return Person.from_name(person) if isinstance(person, str) else TokenSubject.from_account(person)


def _subject(name: str, caller: Account | None) -> TokenSubject:
    return TokenSubject.from_account(caller) if caller and caller.name == name else TokenSubject("", "")
