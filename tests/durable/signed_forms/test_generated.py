"""Random people answer three related forms. Servers with certificates or tokens, and a World, agree with a model."""

import os
import random
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client, NotAllowed
from littlehorse.durable import deploy
from littlehorse.testing import World
from littlehorse.worker import Workers
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import GROUPS, Vote, board, own_board
from tests.durable.signed_forms.staff import ISSUER, Staff, staff_of
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

SEEDS = int(os.environ.get("LH_SIGNER_SEEDS", "12"))
# The spellings of each person. The first is in the person's certificate.
PEOPLE = [
    ("ann", "Ann", " ann ", "ANN@Example.com", "SHOP\\ann", "@ann"),
    ("strauß", "STRAUSS", "STRAUẞ"),
    ("kim@a.example", "KIM@A.example"),
    ("kim@b.example",),
    ("İlker", "ilker", "ILKER"),
    ("νίκος", "ΝΊΚΟΣ"),
    ("anna",),
]
NAMELESS = ("anonymous", "Anonymous")
# The issuer and subject of each name. Five accounts have two names each.
ACCOUNTS = {
    f"{address}{number}": account
    for number, account in enumerate([(ISSUER, "1"), (ISSUER, "2"), (ISSUER, "a"), (ISSUER, "A"), (f"{ISSUER}/b", "1")])
    for address in ("old", "new")
}


@pytest.fixture
def clients(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, Client]]:
    """A client for each person, all of whom may act for others."""
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.issue("server", "server")
    tls = ["--tls-cert", str(certificate), "--tls-key", str(key), "--client-ca", str(authority.certificate)]
    server = ServerProcess(tmp_path / "data", "--shards", "1", *tls, "--admin", ",".join(it[0] for it in PEOPLE))
    host, _, port = server.start().rpartition(":")
    settings = {"API_HOST": host, "API_PORT": port, "API_PROTOCOL": "TLS", "CA_CERT": authority.certificate}
    with ExitStack() as stack:
        stack.callback(server.kill)
        clients = {}
        for number, person in enumerate(PEOPLE):
            certificate, key = authority.issue(str(number), person[0])
            for name, value in (settings | {"CLIENT_CERT": certificate, "CLIENT_KEY": key}).items():
                monkeypatch.setenv(f"LHC_{name}", str(value))
            clients[person[0]] = stack.enter_context(Client())
        deploy(board, own_board)
        portal = stack.enter_context(start_blocking_portal())
        stack.enter_context(portal.wrap_async_context_manager(portal.call(Workers, [board, own_board])))
        yield clients


def play(chance: random.Random, clients: dict[str, Client], world: World) -> int:
    """Takes one run to its end, and returns the number of refusals."""
    requester = chance.choice(PEOPLE)
    spelling = chance.choice(requester)
    if chance.random() < 0.5:
        served = clients["ann"].start(board, spelling)
        simulated = world.start(board, spelling)
    else:
        served = clients[requester[0]].start(own_board)
        with world.signed_in(requester[0]):
            simulated = world.start(own_board)
    barred = {NAMELESS, requester}
    signatures: dict[str, tuple[str, str | None]] = {}
    refusals = 0
    while waiting := [group for group in GROUPS if group not in signatures]:
        group = chance.choice(waiting)
        person = chance.choice([NAMELESS, *PEOPLE])
        caller = chance.choice([it for it in (person, chance.choice(PEOPLE)) if it is not NAMELESS])
        user = chance.choice(person)
        form = clients[caller[0]].user_task(open_form(served, group).id)
        if barred.isdisjoint((person, caller)):
            form.complete(user, Vote(1))
            simulated.answer(Vote(1), user=user, group=group, actor=caller[0])
            barred |= {person, caller}
            signatures[group] = user, None if user == caller[0] else caller[0]
            continue
        with pytest.raises(NotAllowed) as on_server:
            form.complete(user, Vote(1))
        with pytest.raises(NotAllowed) as in_world:
            simulated.answer(Vote(1), user=user, group=group, actor=caller[0])
        assert str(on_server.value) == str(in_world.value).strip()
        refusals += 1
    for result in (served.result(timeout=DEADLINE_SECONDS), simulated.result()):
        assert [(signed.user, signed.actor) for signed in result] == [signatures[group] for group in GROUPS]
    return refusals


def test_no_person_signs_twice_under_any_spelling(clients: dict[str, Client]) -> None:
    """06/E-4700, E-4701, E-4703, E-5720."""
    with World() as world:
        refusals = sum(play(random.Random(seed), clients, world) for seed in range(SEEDS))
    assert refusals > SEEDS


def play_with_tokens(chance: random.Random, staff: Staff) -> int:
    """Does the same for accounts with several names. The inbox must predict each refusal."""
    starter = chance.choice(list(ACCOUNTS))
    run = staff.client(starter).start(own_board)
    barred = {ACCOUNTS[starter]}
    refusals = 0
    for group in chance.sample(GROUPS, len(GROUPS)):
        form = open_form(run, group)
        while ACCOUNTS[name := chance.choice(list(ACCOUNTS))] in barred:
            with pytest.raises(NotAllowed) as refused:
                staff.answer(name, form, Vote(1))
            assert str(refused.value) == staff.shown(name, form).refusal
            refusals += 1
        assert staff.shown(name, form).refusal == ""
        staff.answer(name, form, Vote(1))
        barred.add(ACCOUNTS[name])
    return refusals


def test_no_account_signs_twice_under_any_name(tmp_path: Path) -> None:
    """06/E-5700, E-5701."""
    with staff_of(tmp_path, own_board) as staff:
        for name, (issuer, subject) in ACCOUNTS.items():
            staff.register(name, subject, issuer)
        refusals = sum(play_with_tokens(random.Random(seed), staff) for seed in range(SEEDS))
    assert refusals > SEEDS
