"""Reads the addresses, choices, rights and absences of the people of a tenant (06/E-9100 to E-9103)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property

from littlehorse._connection.admin.admin_pb2 import CallerProfile
from littlehorse._connection.admin.people_pb2 import Absence, Person, SignIn
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.permissions import ANONYMOUS, GROUP_PREFIX, has_grant
from littlehorse.model import CompleteUserTaskRunRequest

SIGN_IN_MS_MAX = 180 * 24 * 3_600_000
"""The groups of an older sign-in no longer count, because the provider does not say when somebody leaves."""


class Directory:
    """The people of a tenant at one time. Each kind of record is read once, when it is needed."""

    def __init__(self, services: DataServices, tenant: str) -> None:
        self._services, self._tenant = services, tenant
        self.now_ms = services.clock_ms()

    @cached_property
    def people(self) -> Mapping[str, Person]:
        """The stored addresses and choices of users and groups."""
        stored = self._services.definitions.all(Kind.PERSON, self._tenant)
        return {it.name: Person.FromString(it.value) for it in stored}

    @cached_property
    def absences(self) -> Mapping[str, Absence]:
        """The present and future absences."""
        stored = self._services.definitions.all(Kind.ABSENCE, self._tenant)
        found = ((it.name, Absence.FromString(it.value)) for it in stored)
        return {name: absence for name, absence in found if absence.until_ms > self.now_ms}

    @cached_property
    def sign_ins(self) -> Mapping[str, SignIn]:
        """The latest sign-ins, also those of people of other tenants."""
        stored = self._services.definitions.all(Kind.SIGN_IN, CLUSTER_SCOPE)
        return {it.name: SignIn.FromString(it.value) for it in stored}

    @cached_property
    def profiles(self) -> Mapping[str, CallerProfile]:
        """The rights that users would have now, with the groups of their latest sign-ins."""
        names = [name for name in self.sign_ins.keys() | self.people.keys() if not name.startswith(GROUP_PREFIX)]
        return self._profiles_with({name: self._token_groups(name) for name in names})

    @cached_property
    def _possible_profiles(self) -> Mapping[str, CallerProfile]:
        """The most that a first sign-in could give to the users with stored settings: the rights of all groups.

        It is empty if anybody can answer without signing in.
        """
        if has_grant(
            self._services, Call(self._tenant, ANONYMOUS), "CompleteUserTaskRun", CompleteUserTaskRunRequest()
        ):
            return {}
        principals = (it.name for it in self._services.definitions.all(Kind.PRINCIPAL, CLUSTER_SCOPE))
        groups = [name.removeprefix(GROUP_PREFIX) for name in principals if name.startswith(GROUP_PREFIX)]
        names = (name for name in self.people.keys() - self.sign_ins.keys() if not name.startswith(GROUP_PREFIX))
        return self._profiles_with(dict.fromkeys(names, groups))

    @cached_property
    def members(self) -> Mapping[str, Sequence[str]]:
        """By group: the known users who have the right to answer its forms."""
        members = defaultdict(list)
        for name, profile in sorted(self.profiles.items()):
            for group in {*profile.groups, *(profile.token_groups if profile.may_change_all_tasks else ())}:
                members[group].append(name)
        return dict(members)

    def absence_of(self, name: str) -> Absence | None:
        """Returns the absence of a user who is absent now."""
        absence = self.absences.get(name)
        return absence if absence is not None and absence.from_ms <= self.now_ms else None

    def deputy_of(self, name: str) -> str:
        """Returns who stands in for a user now; empty if the user is present or has no deputy."""
        absence = self.absence_of(name)
        return "" if absence is None else absence.deputy

    def has_right(self, name: str) -> bool:
        """Returns whether it is certain that a user may answer the forms that are assigned to that user."""
        profile = self.profiles.get(name)
        return profile is not None and (profile.has_inbox or profile.may_change_all_tasks)

    def may_answer(self, name: str, group: str = "") -> bool:
        """Returns whether a user may answer, as a member of `group` if one is given. Without a sign-in, the user's
        groups are unknown, so the right is taken for granted unless no principal could give it."""
        if name not in self.sign_ins:
            possible = self._possible_profiles.get(name)
            return possible is None or possible.has_inbox or possible.may_change_all_tasks
        profile = self.profiles[name]
        return profile.may_change_all_tasks or (profile.has_inbox and (not group or group in profile.groups))

    def settings(self, name: str) -> Person:
        """Returns the stored address and choices, or the defaults."""
        return self.people.get(name) or Person(name=name)

    def address(self, name: str) -> str:
        """Returns the e-mail address or the URL of a user or a group; empty if there is none."""
        return self.settings(name).address or self.sign_ins.get(name, SignIn()).email

    def changes_ms(self) -> Iterator[int]:
        """Yields the times at which these answers change without a write."""
        for absence in self.absences.values():
            yield from (absence.from_ms, absence.until_ms)
        yield from (sign_in.time_ms + SIGN_IN_MS_MAX for sign_in in self.sign_ins.values())

    def _profiles_with(self, groups: Mapping[str, Sequence[str]]) -> Mapping[str, CallerProfile]:
        callers = (SignIn(account={"name": name}, groups=its_groups) for name, its_groups in groups.items())
        found = self._services.engine.profiles(self._tenant, [it.SerializeToString() for it in callers])
        return dict(zip(groups, map(CallerProfile.FromString, found), strict=True))

    def _token_groups(self, name: str) -> Sequence[str]:
        sign_in = self.sign_ins.get(name, SignIn())
        return sign_in.groups if self.now_ms < sign_in.time_ms + SIGN_IN_MS_MAX else ()
