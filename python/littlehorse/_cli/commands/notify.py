"""`lh notifications`: the receivers of new problems, such as a new cause of failures."""

from __future__ import annotations

import argparse
import getpass
import os
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.changes import add_signature_argument, secret_text
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.admin_pb2 import (
    DeleteNotificationChannelRequest,
    ListNotificationChannelsRequest,
    ListNotificationChannelsResponse,
    NotificationChannel,
    PutNotificationChannelRequest,
    TestNotificationChannelRequest,
)
from littlehorse._connection.admin.people_pb2 import MailOAuth
from littlehorse._connection.rpc_table import RPC

TOPICS = ("failures", "queues", "waits", "forms", "schedules", "servers", "people")
FORMATS = ("slack", "teams", "discord", "google-chat", "pagerduty", "json")
# Longer than the server waits for a slow receiver.
TRIAL_SECONDS = 120.0
ZONES = "/usr/share/zoneinfo/"


def add_put_channel_arguments(put: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh notifications put`."""
    put.add_argument("name", metavar="NAME", help="lower-case letters, digits and hyphens")
    put.add_argument("target", metavar="TARGET", help="https://example.com/alerts, or ann@example.com,ops@example.com")
    put.add_argument(
        "--smtp",
        default="",
        metavar="URL",
        help=(
            "server for e-mail: smtp://USER@mail.example.com, or smtps://… for TLS from the start; lh asks for the "
            "password"
        ),
    )
    put.add_argument(
        "--oauth-token-url", metavar="URL", help="sign in at the SMTP server with tokens from here, not with a password"
    )
    put.add_argument(
        "--oauth-client", metavar="ID[:SECRET]", help="the client that gets these tokens; lh asks for the secret"
    )
    put.add_argument("--oauth-scope", metavar="SCOPE", help="their scope (default: that of Microsoft 365, or none)")
    put.add_argument("--sender", default="", metavar="ADDRESS", help="sender of the e-mails (default: the SMTP user)")
    put.add_argument(
        "--about",
        default="",
        metavar="TOPICS",
        help=f"only these topics, separated by commas: {', '.join(TOPICS)} (default: all but people)",
    )
    put.add_argument("--quiet", default="", metavar="HH:MM-HH:MM", help="hold messages back during these hours")
    put.add_argument("--zone", metavar="ZONE", help="time zone, such as Europe/Berlin (default: that of this machine)")
    put.add_argument(
        "--dashboard",
        default="",
        metavar="URL",
        help="address of the dashboard for links (default: that of the server, if it has a fixed address)",
    )
    put.add_argument("--format", choices=FORMATS, help="format of the messages to a URL (default: that of its host)")
    add_signature_argument(put)


def add_send_trial_arguments(trial: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh notifications test`."""
    trial.add_argument("name", metavar="NAME", help="name of the channel")


def add_delete_channel_arguments(delete: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh notifications delete`."""
    delete.add_argument("name", metavar="NAME", help="name of the channel")


def put_channel(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutNotificationChannel."""
    oauth = _oauth(arguments)
    request = PutNotificationChannelRequest(
        name=arguments.name,
        target=arguments.target,
        smtp=_with_password(arguments.smtp) if oauth is None else arguments.smtp,
        oauth=oauth,
        sender=arguments.sender,
        topics=[topic.strip() for topic in arguments.about.split(",") if topic.strip()],
        quiet_hours=arguments.quiet,
        time_zone=_local_zone() if arguments.zone is None else arguments.zone,
        dashboard=arguments.dashboard,
        format=arguments.format,
        signature=arguments.signature,
    )
    reply: NotificationChannel = connection.call_admin(RPC.PutNotificationChannel, request)
    text = "The first message is being sent. `lh notifications list` shows whether it was accepted."
    if reply.sent:
        text = f"Changed notification channel {reply.name}. `lh notifications test {reply.name}` sends a trial message."
    if reply.secret:
        text += f"\nThe server signs its messages {secret_text(reply.signature, reply.secret)}"
    return CommandResult(reply, [], text)


def send_trial(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls TestNotificationChannel."""
    request = TestNotificationChannelRequest(name=arguments.name)
    reply = connection.call_admin(RPC.TestNotificationChannel, request, TRIAL_SECONDS)
    return CommandResult(reply, [], f"The receiver of {arguments.name} has accepted the trial message.")


def list_channels(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls ListNotificationChannels."""
    reply: ListNotificationChannelsResponse = connection.call_admin(
        RPC.ListNotificationChannels, ListNotificationChannelsRequest()
    )
    rows = [
        [
            channel.name,
            channel.target + (f" ({channel.format})" if channel.format not in ("", "json") else ""),
            ", ".join(channel.topics) or "everything",
            f"{channel.quiet_hours} {channel.time_zone}" if channel.quiet_hours else "",
            str(channel.sent),
            _time(channel.last_sent_ms),
            channel.error,
        ]
        for channel in reply.channels
    ]
    headings = ["NAME", "TARGET", "ABOUT", "QUIET", "SENT", "LAST", "ERROR"]
    return CommandResult(reply, [Table(headings, rows, complete=["ERROR"])])


def delete_channel(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeleteNotificationChannel."""
    reply = connection.call_admin(RPC.DeleteNotificationChannel, DeleteNotificationChannelRequest(name=arguments.name))
    return CommandResult(reply, [], f"Deleted notification channel {arguments.name}")


def _with_password(url: str) -> str:
    """Asks for the password of the user in the address of an SMTP server, unless it contains one.

    So the password is neither visible to other users of the machine nor stored in the history of the shell.
    """
    user, at, host = url.rpartition("@")
    if not at or ":" in user.partition("://")[2]:
        return url
    password = _ask(f"Password of {user.partition('://')[2]} at {host}: ", "The password of the SMTP user")
    return f"{user}:{quote(password, safe='')}@{host}"


def _oauth(arguments: argparse.Namespace) -> MailOAuth | None:
    """Returns the settings for OAuth, if there are any. Asks for the secret, unless it follows the client's id."""
    url, client, scope = arguments.oauth_token_url, arguments.oauth_client, arguments.oauth_scope
    if not (url or client or scope):
        return None
    if not (url and client):
        raise CliError("OAuth needs both --oauth-token-url and --oauth-client.", exit_code=2)
    id, _, secret = client.partition(":")
    secret = secret or _ask(f"Secret of the client {id}: ", "The secret of the client")
    return MailOAuth(token_url=url, client_id=id, client_secret=secret, scope=scope)


def _ask(prompt: str, noun: str) -> str:
    try:
        return getpass.getpass(prompt)
    except (EOFError, OSError) as error:
        raise CliError(f"{noun} is missing: add it after a colon, or enter it at the prompt.", exit_code=2) from error


def _local_zone() -> str:
    """Returns the name of this machine's time zone; UTC if it is unknown."""
    if zone := os.environ.get("TZ", "").removeprefix(":"):
        return zone
    target = str(Path("/etc/localtime").resolve())
    return target.partition(ZONES)[2] or "UTC"


def _time(ms: int) -> str:
    return datetime.fromtimestamp(ms / 1000, UTC).astimezone().strftime("%Y-%m-%d %H:%M") if ms else ""
