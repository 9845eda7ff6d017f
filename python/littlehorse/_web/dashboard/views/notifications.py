"""The page "Notifications": the receivers of new problems."""

from __future__ import annotations

from typing import Any

from littlehorse._connection.admin.admin_pb2 import (
    ListNotificationChannelsRequest,
    ListNotificationChannelsResponse,
    NotificationChannel,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient


def view(client: ServerClient, _query: Query) -> dict[str, Any]:
    """Returns all notification channels of the tenant."""
    found: ListNotificationChannelsResponse = client.call_admin(
        RPC.ListNotificationChannels, ListNotificationChannelsRequest()
    )
    return {"channels": [_channel(channel) for channel in found.channels]}


def _channel(channel: NotificationChannel) -> dict[str, Any]:
    return {
        "name": channel.name,
        "target": channel.target,
        "format": channel.format,
        "smtp": channel.smtp,
        "tokenUrl": channel.oauth_token_url,
        "sender": channel.sender,
        "topics": list(channel.topics),
        "quiet": channel.quiet_hours,
        "zone": channel.time_zone,
        "sent": channel.sent,
        "lastSent": channel.last_sent_ms or None,
        "failures": channel.failures,
        "error": channel.error,
    }
