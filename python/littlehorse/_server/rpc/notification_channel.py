"""Implements PutNotificationChannel, ListNotificationChannels, DeleteNotificationChannel and TestNotificationChannel.

They are administrative RPCs. `littlehorse._server.notifications` sends the messages.
"""

from __future__ import annotations

import uuid

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    DeleteNotificationChannelRequest,
    ListNotificationChannelsRequest,
    ListNotificationChannelsResponse,
    PutNotificationChannelRequest,
    TestNotificationChannelRequest,
)
from littlehorse._connection.admin.admin_pb2 import NotificationChannel as ChannelResponse
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition, check_name, deletion, required
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.delivery.signature import message_id, new_secret
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.notifications.channel import (
    PEOPLE,
    PEOPLE_VERSION,
    InvalidChannel,
    NotificationChannel,
    check,
    is_url,
    people_channels,
)
from littlehorse._server.notifications.message import compose_trial
from littlehorse._server.notifications.problem import Topic
from littlehorse._server.permissions import is_admin_call
from littlehorse._server.rpc.definitions.store_definition import require_upgraded_members
from littlehorse._server.rpc.principal import expect_admin
from littlehorse._server.rpc.receiver_settings import choose_signature
from littlehorse._server.services import Services


def put(services: Services, call: Call, request: PutNotificationChannelRequest) -> ChannelResponse:
    """Creates a channel, or changes its settings. Its first message follows at once.

    Only admins may do this, because the server can reach addresses that clients cannot, and its errors describe them.
    """
    expect_admin(services, call, MetadataChange(None))
    check_name(request.name, "notification channel")
    if request.HasField("oauth") or not {PEOPLE, Topic.FORMS}.isdisjoint(request.topics):
        require_upgraded_members(services, PEOPLE_VERSION, "This channel is not possible")

    def evaluate() -> MetadataChange[NotificationChannel]:
        stored = services.definitions.get(Kind.NOTIFICATION_CHANNEL, call.tenant, request.name)
        before = None if stored is None else NotificationChannel.from_json(stored)
        channel = _changed(before, request, services.dashboard_url())
        if channel.is_webhook:
            signed = before if before is not None and before.secret else None
            channel.signature = choose_signature(request.signature, signed)
            keeps_secret = signed is not None and signed.signature == channel.signature
            channel.secret = signed.secret if signed and keeps_secret else new_secret(channel.signature)
        elif request.signature:
            raise invalid("E-mail has no signature: leave it out, or give a URL as the target.")
        try:
            check(channel)
        except InvalidChannel as error:
            raise invalid(str(error)) from error
        other = people_channels(services).get(call.tenant, channel)
        if PEOPLE in channel.topics and other.name != channel.name:
            raise invalid(f"The channel {other.name} already has the topic {PEOPLE}, and one is enough.")
        change = MetadataChange(channel)
        expect_admin(services, call, change)
        key = services.definitions.key(Kind.NOTIFICATION_CHANNEL, call.tenant, request.name)
        change.put(key, channel.to_json(), stored)
        return change

    channel = services.definitions.change_unread(evaluate)
    services.wake_jobs()
    return ChannelResponse(**channel.public_fields(), secret=channel.secret or None)


def _changed(
    before: NotificationChannel | None, request: PutNotificationChannelRequest, dashboard_url: str
) -> NotificationChannel:
    """Returns the channel with the requested settings. It keeps what was reported, its format, and the target and SMTP
    server if the request has none, because no response contains their secret parts."""
    target = request.target.strip() or ("" if before is None else before.target)
    has_mail_before = before is not None and not before.is_webhook
    channel = NotificationChannel(
        request.name,
        target,
        smtp=request.smtp or (before.smtp if before is not None and has_mail_before and not is_url(target) else ""),
        sender=request.sender.strip(),
        topics=list(request.topics),
        quiet_hours=request.quiet_hours.strip(),
        time_zone=request.time_zone or "UTC",
        dashboard=request.dashboard or dashboard_url,
        format=request.format,
    )
    if request.HasField("oauth"):
        channel.oauth = {field.name: getattr(request.oauth, field.name) for field in request.oauth.DESCRIPTOR.fields}
    elif before is not None and channel.smtp and not request.smtp:
        channel.oauth = before.oauth
    if before is not None and before.target == target:
        channel.reported, channel.sent, channel.last_sent_ms = before.reported, before.sent, before.last_sent_ms
        channel.format = request.format or before.format
    return channel


def list_all(
    services: Services, call: Call, _request: ListNotificationChannelsRequest
) -> ListNotificationChannelsResponse:
    """Returns the channels of the tenant with the latest error, without their secrets."""
    stored = services.definitions.all(Kind.NOTIFICATION_CHANNEL, call.tenant)
    return ListNotificationChannelsResponse(
        channels=[ChannelResponse(**NotificationChannel.from_json(it).public_fields()) for it in stored]
    )


def delete(services: Services, call: Call, request: DeleteNotificationChannelRequest) -> Empty:
    """Deletes a channel, or NOT_FOUND."""
    return services.definitions.change_unread(lambda: deletion(_existing(services, call, request.name)))


def send_trial(services: Services, call: Call, request: TestNotificationChannelRequest) -> Empty:
    """Sends a trial message once, also during quiet hours; the channel stays as it is.

    NOT_FOUND, or FAILED_PRECONDITION with the reason if the message or one of its recipients is refused.
    """
    # Imported here, so that the modules for e-mail do not delay the start of the server.
    from littlehorse._server.notifications.delivery import send

    channel = NotificationChannel.from_json(_existing(services, call, request.name))
    try:
        reason = send(channel, compose_trial(message_id(uuid.uuid4()), call.tenant, channel.dashboard))
    except DeliveryRejected as error:
        # Only an admin may read responses from addresses that only the server can reach.
        reason = f"{error}: {error.body}" if error.body and is_admin_call(services, call) else str(error)
    if reason:
        raise RpcError(Code.FAILED_PRECONDITION, f"The trial message to {channel.name} failed: {reason[:500]}.")
    return Empty()


def _existing(services: Services, call: Call, name: str) -> StoredDefinition:
    stored = services.definitions.get(Kind.NOTIFICATION_CHANNEL, call.tenant, name)
    return required(stored, not_found(f"Couldn't find the notification channel {name[:100]!r}."))
