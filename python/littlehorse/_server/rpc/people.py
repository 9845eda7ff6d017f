"""Implements RecordSignIn, GetPerson, PutPerson, ListPeople, DeletePerson and ListCases (06/E-9100 to E-9141).

They are administrative RPCs. Every caller reaches most of them, so these handlers check the rights.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.people_pb2 import (
    Absence,
    ListCasesRequest,
    ListCasesResponse,
    ListPeopleRequest,
    ListPeopleResponse,
    Person,
    PersonName,
    PutPersonRequest,
    RecordSignInRequest,
    SignIn,
)
from littlehorse._connection.admin.signed_forms_pb2 import Account
from littlehorse._definitions import people
from littlehorse._definitions.people import NAME_CHARS_MAX
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.delivery.http_post import redacted_url
from littlehorse._server.errors import Code, RpcError, invalid, missing_permission, not_found
from littlehorse._server.notifications.channel import (
    PEOPLE_VERSION,
    InvalidChannel,
    check_personal_address,
    is_mail_address,
    is_url,
    people_channels,
)
from littlehorse._server.notifications.people.mailbox import Mailbox
from littlehorse._server.permissions import ANONYMOUS, GROUP_PREFIX, has_all_rights, is_admin_call, principals_of
from littlehorse._server.rpc.definitions.store_definition import require_upgraded_members
from littlehorse._server.rpc.principal import expect_admin
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.people.cases import case_at, case_entries
from littlehorse._server.search.people.directory import Directory
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.services import Services
from littlehorse.shard.scan import FoundEntry, InvalidPage, decode_position, encode_position

DAY_MS = 24 * 3_600_000
ABSENCE_DAYS_MAX = 731
"""An absence ends within two years, so that a forgotten deputy does not keep the right for ever."""
PEOPLE_MAX = 500
"""Size of a page of people."""
CASES_DEFAULT, CASES_MAX = 25, 100
_REMOVED_ABSENCES_MAX = 100
_OPEN, _ENDED = b"o", b"e"


def record_sign_in(services: Services, call: Call, request: RecordSignInRequest) -> Empty:
    """Stores what the caller's token says. An unknown caller without rights leaves no record."""
    name = call.profile.user_id

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        stored = services.definitions.get(Kind.SIGN_IN, CLUSTER_SCOPE, name)
        before = SignIn.FromString(stored.value if stored else b"")
        account, now_ms = _account(call), services.clock_ms()
        emails = call.profile.email, request.email, before.email if before.account == account else "", name
        email = next(filter(is_mail_address, emails), "")
        sign_in = SignIn(account=account, email=email, groups=call.profile.token_groups, time_ms=before.time_ms)
        is_known = stored is not None or bool(principals_of(services, call))
        if is_known and (sign_in != before or not 0 <= now_ms - before.time_ms < DAY_MS):
            sign_in.time_ms = now_ms
            change.put(services.definitions.key(Kind.SIGN_IN, CLUSTER_SCOPE, name), sign_in.SerializeToString(), stored)
        return change

    return services.definitions.change_unread(evaluate) if name and len(name) <= NAME_CHARS_MAX else Empty()


def get(services: Services, call: Call, request: PersonName) -> Person:
    """Returns a person, who has the default choices until somebody changes them."""
    return _Descriptions(services, call).of(_subject(services, call, request.name))


def list_all(services: Services, call: Call, request: ListPeopleRequest) -> ListPeopleResponse:
    """Returns those who have an address, a choice or an absence in the tenant, or have signed in and may answer."""
    descriptions = _Descriptions(services, call)
    directory = descriptions.directory
    names = {*directory.people, *directory.absences, *filter(directory.has_right, directory.sign_ins)}
    later = sorted(name for name in names if name > request.after)
    return ListPeopleResponse(people=map(descriptions.of, later[:PEOPLE_MAX]), has_more=len(later) > PEOPLE_MAX)


def put(services: Services, call: Call, request: PutPersonRequest) -> Person:
    """Changes the given fields of the caller, or for an admin those of any user or group."""
    name = _subject(services, call, request.name)
    require_upgraded_members(services, PEOPLE_VERSION, "PutPerson is not possible")
    if request.messages not in Person.Messages.values():
        raise invalid(f"There is no choice {request.messages} of messages.")
    if name.startswith(GROUP_PREFIX) and (request.absence.ByteSize() or request.wants_outcomes):
        raise invalid("A group has no absence and no cases.")
    if name == call.profile.user_id:
        may_answer = call.profile.has_inbox or call.profile.may_change_all_tasks
        if request.absence.ByteSize() and not may_answer:
            text = "Missing permissions: only a person with the right `inbox` can enter an absence."
            raise missing_permission(text, "ACL_USER_TASK", "RUN")
        record_sign_in(services, call, RecordSignInRequest())

    def evaluate() -> MetadataChange[None]:
        change: MetadataChange[None] = MetadataChange(None)
        if any(map(request.HasField, ("address", "messages", "wants_outcomes"))):
            _put_settings(services, call, name, request, change)
        if request.HasField("absence"):
            _put_absence(services, call.tenant, name, request.absence, change)
        return change

    services.definitions.change_unread(evaluate)
    return _Descriptions(services, call).of(name)


def delete(services: Services, call: Call, request: PersonName) -> Empty:
    """Forgets a person in the tenant. An admin of the server also deletes the sign-in, which all tenants share."""
    name = _subject(services, call, request.name)
    places = [(kind, call.tenant) for kind in (Kind.PERSON, Kind.ABSENCE, Kind.MAILBOX)]
    places += [(Kind.SIGN_IN, CLUSTER_SCOPE)] if is_admin_call(services, call) else []

    def evaluate() -> MetadataChange[Empty]:
        change = MetadataChange(Empty())
        for stored in filter(None, (services.definitions.get(kind, tenant, name) for kind, tenant in places)):
            change.delete(stored)
        if not change.writes:
            raise not_found(f"Couldn't find the person {name!r}.")
        return change

    return services.definitions.change_unread(evaluate)


def list_cases(services: Services, call: Call, request: ListCasesRequest) -> ListCasesResponse:
    """Returns a page of the caller's cases. FAILED_PRECONDITION if the server does not know who is calling."""
    if not call.profile.user_id:
        raise RpcError(Code.FAILED_PRECONDITION, "The server records who starts a case only if callers sign in.")
    _require_known(services, call)
    if not 0 <= request.limit <= CASES_MAX:
        raise invalid(f"The limit is {request.limit}; it can be from 1 to {CASES_MAX}.")
    limit, missing = request.limit or CASES_DEFAULT, services.stopped_shards()
    response, directory = ListCasesResponse(missing_shards=missing), Directory(services, call.tenant)
    with open_stores(services, is_exact=True, without=missing) as views:
        reader = TaskReader(services, call.tenant, views)
        entries = list(islice(_case_entries(reader, call.profile.user_id, request.bookmark), limit + 1))
        cases = (case_at(reader, entry, _account(call), directory) for _, entry in entries[:limit])
        response.cases.extend(case for case in cases if case is not None)
    for state, entry in entries[limit:]:
        response.bookmark = state + encode_position(entry.position)
    return response


def _case_entries(reader: TaskReader, name: str, bookmark: bytes) -> Iterator[tuple[bytes, FoundEntry]]:
    """Yields the open cases and then the ended ones, each with the first byte of its bookmark."""
    state = bookmark[:1] or _OPEN
    try:
        start = decode_position(bookmark[1:])
    except InvalidPage as error:
        raise invalid("The bookmark does not come from a list of cases.") from error
    open_cases = case_entries(reader, name, "open", start) if state == _OPEN else ()
    ended = case_entries(reader, name, "ended", None if state == _OPEN else start)
    return chain(((_OPEN, entry) for entry in open_cases), ((_ENDED, entry) for entry in ended))


def _account(call: Call) -> Account:
    return call.profile.account if call.profile.HasField("account") else Account(name=call.profile.user_id)


def _require_known(services: Services, call: Call) -> None:
    if not principals_of(services, call):
        text = f"Missing permissions: {call.profile.user_id} has no rights on this server."
        raise missing_permission(text, "ACL_USER_TASK", "RUN")


def _subject(services: Services, call: Call, requested: str) -> str:
    """Returns the name of the person whom a request concerns. Raises RpcError."""
    if call.profile.user_id and requested in ("", call.profile.user_id):
        _require_known(services, call)
        return call.profile.user_id
    if not has_all_rights(services, call):
        text = "Missing permissions: ALL_ACTIONS over ACL_ALL_RESOURCES is needed for the settings of another person."
        raise missing_permission(text, "ACL_ALL_RESOURCES", "ALL_ACTIONS")
    if not requested:
        raise RpcError(Code.FAILED_PRECONDITION, "Name the person: this server does not know who is calling.")
    _check_name(requested)
    return requested


def _check_name(name: str) -> None:
    is_plain = name.isprintable() and name == name.strip() and len(name) <= NAME_CHARS_MAX
    if not is_plain or name in (ANONYMOUS, GROUP_PREFIX):
        raise invalid(f"{name[:100]!r} is not the name with which a person signs in.")


def _put_settings(
    services: Services, call: Call, name: str, request: PutPersonRequest, change: MetadataChange[None]
) -> None:
    stored = services.definitions.get(Kind.PERSON, call.tenant, name)
    person = Person.FromString(stored.value) if stored else Person(name=name)
    if request.HasField("address"):
        person.address = request.address.strip()
        if is_url(person.address):  # the server can reach addresses that clients cannot
            expect_admin(services, call, change)
        try:
            check_personal_address(person.address)
        except InvalidChannel as error:
            raise invalid(str(error)) from error
    if request.HasField("messages"):
        person.messages = request.messages
    if request.HasField("wants_outcomes"):
        person.outcomes_since_ms = (person.outcomes_since_ms or services.clock_ms()) if request.wants_outcomes else 0
    change.put(services.definitions.key(Kind.PERSON, call.tenant, name), person.SerializeToString(), stored)


def _put_absence(services: Services, tenant: str, name: str, given: Absence, change: MetadataChange[None]) -> None:
    definitions, now_ms = services.definitions, services.clock_ms()
    # Each answer in an inbox reads the absences of its tenant, so those that have ended are removed.
    others = (it for it in definitions.all(Kind.ABSENCE, tenant) if it.name != name)
    for ended in islice(
        (it for it in others if Absence.FromString(it.value).until_ms <= now_ms), _REMOVED_ABSENCES_MAX
    ):
        change.delete(ended)
    stored = definitions.get(Kind.ABSENCE, tenant, name)
    if not given.ByteSize():
        if stored is not None:
            change.delete(stored)
        return
    absence = Absence(from_ms=given.from_ms or now_ms, until_ms=given.until_ms, deputy=given.deputy.strip())
    _check_absence(name, absence, now_ms)
    sign_in = definitions.get(Kind.SIGN_IN, CLUSTER_SCOPE, name)
    absence.person.CopyFrom(SignIn.FromString(sign_in.value).account if sign_in else Account(name=name))
    absence.entered_ms = now_ms
    change.put(definitions.key(Kind.ABSENCE, tenant, name), absence.SerializeToString(), stored)


def _check_absence(name: str, absence: Absence, now_ms: int) -> None:
    if absence.from_ms < 0 or absence.until_ms <= max(absence.from_ms, now_ms):
        raise invalid("An absence needs an end that is in the future, and after its beginning.")
    if absence.until_ms > now_ms + ABSENCE_DAYS_MAX * DAY_MS:
        raise invalid("An absence must end within two years.")
    _check_name(absence.deputy)
    if absence.deputy.startswith(GROUP_PREFIX):
        raise invalid("A deputy is one person, not a group.")
    if people.Person.from_name(name).may_be(people.Person.from_name(absence.deputy)):
        raise invalid("The deputy must be another person.")


class _Descriptions:
    """Joins the records of people for a response."""

    def __init__(self, services: Services, call: Call) -> None:
        self._services, self._call = services, call
        self.directory = Directory(services, call.tenant)
        self._has_channel = call.tenant in people_channels(services)
        self._is_admin = is_admin_call(services, call)

    def of(self, name: str) -> Person:
        """Returns a person, without the secret part of a URL."""
        directory, person = self.directory, Person(has_channel=self._has_channel)
        person.MergeFrom(directory.settings(name))
        if is_url(person.address):
            person.address = redacted_url(person.address)
        # The admin of one tenant learns nothing about the people of others.
        if name in directory.sign_ins and (
            self._is_admin or name == self._call.profile.user_id or directory.has_right(name)
        ):
            person.sign_in.CopyFrom(directory.sign_ins[name])
        if absence := directory.absences.get(name):
            person.absence.CopyFrom(_public(absence))
            person.warnings.extend(self._warnings(absence))
        person.deputy_for.extend(_public(it) for it in directory.absences.values() if it.deputy == name)
        if mailbox := self._services.definitions.get(Kind.MAILBOX, self._call.tenant, name):
            error = Mailbox.from_json(mailbox).error
            # The error describes hosts that only the server can reach.
            person.error = error if self._is_admin or not error else "the message was not accepted"
        return person

    def _warnings(self, absence: Absence) -> Iterator[str]:
        directory, deputy = self.directory, absence.deputy
        if not deputy:
            yield "Without a deputy, the forms wait, and are reported to the operators."
        elif not directory.has_right(deputy):
            yield f"The server knows no {deputy} who may use the inbox. Check the name with which the deputy signs in."
        other = directory.absences.get(deputy)
        if other is not None and max(other.from_ms, absence.from_ms) < min(other.until_ms, absence.until_ms):
            yield f"{deputy} is absent for some of this time too. Forms do not pass on to a deputy's deputy."


def _public(absence: Absence) -> Absence:
    return Absence(
        person={"name": absence.person.name}, from_ms=absence.from_ms, until_ms=absence.until_ms, deputy=absence.deputy
    )
