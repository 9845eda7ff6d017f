"""Decides who may answer a signed form (06/E-4701, E-4703, E-5700), for inboxes and for tests without a server.

A *signed form* is a user task with `SigningRules`. The rules exclude certain people, and forms with the same `distinct`
name are *related*: each needs a different person. An *actor* is a caller that answers on behalf of a user.

The server enforces the same rules in `rust/lh_machine/src/node/user_task/signers.rs`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from littlehorse._connection.admin.signed_forms_pb2 import Account, FormSignature, SigningRules

_EXCLUDED = "is excluded from this form."
_HAS_SIGNED = "has answered a related form, so this form needs another person."
_IS_ASSIGNED = "is assigned to a related form, so this form needs another person."


class Person(NamedTuple):
    """A name without the differences between its spellings."""

    account: str
    mail_domain: str | None

    @classmethod
    def from_name(cls, name: str) -> Person:
        """Drops the case, surrounding space and a Windows domain."""
        # The round trip unites letters with several lower cases, such as ß and ss.
        folded = name.strip().lower().upper().lower().replace("i\u0307", "i")
        address = folded.rpartition("\\")[2].lstrip("@")
        account, separator, domain = address.partition("@")
        return cls(account, domain if separator else None)

    def may_be(self, other: Person) -> bool:
        """Returns whether two names have the same account. A name without a mail domain matches any domain."""
        domains = {self.mail_domain, other.mail_domain} - {None}
        return self.account == other.account and len(domains) < 2


class TokenSubject(NamedTuple):
    """What identifies an account under all its names."""

    issuer: str
    subject: str

    @classmethod
    def from_account(cls, account: Account) -> TokenSubject:
        """Returns the issuer and the subject of an account, without its name."""
        return cls(account.issuer, account.subject)

    def may_be(self, other: TokenSubject) -> bool:
        """Returns whether two tokens have the same subject. An empty issuer is unknown, so it matches any issuer."""
        issuers = {self.issuer, other.issuer} - {""}
        return self.subject == other.subject != "" and len(issuers) < 2


class Restriction(NamedTuple):
    """The people who may not answer a form at present, each with the reason."""

    barred: tuple[tuple[Person | TokenSubject, str], ...]

    def refusal(self, user: str, actor: str = "", caller: Account | None = None) -> str:
        """Returns why a user, or an actor on that user's behalf, may not answer; empty if both may.

        The account of the `caller` counts for whichever of them has its name.
        """
        for name in (user, actor) if actor else (user,):
            person = Person.from_name(name)
            if person.account in ("", "anonymous"):
                return "This form needs an answer from a known person."
            subject = TokenSubject.from_account(caller) if caller and caller.name == name else TokenSubject("", "")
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

    def restriction(self, forms: Iterable[SignedForm] = ()) -> Restriction:
        """Returns who may not answer this form, given the signed forms of its run."""
        barred: list[tuple[str | Account, str]] = [(it, _EXCLUDED) for it in self.rules.excluded]
        barred += [(account, _EXCLUDED) for account in self.excluded_accounts]
        for other in forms if self.rules.distinct else ():
            if other is not self and other.rules.distinct == self.rules.distinct:
                signers = other.signature.user, other.signature.actor
                barred += [(name, _HAS_SIGNED) for name in signers if name not in self.rules.earlier_signers]
                account = other.signature.account
                if account.subject and account.name not in self.rules.earlier_signers:
                    barred.append((account, _HAS_SIGNED))
                barred.append((other.holder, _IS_ASSIGNED))
        return Restriction(tuple((_comparable(person), reason) for person, reason in barred if person))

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
