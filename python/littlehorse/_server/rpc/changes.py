"""Implements ReadChanges, PutWebhook, ListWebhooks and DeleteWebhook for the change feed of a tenant.

They are administrative RPCs. `search.change_feed` reads the changes, `jobs.webhooks` delivers them.
"""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    DeleteWebhookRequest,
    ListWebhooksRequest,
    ListWebhooksResponse,
    PutWebhookRequest,
    ReadChangesRequest,
    ReadChangesResponse,
)
from littlehorse._connection.admin.admin_pb2 import Webhook as WebhookResponse
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, check_name, deletion, required
from littlehorse._server.delivery.http_post import InvalidWebhookUrl, parse_url
from littlehorse._server.delivery.signature import Signature, is_standard_secret, new_secret
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.jobs.webhooks import Webhook
from littlehorse._server.rpc.principal import expect_admin
from littlehorse._server.rpc.receiver_settings import choose_signature
from littlehorse._server.search import change_feed
from littlehorse._server.services import Services

LIMIT_DEFAULT, LIMIT_MAX = 500, 5_000
# Shorter secrets can be guessed.
SECRET_LENGTH_MIN = 24


def read(services: Services, call: Call, request: ReadChangesRequest) -> ReadChangesResponse:
    """Returns about `limit` changes after `position`.

    FAILED_PRECONDITION if the changes after the position are no longer retained.
    """
    _require_followed(services, call.tenant)
    limit = request.limit if request.HasField("limit") else LIMIT_DEFAULT
    if not 1 <= limit <= LIMIT_MAX:
        raise invalid(f"limit must be 1 to {LIMIT_MAX}.")
    page = change_feed.read(services, call.tenant, request.position, limit)
    return ReadChangesResponse(changes=page.changes, position=page.position, has_more=page.has_more)


def put_webhook(services: Services, call: Call, request: PutWebhookRequest) -> WebhookResponse:
    """Creates the webhook `name`, or changes its URL and secret. It sends changes from `position` on (default: `now`).

    The response has the `secret` that signs its messages: that of the request, or a new one. Only admins may do this:
    the server can reach addresses that clients cannot, and its errors describe them.
    """
    expect_admin(services, call, MetadataChange(None))
    _require_followed(services, call.tenant)
    name, url = request.name, request.url
    check_name(name, "webhook")
    if request.secret and len(request.secret) < SECRET_LENGTH_MIN:
        raise invalid(
            f"secret must have at least {SECRET_LENGTH_MIN} characters; leave it out, and the server creates one."
        )
    try:
        parse_url(url)
    except InvalidWebhookUrl as error:
        raise invalid(str(error)) from error
    requested = request.position
    # Resolved now, so that changes before the first delivery are included.
    position = (
        change_feed.read(services, call.tenant, requested or change_feed.NOW, 1).position
        if requested != change_feed.OLDEST
        else ""
    )

    def evaluate() -> MetadataChange[Webhook]:
        stored = services.definitions.get(Kind.WEBHOOK, call.tenant, name)
        before = None if stored is None else Webhook.from_json(stored)
        hook = before or Webhook(name, url, "", position)
        hook.signature = choose_signature(request.signature, before, request.secret)
        hook.url, hook.secret, hook.next_ms = url, request.secret or new_secret(hook.signature), 0
        if hook.signature == Signature.STANDARD and not is_standard_secret(hook.secret):
            raise invalid(
                "The secret of a webhook with the signature `standard` must be whsec_ and 24 to 64 bytes in base64; "
                "leave it out, and the server creates one."
            )
        if requested:
            hook.position = position
        change = MetadataChange(hook)
        expect_admin(services, call, change)
        change.put(services.definitions.key(Kind.WEBHOOK, call.tenant, name), hook.to_json(), stored)
        return change

    hook = services.definitions.change_unread(evaluate)
    services.wake_jobs()
    return WebhookResponse(**hook.public_fields(), secret=hook.secret)


def list_webhooks(services: Services, call: Call, _request: ListWebhooksRequest) -> ListWebhooksResponse:
    """Returns all webhooks of the tenant with their progress and latest error, without their secrets."""
    stored = services.definitions.all(Kind.WEBHOOK, call.tenant)
    return ListWebhooksResponse(webhooks=[WebhookResponse(**Webhook.from_json(it).public_fields()) for it in stored])


def delete_webhook(services: Services, call: Call, request: DeleteWebhookRequest) -> Empty:
    """Deletes the webhook `name`. NOT_FOUND if there is none."""

    def evaluate() -> MetadataChange[Empty]:
        stored = services.definitions.get(Kind.WEBHOOK, call.tenant, request.name)
        return deletion(required(stored, not_found(f"Couldn't find the webhook {request.name[:100]!r}.")))

    return services.definitions.change_unread(evaluate)


def _require_followed(services: Services, tenant: str) -> None:
    if not change_feed.is_followed(services, tenant):
        text = (
            f"The server does not record the changes of tenant {tenant!r}: `lh tenants put {tenant} --changes` turns "
            "that on."
        )
        raise RpcError(Code.FAILED_PRECONDITION, text)
