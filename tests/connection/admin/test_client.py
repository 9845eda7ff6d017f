"""Tests the client of the administrative RPCs."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin.client import AdminClient


def test_the_request_of_another_rpc_is_not_sent() -> None:
    """The server would read its fields as those of the right message."""
    with pytest.raises(TypeError, match="is a JoinRequest, not a Ba"):
        AdminClient(Mock()).call("Join", admin.BackupRequest(), 10)
