"""Plants a marker in each kind of secret, and looks for it through every reading RPC and route (01/MSK-8, 03/E-7164).

The reader is an admin, who may read whatever any other role may. The RPCs and routes come from the code.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from anyio.from_thread import start_blocking_portal
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._web import dashboard_routes as paths
from littlehorse._web.api.application import OPERATIONS
from littlehorse._web.dashboard.downloads import DOWNLOADS
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, task
from littlehorse.model.service_pb2 import DESCRIPTOR
from littlehorse.worker import Workers
from littlehorse.worker.calling.secret_settings import environment_secrets, is_secret_name
from tests.server.security.callers import ADMIN_SERVICE
from tests.server.security.masks import marked_programs as programs
from tests.server.security.masks.marked_programs import MARKER, marked
from tests.support.driver import ServerProcess, eventually
from tests.web.dashboard.conftest import Browser

RUN = "marked"
WORKFLOWS = [programs.everything, programs.name_of, programs.user_of]
_READING = re.compile("Get|List|Search|Count|Describe|Export|Read")


def _connect_to(server: ServerProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    host, _, port = server.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)


@pytest.fixture
def server(marked_server: ServerProcess, monkeypatch: pytest.MonkeyPatch) -> ServerProcess:
    """The same server, in the environment, which is cleared for each test."""
    _connect_to(marked_server, monkeypatch)
    assert LHConfig().bootstrap_server == marked_server.address
    return marked_server


@pytest.fixture(scope="module")
def marked_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server on which a run of `everything` has completed."""
    server = ServerProcess(tmp_path_factory.mktemp("marked") / "data", "--shards", "1")
    try:
        server.start()
        with pytest.MonkeyPatch.context() as patch:
            _connect_to(server, patch)
            patch.setenv("BANK_API_KEY", marked("key"))
            patch.setenv("BANK_REGION", "north-of-the-river")
            deploy(*WORKFLOWS)
            workers = Workers(WORKFLOWS)
            with start_blocking_portal() as portal, portal.wrap_async_context_manager(workers), Client() as client:
                run = client.start(
                    programs.everything.with_options(key=RUN), f"postgres://shop:{marked('input')}@db/shop"
                )
                [form] = eventually(lambda: list(run.user_tasks()), "the form is open")
                form.complete("ann", {"pin": marked("answer")})
                assert run.result(timeout=30) == "ada in north-of-the-river"
                yield server
    finally:
        server.kill()


def _ids_in(message: Message) -> Iterator[Message]:
    if message.DESCRIPTOR.name.endswith("Id"):
        yield message
    for field, value in message.ListFields():
        if field.message_type and not field.message_type.GetOptions().map_entry:
            for part in [value] if isinstance(value, Message) else value:
                yield from _ids_in(part)


def _requests(cls: type[Message], ids: list[Message]) -> Iterator[Message]:
    """Yields an empty request, and one for each id that fits."""
    yield cls()
    for id in ids:
        if isinstance(id, cls):
            yield id
        for field in cls.DESCRIPTOR.fields:
            if field.message_type is id.DESCRIPTOR:
                yield cls(**{field.name: [id] if field.is_repeated else id})


def test_no_rpc_shows_a_marker(server: ServerProcess) -> None:
    methods = [*DESCRIPTOR.services_by_name["LittleHorse"].methods, *ADMIN_SERVICE.methods]
    reading = [it for it in methods if _READING.match(it.name) and not (it.client_streaming or it.server_streaming)]
    with Client() as client:
        ids: list[Message] = [client.run(RUN).wf_run_id]
    answers: dict[tuple[str, bytes], bytes] = {}
    with grpc.insecure_channel(server.address) as channel:
        for method in reading * 3:  # each round asks for the objects that the previous one has named
            call = channel.unary_unary(f"/{method.containing_service.full_name}/{method.name}")
            for request in list(_requests(GetMessageClass(method.input_type), ids)):
                if (key := (method.name, request.SerializeToString())) not in answers:
                    answers[key] = b""
                    with contextlib.suppress(grpc.RpcError):
                        answers[key] = call(key[1], timeout=5)
                    for id in _ids_in(GetMessageClass(method.output_type).FromString(answers[key])):
                        ids += [] if id in ids else [id]
    assert {"GetTaskRun", "GetVariable", "GetCheckpoint"} <= {rpc for (rpc, _), data in answers.items() if data}
    assert {rpc for (rpc, _), data in answers.items() if MARKER.encode() in data} == set()
    everything = b"".join(answers.values())
    assert b"ConnectionError: *****" in everything
    assert b"in password_of" in everything, "the frames of the traceback stay"
    assert b"no answer from /pay?key=*****" in everything


def test_no_route_or_log_shows_a_marker(server: ServerProcess) -> None:
    browser = Browser(eventually(lambda: re.findall(r"The dashboard is at (\S+)", server.log()), "its address")[0])
    routes = ["/v1" + re.sub(r"\{[^}]*\}", RUN, it.path) for it in OPERATIONS if it.method == "GET"]
    for query in (f"?id={RUN}", "?name=everything&workflow=everything"):
        routes += [f"{paths.VIEWS}{name}{query}" for name in VIEWS]
        routes += [f"{paths.DOWNLOADS}{name}{query}" for name in DOWNLOADS]
    bodies = {route: browser.request("GET", route).body for route in routes}
    assert b"north-of-the-river" in bodies[f"{paths.VIEWS}run?id={RUN}"]
    assert [route for route, body in bodies.items() if MARKER.encode() in body] == []
    assert MARKER not in server.log()


def test_the_other_fields_of_a_model_stay_readable(server: ServerProcess) -> None:
    """03/E-7165."""
    with Client() as client:
        assert client.start(programs.name_of, "ada").result(timeout=30) == "ada"
        user = client.start(programs.user_of, "ada").result(timeout=30)
    assert (user.name, user.password_hash, user._token) == ("ada", "", "")


def test_a_deployment_names_the_call_that_masks_a_result(
    server: ServerProcess, caplog: pytest.LogCaptureFixture
) -> None:
    deploy(programs.unaware)
    line = Path(programs.__file__).read_text().splitlines().index("    return await repeat(card)") + 1
    assert re.search(rf'marked_programs.py:{line}\. .* reveals=True\. Otherwise, add "return"', caplog.text)


def test_a_task_cannot_reveal_a_masked_result() -> None:
    with pytest.raises(ValueError, match="cannot both reveal and mask"):
        task(reveals=True, masked="return")(programs.marked)


def test_names_of_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    assert all(map(is_secret_name, ("BANK_API_KEY", "PGPASSWORD", "github_token", "SMTP_PASS", "SECRET_KEY_BASE")))
    assert not any(map(is_secret_name, ("GIT_AUTHOR_NAME", "SSH_AUTH_SOCK", "TOKEN_URL", "KEYBOARD", "PWD", "API_URL")))
    monkeypatch.setenv("DATABASE_URL", "postgres://shop:correct%20horse@db/shop")
    assert [it for name, it in environment_secrets() if name == "DATABASE_URL"] == ["correct horse", "correct%20horse"]
