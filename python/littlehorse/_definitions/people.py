"""Compares people by their names and by the subjects of their tokens (06/E-4703, E-5700)."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse._connection.admin.signed_forms_pb2 import Account

NAME_CHARS_MAX = 320
"""The longest name of a person: the length of a mail address, as for a hand-over."""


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
