"""Decides who can answer an open form now, or why there is no such person (06/E-9110, E-9122, E-9130)."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse._connection.admin.people_pb2 import Absence, SignIn
from littlehorse._connection.admin.signed_forms_pb2 import Account
from littlehorse._definitions.signers import Restriction
from littlehorse._server.permissions import GROUP_PREFIX
from littlehorse._server.search.people.directory import Directory


class Holder(NamedTuple):
    """All that decides who can answer a form."""

    user: str
    group: str
    is_handed_over: bool
    restriction: Restriction | None
    barred_successor: str = ""
    """The user who should have got the forms by now, but may not answer them."""

    @property
    def title(self) -> str:
        """The user, or else the group, as a sentence names them."""
        return self.user or f"the group {self.group}"


class Audience(NamedTuple):
    """The users who can answer a form, and its group if that has an address."""

    readers: tuple[str, ...] = ()
    absence: Absence | None = None
    """Set if the reader is the deputy in this absence."""
    obstacle: str = ""
    """Why absences or the rules of a signed form keep all of its known people from answering."""


def audience_of(holder: Holder, directory: Directory) -> Audience:
    """Returns the audience of the forms of a holder."""
    return _of_user(holder, directory) if holder.user else _of_group(holder, directory)


def _of_user(holder: Holder, directory: Directory) -> Audience:
    user, absence = holder.user, directory.absence_of(holder.user)
    if holder.restriction is not None and (bar := holder.restriction.bar(user, _account(user, directory))):
        return Audience(obstacle=bar)
    if absence is None:
        if refusal := _refusal(holder, user, directory):
            return Audience(obstacle=refusal)
        needed_group = holder.group if holder.is_handed_over else ""  # a hand-over gives no right
        return Audience((user,) if directory.may_answer(user, needed_group) else ())
    deputy = absence.deputy
    if not deputy:
        return Audience(obstacle=f"{user} is absent, and has no deputy.")
    if directory.absence_of(deputy) is not None:
        return Audience(obstacle=f"{user} is absent, and so is the deputy {deputy}.")
    if refusal := _refusal(holder, deputy, directory, absent_user=user):
        return Audience(obstacle=f"{user} is absent, and the deputy {refusal}")
    if not directory.may_answer(deputy, holder.group):
        right = f"to answer for the group {holder.group}" if holder.group else "to answer"
        return Audience(obstacle=f"{user} is absent, and the deputy {deputy} lacks the right {right}.")
    return Audience((deputy,), absence)


def _of_group(holder: Holder, directory: Directory) -> Audience:
    members = directory.members.get(holder.group, ())
    allowed = [name for name in members if not _refusal(holder, name, directory)]
    present = [name for name in allowed if directory.absence_of(name) is None]
    obstacle = ""
    if members and not allowed:
        obstacle = f"Each known member of {holder.group} is excluded, or has signed or holds a related form."
    elif allowed and not present:
        obstacle = f"Each known member of {holder.group} who may answer is absent."
    group = GROUP_PREFIX + holder.group
    return Audience((*present, group) if directory.address(group) else tuple(present), obstacle=obstacle)


def _refusal(holder: Holder, name: str, directory: Directory, absent_user: str = "") -> str:
    if holder.restriction is None:
        return ""
    return holder.restriction.refusal(name, caller=_account(name, directory), absent_user=absent_user)


def _account(name: str, directory: Directory) -> Account:
    return directory.sign_ins.get(name, SignIn()).account
