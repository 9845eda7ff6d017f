"""E-mail channels, with aiosmtpd as the SMTP server."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from email import message_from_bytes, policy
from pathlib import Path
from typing import Any

import pytest
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword

from littlehorse._server.delivery import mail
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.notifications.channel import NotificationChannel
from littlehorse._server.notifications.delivery import send
from littlehorse._server.notifications.message import compose
from littlehorse._server.notifications.problem import Problem, Topic
from tests.server.fakes import NOW_MS, FakeServer
from tests.server.notifications.scene import Scene, problem
from tests.server.security.certificates import Authority
from tests.support.driver import EventLoopThread

# aiosmtpd warns about one of its own attributes, and about passwords without TLS.
pytestmark = pytest.mark.filterwarnings("ignore:Session.login_data", "ignore:Requiring AUTH while not requiring TLS")

GREETING = compose("msg_1", "default", [], "", "UTC")


@dataclass
class Mailbox:
    """A handler for aiosmtpd. It refuses addresses that begin with `typo`, and temporarily those in `deferred`."""

    mails: list[Envelope] = field(default_factory=list)
    deferred: set[str] = field(default_factory=set)
    is_encrypted: bool = False
    scan_seconds: float = 0
    farewell: str = "221 bye"

    async def handle_RCPT(self, _server: SMTP, _session: Any, envelope: Envelope, address: str, _options: Any) -> str:
        if address.startswith("typo"):
            return "550 no such user"
        if address in self.deferred:
            return "451 greylisted"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server: Any, _session: Any, envelope: Envelope) -> str:
        self.mails.append(envelope)
        self.is_encrypted = server.transport.get_extra_info("ssl_object") is not None
        await asyncio.sleep(self.scan_seconds)
        return "250 queued"

    async def handle_QUIT(self, *_: Any) -> str:
        return self.farewell


Serve = Callable[..., str]


@pytest.fixture
def serve() -> Iterator[Serve]:
    """Starts SMTP servers with the options of aiosmtpd; returns `host:port`."""
    thread, servers = EventLoopThread(), list[asyncio.Server]()

    async def start(box: Mailbox, tls: ssl.SSLContext | None = None, **options: Any) -> str:
        loop = asyncio.get_running_loop()
        session = lambda: SMTP(box, hostname="mail.test", loop=loop, **options)  # noqa: E731
        servers.append(await loop.create_server(session, "127.0.0.1", 0, ssl=tls))
        return f"127.0.0.1:{servers[-1].sockets[0].getsockname()[1]}"

    async def stop() -> None:
        for server in servers:
            server.close()
        if sessions := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(sessions, timeout=10)

    yield lambda box, **options: thread.run(start(box, **options))
    thread.run(stop())
    thread.close()


@pytest.fixture
def own_tls(tmp_path: Path) -> tuple[ssl.SSLContext, Path]:
    """The TLS settings of a server with a certificate of a private authority, and the certificate of the latter."""
    authority = Authority(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("mail", "mail", host="localhost"))
    return context, authority.certificate


def channel(smtp: str, target: str = "ann@example.com") -> NotificationChannel:
    """Returns an e-mail channel."""
    return NotificationChannel("mail", target, smtp=smtp)


def test_e_mail_has_title_text_and_link(serve: Serve) -> None:
    """For all recipients, in 7 bits. A line break in a name cannot add a header."""
    title = "Größe\r\nBcc: eve@example.com fails"
    problem = Problem(Topic.FAILURES, "", title, "why", "#/runs", NOW_MS, NOW_MS, "3 min after version 0.14")
    box = Mailbox()
    both = channel(f"smtp://{serve(box)}", "ann@example.com, bob@example.com")
    assert send(both, compose("msg_1", "default", [problem], "https://lh.example.com/", "Asia/Tokyo")) == ""
    [envelope] = box.mails
    assert envelope.rcpt_tos == ["ann@example.com", "bob@example.com"]
    assert isinstance(envelope.content, bytes)
    assert envelope.content.isascii()
    message = message_from_bytes(envelope.content, policy=policy.default)
    assert message["Subject"] == "[LittleHorse] Größe Bcc: eve@example.com fails"
    assert (message["Bcc"], message["Message-ID"]) == (None, "<msg_1@example.com>")
    assert "Since 2023-11-15 07:13 (Asia/Tokyo), 3 min after version 0.14." in message.get_content()
    assert "https://lh.example.com/#/runs" in message.get_content()


def test_refused_recipients_are_named(serve: Serve) -> None:
    """The others get the message, which therefore counts as sent."""
    box = Mailbox()
    smtp = f"smtp://{serve(box)}"
    warning = send(channel(smtp, "ann@example.com,typo@example.com"), GREETING)
    assert "refuses typo@example.com (550 no such user)" in warning
    with pytest.raises(DeliveryRejected, match=r"refuses typo@example.com, typo2@example.com \(550"):
        send(channel(smtp, "typo@example.com,typo2@example.com"), GREETING)
    assert [envelope.rcpt_tos for envelope in box.mails] == [["ann@example.com"]]


def test_deferred_recipients_get_the_message_later(
    serve: Serve, server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each gets it once. New problems do not wait for them, and a mailbox that stays full is given up."""
    box, scene = Mailbox(deferred={"bob@example.com", "full@example.com"}), Scene(server, monkeypatch)
    scene.put("ann@example.com,bob@example.com,full@example.com,typo@example.com", smtp=f"smtp://{serve(box)}")
    scene.run()
    scene.run(minutes=1)
    assert "451 greylisted" in scene.channel.error
    scene.present = [problem("charge fails")]
    scene.run()
    assert [envelope.rcpt_tos for envelope in box.mails] == [["ann@example.com"]] * 2
    box.deferred.remove("bob@example.com")
    for _ in range(15):
        scene.run(minutes=10)
    assert "full@example.com" in scene.channel.error
    box.deferred.clear()
    scene.run(minutes=10)
    assert [envelope.rcpt_tos for envelope in box.mails[2:]] == [["bob@example.com"]] * 2
    ids = [message_from_bytes(envelope.original_content or b"")["Message-ID"] for envelope in box.mails]
    assert ids[:2] == ids[2:]


def test_an_accepted_message_is_no_failure(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it would be sent again: after a scan that takes longer than other commands may, or a failed QUIT."""
    box = Mailbox(scan_seconds=2.5, farewell="421 shutting down")
    monkeypatch.setattr(mail, "COMMAND_SECONDS", 2)
    assert send(channel(f"smtp://{serve(box)}"), GREETING) == ""
    assert len(box.mails) == 1


@pytest.mark.parametrize("without", ["PLAIN", "LOGIN"])
@pytest.mark.parametrize(("password", "in_url"), [("grün€", "gr%C3%BCn%E2%82%AC"), ("grün", "grün"), ("a@b", "a%40b")])
def test_passwords_may_have_any_letter(serve: Serve, without: str, password: str, in_url: str) -> None:
    """With both usual mechanisms. A wrong password is reported as the server's answer."""

    def check(_server: Any, _session: Any, _envelope: Any, _mechanism: str, login: LoginPassword) -> AuthResult:
        return AuthResult(success=tuple(login) == (b"ann", password.encode()), handled=False)

    box = Mailbox()
    options = {"auth_required": True, "auth_require_tls": False, "auth_exclude_mechanism": [without]}
    address = serve(box, authenticator=check, **options)
    send(channel(f"smtp://ann:{in_url}@{address}"), GREETING)
    with pytest.raises(DeliveryRejected, match="answered 535"):
        send(channel(f"smtp://ann:{in_url}x@{address}"), GREETING)
    assert len(box.mails) == 1


def test_a_relay_may_have_its_own_certificate(serve: Serve, own_tls: tuple[ssl.SSLContext, Path]) -> None:
    """Without a password, encryption that is not verified is better than none."""
    box = Mailbox()
    send(channel(f"smtp://{serve(box, tls_context=own_tls[0])}"), GREETING)
    assert (len(box.mails), box.is_encrypted) == (1, True)


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
def test_a_password_needs_a_trusted_certificate(
    serve: Serve, own_tls: tuple[ssl.SSLContext, Path], scheme: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error names the variable that makes a private authority trusted."""
    monkeypatch.setattr(mail, "_LOOPBACK", ())  # as if the server were on another machine
    box = Mailbox()
    tls = {"tls_context" if scheme == "smtp" else "tls": own_tls[0]}
    address = serve(box, authenticator=lambda *_: AuthResult(success=True), auth_require_tls=False, **tls)
    address = address.replace("127.0.0.1", "localhost")  # the name in the certificate
    with pytest.raises(DeliveryRejected, match=r"not trusted.*SSL_CERT_FILE"):
        send(channel(f"{scheme}://ann:secret@{address}"), GREETING)
    with pytest.raises(DeliveryRejected, match="offers no TLS"):
        send(channel(f"smtp://ann:secret@{serve(box)}"), GREETING)
    monkeypatch.setenv("SSL_CERT_FILE", str(own_tls[1]))
    send(channel(f"{scheme}://ann:secret@{address}"), GREETING)
    assert (len(box.mails), box.is_encrypted) == (1, True)


def test_an_unavailable_smtp_server_is_named() -> None:
    """The reason is in the list of channels."""
    with socket.socket() as bound:  # without a listener
        bound.bind(("127.0.0.1", 0))
        with pytest.raises(DeliveryRejected, match="SMTP server cannot be used"):
            send(channel(f"smtp://127.0.0.1:{bound.getsockname()[1]}"), GREETING)
