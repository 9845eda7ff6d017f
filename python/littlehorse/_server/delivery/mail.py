"""Hands an e-mail to an SMTP server."""

from __future__ import annotations

import base64
import contextlib
import smtplib
import ssl
from collections.abc import Mapping
from email.message import EmailMessage
from urllib.parse import SplitResult, unquote

from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.delivery.mail_tokens import MailClient, forget_token, token_of

# Time for each response before the e-mail itself is sent. Giving up there causes no duplicate.
COMMAND_SECONDS = 20.0
# Time for accepting the e-mail, as RFC 5321 recommends: a server that is still scanning it will deliver it anyway.
ACCEPTANCE_SECONDS = 600.0
_LOOPBACK = ("localhost", "127.0.0.1", "::1")
_AUTHENTICATED, _CHALLENGE = 235, 334
# Lower codes, as for greylisting or a full mailbox, ask for a later attempt.
_PERMANENT = 500


class _PatientData(smtplib.SMTP):
    """A connection with a timeout of its own for the e-mail itself."""

    acceptance_seconds = ACCEPTANCE_SECONDS

    def data(self, msg: object) -> tuple[int, bytes]:
        assert self.sock is not None and isinstance(msg, bytes), "called by `send_message`"  # noqa: PT018
        self.sock.settimeout(self.acceptance_seconds)
        reply = super().data(msg)
        self.sock.settimeout(COMMAND_SECONDS)
        return reply


class _PatientDataOverTls(_PatientData, smtplib.SMTP_SSL):
    """A `_PatientData` connection that uses TLS from the start."""


def send_mail(
    server: SplitResult,
    port: int,
    email: EmailMessage,
    pending: list[str],
    acceptance_seconds: float | None = None,
    client: MailClient | None = None,
) -> str:
    """Sends an e-mail to the addresses in `pending`, and leaves only temporarily refused addresses in that list.

    Returns a warning if the server has refused some recipients; the others have got the e-mail. If none has, raises
    DeliveryRejected with the reason, and `pending` stays as it is. A token of `client` replaces the password.
    """
    try:
        with contextlib.closing(_connect(server, port)) as connection:
            connection.acceptance_seconds = acceptance_seconds or ACCEPTANCE_SECONDS
            _log_in(connection, server, client)
            refused = connection.send_message(email, to_addrs=pending)
            pending[:] = [address for address, (code, _) in refused.items() if code < _PERMANENT]
            # The e-mail is accepted, so a failure of the farewell must not cause another one.
            with contextlib.suppress(OSError):
                connection.quit()
    except smtplib.SMTPResponseException as error:
        raise DeliveryRejected(f"the SMTP server answered {_reply(error.smtp_code, error.smtp_error)}") from error
    except smtplib.SMTPRecipientsRefused as error:
        raise DeliveryRejected(_refusal(error.recipients)) from error
    except ssl.SSLCertVerificationError as error:
        raise DeliveryRejected(
            f"the certificate of the SMTP server is not trusted ({error.verify_message}); SSL_CERT_FILE in the "
            "server's environment names the trusted ones"
        ) from error
    except (OSError, ValueError) as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__
        raise DeliveryRejected(f"the SMTP server cannot be used: {reason}") from error
    return f"{_refusal(refused)}; the other recipients received the message" if refused else ""


def _connect(server: SplitResult, port: int) -> _PatientData:
    host = server.hostname or ""
    if server.scheme == "smtps":
        return _PatientDataOverTls(host, port, timeout=COMMAND_SECONDS, context=_tls_context(server))
    return _PatientData(host, port, timeout=COMMAND_SECONDS)


def _tls_context(server: SplitResult) -> ssl.SSLContext:
    """Verifies the certificate only where TLS is required. Otherwise the alternative is plain text (RFC 7435)."""
    context = ssl.create_default_context()
    if not _requires_tls(server):
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _requires_tls(server: SplitResult) -> bool:
    """Returns whether the address demands TLS, or a password would leave this machine."""
    return server.scheme == "smtps" or (bool(server.username) and server.hostname not in _LOOPBACK)


def _log_in(connection: smtplib.SMTP, server: SplitResult, client: MailClient | None) -> None:
    """Begins TLS if the server offers it, and sends the token or the password if there is one."""
    connection.ehlo_or_helo_if_needed()
    if server.scheme == "smtp" and connection.has_extn("starttls"):
        connection.starttls(context=_tls_context(server))
        connection.ehlo()
    elif server.scheme == "smtp" and _requires_tls(server):
        raise DeliveryRejected(
            f"the SMTP server offers no TLS, so the server does not send the {'token' if client else 'password'}"
        )
    user, password = unquote(server.username or ""), unquote(server.password or "")
    if client is not None:
        _log_in_with_token(connection, user, client)
    elif not (user + password).isascii():
        _log_in_with_utf8(connection, user, password)
    elif user:
        connection.login(user, password)


def _log_in_with_token(connection: smtplib.SMTP, user: str, client: MailClient) -> None:
    """Authenticates with XOAUTH2. The token follows the challenge, because it is too long for the line of a command."""
    answer = f"user={user}\1auth=Bearer {token_of(client)}\1\1"
    code, text = connection.docmd("AUTH", "XOAUTH2")
    if code == _CHALLENGE:
        code, text = connection.docmd(base64.b64encode(answer.encode()).decode())
    if code == _CHALLENGE:  # it describes the error, and the refusal follows an empty line
        code, text = connection.docmd("")
    if code != _AUTHENTICATED:
        forget_token(client)
        raise smtplib.SMTPAuthenticationError(code, text)


def _log_in_with_utf8(connection: smtplib.SMTP, user: str, password: str) -> None:
    """Authenticates as in RFC 4616, because smtplib encodes credentials as ASCII."""
    is_plain = "PLAIN" in connection.esmtp_features.get("auth", "").upper().split()
    code, text = connection.docmd("AUTH", "PLAIN" if is_plain else "LOGIN")
    for answer in [f"\0{user}\0{password}"] if is_plain else [user, password]:
        if code == _CHALLENGE:
            code, text = connection.docmd(base64.b64encode(answer.encode()).decode())
    if code != _AUTHENTICATED:
        raise smtplib.SMTPAuthenticationError(code, text)


def _refusal(recipients: Mapping[str, tuple[int, bytes]]) -> str:
    return f"the SMTP server refuses {', '.join(recipients)} ({_reply(*next(iter(recipients.values())))})"


def _reply(code: int, text: bytes | str) -> str:
    return " ".join([str(code), *(text.decode("utf-8", "replace") if isinstance(text, bytes) else text).split()])
