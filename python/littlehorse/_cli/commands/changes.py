"""`lh changes` and `lh webhooks`: the change feed of a tenant."""

from __future__ import annotations

import argparse
import json
import threading

from google.protobuf.json_format import MessageToDict

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._connection.admin.admin_pb2 import (
    DeleteWebhookRequest,
    ListWebhooksRequest,
    ListWebhooksResponse,
    PutWebhookRequest,
    ReadChangesRequest,
    ReadChangesResponse,
    Webhook,
)
from littlehorse._connection.rpc_table import RPC

POLL_SECONDS = 0.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh changes`."""
    parser.description = (
        "Print each change of a run, task, variable, event or definition as a line of JSON. The last line is the "
        "position from which a later call can continue. The server records the changes of a tenant only after `lh "
        "tenants put NAME --changes`."
    )
    parser.add_argument(
        "--from",
        dest="position",
        default="oldest",
        metavar="POSITION",
        help="where to start: oldest (default), now, or a position that an earlier call printed",
    )
    parser.add_argument("--follow", action="store_true", help="keep printing new changes until Ctrl-C")


def add_put_webhook_arguments(put: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh webhooks put`."""
    put.add_argument("name", metavar="NAME", help="lower-case letters, digits and hyphens")
    put.add_argument("url", metavar="URL", help="e.g. https://example.com/changes")
    put.add_argument(
        "--from",
        dest="position",
        default="",
        metavar="POSITION",
        help="where to start: oldest, now (default for a new webhook), or a position that `lh changes` printed",
    )
    add_signature_argument(put)


def add_delete_webhook_arguments(delete: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh webhooks delete`."""
    delete.add_argument("name", metavar="NAME", help="name of the webhook")


def add_signature_argument(parser: argparse.ArgumentParser) -> None:
    """Declares the flag that chooses how requests are signed."""
    parser.add_argument(
        "--signature",
        choices=("standard", "hex"),
        help="Standard Webhooks, or the scheme of earlier releases (default: unchanged; standard for a new receiver)",
    )


def secret_text(signature: str, secret: str) -> str:
    """Returns the end of a sentence that shows the secret of the signatures."""
    scheme = "as Standard Webhooks" if signature == "standard" else "in the scheme `hex`"
    return f"{scheme} with this secret, which is shown only now:\n{secret}"


def follow(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls ReadChanges, page after page."""
    position, pause = arguments.position, threading.Event()
    while True:
        page: ReadChangesResponse = connection.call_admin(RPC.ReadChanges, ReadChangesRequest(position=position))
        position = page.position
        position_line = json.dumps({"position": position})
        for change in page.changes:
            print(json.dumps(MessageToDict(change, always_print_fields_with_no_presence=True)))
        if not (page.has_more or arguments.follow):
            return CommandResult(struct_of({"position": position}), [], position_line)
        if page.changes:
            print(position_line, flush=True)
        if not page.has_more:
            pause.wait(POLL_SECONDS)


def put_webhook(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls PutWebhook."""
    request = PutWebhookRequest(
        name=arguments.name, url=arguments.url, position=arguments.position, signature=arguments.signature
    )
    reply: Webhook = connection.call_admin(RPC.PutWebhook, request)
    text = f"The server sends changes to {arguments.url} and signs them {secret_text(reply.signature, reply.secret)}"
    return CommandResult(reply, [], text)


def list_webhooks(connection: Connection, _arguments: argparse.Namespace) -> CommandResult:
    """Calls ListWebhooks."""
    reply: ListWebhooksResponse = connection.call_admin(RPC.ListWebhooks, ListWebhooksRequest())
    rows = [[hook.name, hook.url, str(hook.delivered), str(hook.gaps), hook.error] for hook in reply.webhooks]
    return CommandResult(reply, [Table(["NAME", "URL", "DELIVERED", "GAPS", "ERROR"], rows, complete=["ERROR"])])


def delete_webhook(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls DeleteWebhook."""
    reply = connection.call_admin(RPC.DeleteWebhook, DeleteWebhookRequest(name=arguments.name))
    return CommandResult(reply, [], f"Deleted webhook {arguments.name}")
