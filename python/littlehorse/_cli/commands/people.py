"""`lh people` and `lh cases`: addresses, messages and deputies, and the runs that the caller has started."""

from __future__ import annotations

import argparse
from datetime import date, datetime, time, timedelta

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, FieldList, Table
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.people_pb2 import (
    Absence,
    Case,
    ListCasesRequest,
    ListCasesResponse,
    ListPeopleRequest,
    ListPeopleResponse,
    Person,
    PersonName,
    PutPersonRequest,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.cases import holder_text, state_text
from littlehorse._text.run_ids import run_name

MESSAGES = {"at-once": Person.AT_ONCE, "daily": Person.DAILY, "none": Person.NONE}
_NAME_HELP = "the name with which a person signs in, or group:NAME"
_CASES_PER_PAGE = 100


def add_get_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh people get`."""
    parser.add_argument("name", nargs="?", default="", metavar="NAME", help=f"{_NAME_HELP} (default: you)")


def add_put_arguments(put: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh people put`."""
    add_get_arguments(put)
    put.add_argument("--address", help="an e-mail address, or the URL of a chat; '' for the address of the sign-in")
    put.add_argument("--messages", choices=MESSAGES, help="when messages are sent")
    put.add_argument("--outcomes", choices=("yes", "no"), help="whether to report the end of the person's own cases")
    put.add_argument(
        "--away-from", type=_first_ms, metavar="DAY", help="first day, or time, of an absence (default: now)"
    )
    put.add_argument("--away-until", type=_end_ms, metavar="DAY", help="its last day, such as 2027-08-31, or its end")
    put.add_argument("--deputy", metavar="NAME", help="who answers the person's forms during that absence")
    put.add_argument("--back", action="store_true", help="end the absence now")


def add_delete_arguments(delete: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh people delete`."""
    delete.add_argument("name", metavar="NAME", help=_NAME_HELP)


def add_cases_arguments(cases: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh cases list`."""
    cases.add_argument("--limit", type=int, default=25, metavar="N", help="maximum number of cases (default: 25)")


def get(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetPerson."""
    return _result(connection.call_admin(RPC.GetPerson, PersonName(name=arguments.name)))


def put(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutPerson with the given settings. The others stay as they are."""
    request = PutPersonRequest(
        name=arguments.name,
        address=arguments.address,
        messages=MESSAGES.get(arguments.messages),
        wants_outcomes=None if arguments.outcomes is None else arguments.outcomes == "yes",
    )
    is_away = any(it is not None for it in (arguments.away_from, arguments.away_until, arguments.deputy))
    if is_away and (arguments.back or arguments.away_until is None):
        raise CliError("An absence needs --away-until, and cannot be combined with --back.", exit_code=2)
    if is_away or arguments.back:
        absence = Absence(from_ms=arguments.away_from, until_ms=arguments.away_until, deputy=arguments.deputy)
        request.absence.CopyFrom(absence)
        request.absence.SetInParent()
    return _result(connection.call_admin(RPC.PutPerson, request))


def list_people(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls ListPeople until the list ends."""
    reply = ListPeopleResponse(has_more=True)
    while reply.has_more:
        page = connection.call_admin(
            RPC.ListPeople, ListPeopleRequest(after=reply.people[-1].name if reply.people else "")
        )
        reply.people.extend(page.people)
        reply.has_more = page.has_more
    rows = [
        [it.name, _address(it), _messages(it), _period(it.absence), it.absence.deputy, it.error] for it in reply.people
    ]
    return CommandResult(
        reply, [Table(["NAME", "ADDRESS", "MESSAGES", "AWAY", "DEPUTY", "ERROR"], rows, complete=["ERROR"])]
    )


def delete(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeletePerson."""
    reply = connection.call_admin(RPC.DeletePerson, PersonName(name=arguments.name))
    return CommandResult(reply, [], f"Deleted the address, the choices and the absence of {arguments.name}")


def list_cases(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ListCases."""
    if arguments.limit < 1:
        raise CliError("--limit must be at least 1.", exit_code=2)
    reply = ListCasesResponse()
    while True:
        request = ListCasesRequest(
            limit=min(arguments.limit - len(reply.cases), _CASES_PER_PAGE), bookmark=reply.bookmark
        )
        page = connection.call_admin(RPC.ListCases, request)
        reply = ListCasesResponse(
            cases=[*reply.cases, *page.cases], bookmark=page.bookmark, missing_shards=page.missing_shards
        )
        if not reply.bookmark or len(reply.cases) >= arguments.limit:
            break
    rows = [
        [run_name(it.id), it.workflow, _time(it.start_ms), state_text(it), _holders(it), it.outcome]
        for it in reply.cases
    ]
    table = Table(["RUN", "WORKFLOW", "STARTED", "STATE", "WITH", "OUTCOME"], rows, complete=["WITH"])
    note = "Some cases cannot be read at the moment." if reply.missing_shards else ""
    return CommandResult(reply, [table], note, next_page="There are more: raise --limit." if reply.bookmark else "")


def _holders(case: Case) -> str:
    return "; ".join(dict.fromkeys(map(holder_text, case.forms)))


def _result(person: Person) -> CommandResult:
    facts = [
        ("Name", person.name),
        ("Address", _address(person) or "none"),
        ("Messages", _messages(person)),
        ("Outcomes", "yes" if person.outcomes_since_ms else "no"),
        ("Groups", ", ".join(person.sign_in.groups)),
        ("Away", _period(person.absence)),
        ("Deputy", person.absence.deputy),
        ("Stands in", "\n".join(f"for {it.person.name}, {_period(it)}" for it in person.deputy_for)),
        ("Error", person.error),
    ]
    notes = [*person.warnings]
    if not person.has_channel:
        notes.append("No messages are sent until an admin runs `lh notifications put` with `--about people`.")
    return CommandResult(person, [FieldList(facts)], " ".join(notes))


def _address(person: Person) -> str:
    return person.address or person.sign_in.email


def _messages(person: Person) -> str:
    return next((word for word, choice in MESSAGES.items() if choice == person.messages), "")


def _period(absence: Absence) -> str:
    return f"{_time(absence.from_ms)} to {_time(absence.until_ms)}" if absence.until_ms else ""


def _time(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(time_ms / 1000).astimezone():%Y-%m-%d %H:%M}"


def _first_ms(text: str, added_days: int = 0) -> int:
    """Parses a time, or a day to which `added_days` are added. Without a zone, both are local."""
    try:
        is_day = len(text) <= len("2027-08-31")
        day = date.fromisoformat(text) + timedelta(days=added_days) if is_day else None
        moment = datetime.fromisoformat(text) if day is None else datetime.combine(day, time())
        return int(moment.timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise argparse.ArgumentTypeError(f"{text[:50]!r} is no day such as 2027-08-31, and no time") from error


def _end_ms(text: str) -> int:
    return _first_ms(text, added_days=1)
