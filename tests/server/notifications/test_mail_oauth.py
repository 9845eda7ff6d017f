"""The server signs in at an SMTP server with OAuth, as Microsoft 365 demands."""

from __future__ import annotations

from typing import Any

import pytest
from aiosmtpd.smtp import SMTP, AuthResult

from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.notifications.channel import InvalidChannel, NotificationChannel, check
from littlehorse._server.notifications.delivery import send
from tests.server.notifications.test_mail import GREETING, Mailbox, Serve, serve  # noqa: F401
from tests.server.security.provider import Provider

pytestmark = pytest.mark.filterwarnings("ignore:Session.login_data", "ignore:Requiring AUTH while not requiring TLS")


class TokenMailbox(Mailbox):
    """Accepts one token for one mailbox."""

    token = "mailer"

    async def auth_XOAUTH2(self, server: SMTP, _arguments: Any) -> AuthResult:
        answer = await server.challenge_auth("")
        if answer == f"user=lh@example.com\1auth=Bearer {self.token}\1\1".encode():
            return AuthResult(success=True)
        await server.challenge_auth('{"status":"401"}')
        return AuthResult(success=False, handled=False)


def channel(smtp: str, token_url: str) -> NotificationChannel:
    """Returns a channel whose client is `mailer`."""
    oauth = {"token_url": token_url, "client_id": "mailer", "client_secret": "made-up", "scope": "mail"}
    return NotificationChannel("mail", "ann@example.com", smtp=smtp, oauth=oauth)


def test_a_token_replaces_the_password(serve: Serve) -> None:  # noqa: F811
    """10/E-9160: a token is used until it expires or is refused."""
    box = TokenMailbox()
    with Provider() as provider:
        address = serve(box, auth_required=True, auth_require_tls=False)
        mail = channel(f"smtp://lh@example.com@{address}", f"{provider.url}/token")
        check(mail)
        assert [send(mail, GREETING), send(mail, GREETING)] == ["", ""]
        assert (len(box.mails), [it["scope"] for it in provider.token_requests]) == (2, [["mail"]])
        box.token = "another"
        with pytest.raises(DeliveryRejected, match="answered 535"):
            send(mail, GREETING)
        provider.token_error = {"error": "invalid_client", "error_description": "the secret has expired"}
        with pytest.raises(DeliveryRejected, match=r"no token for the SMTP server.*the secret has expired"):
            send(mail, GREETING)
    assert "made-up" not in str(mail.public_fields())
    assert b"oauth" not in NotificationChannel("mail", "ann@example.com").to_json()


@pytest.mark.parametrize(
    ("smtp", "token_url", "reason"),
    [
        ("smtp://lh@mail.invalid", "http://login.invalid/token", "must begin with https://"),
        ("smtp://mail.invalid", "https://login.invalid/token", "needs a mailbox and no password"),
        ("smtp://lh:password@mail.invalid", "https://login.invalid/token", "needs a mailbox and no password"),
    ],
)
def test_settings_that_cannot_work_are_refused(smtp: str, token_url: str, reason: str) -> None:
    """10/E-9160."""
    with pytest.raises(InvalidChannel, match=reason):
        check(channel(smtp, token_url))
