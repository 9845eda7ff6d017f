"""The on-call role adds to the rights that a person has from groups (08/E-6212)."""

from functools import partial
from types import SimpleNamespace
from typing import Any

from google.protobuf.empty_pb2 import Empty

from littlehorse._cli.commands.deployed.applications import grant
from littlehorse.model import ServerACLs
from tests.server.security.callers import acls
from tests.server.security.sign_in.office import Office


def grant_on_call(office: Office, principal: str) -> None:
    connection: Any = SimpleNamespace(call=partial(office.callers.call, office.admin))
    arguments: Any = SimpleNamespace(
        application="orders", deployer=[], worker=[], on_call=[principal], tenant="default"
    )
    grant(connection, arguments)


def profile_of(office: Office, token: str) -> Any:
    return office.callers.call(token, "GetCallerProfile", Empty())


def test_a_person_keeps_the_rights_of_groups(office: Office) -> None:
    ann = office.clerk("ann", "warehouse")
    grant_on_call(office, "ann")
    profile = profile_of(office, ann)
    assert (list(profile.on_call_applications), profile.has_inbox) == (["orders"], True)
    assert list(profile.principals) == ["ann", "group:staff"]
    assert not profile_of(office, office.issuer.token("ann")).has_inbox, "she has left the group"


def test_a_principal_that_has_replaced_the_groups_still_does(office: Office) -> None:
    office.callers.put(office.admin, "bob", ServerACLs())
    grant_on_call(office, "bob")
    profile = profile_of(office, office.clerk("bob"))
    assert (list(profile.on_call_applications), profile.has_inbox) == (["orders"], False)


def test_a_group_does_not_get_the_rights_of_anonymous(office: Office) -> None:
    office.callers.put(office.admin, "anonymous", acls(("ACL_USER_TASK", "READ")))
    grant_on_call(office, "group:pager")
    profile = profile_of(office, office.issuer.token("cleo", "pager"))
    office.callers.put(office.admin, "anonymous", ServerACLs())
    assert (list(profile.on_call_applications), profile.may_read_all_tasks) == (["orders"], False)
