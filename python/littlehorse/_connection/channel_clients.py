"""Holds a gRPC channel together with the clients that use it."""

from typing import NamedTuple

import grpc

from littlehorse._connection.admin.client import AdminClient
from littlehorse.model import LittleHorseStub


class ChannelClients(NamedTuple):
    """A channel, the stub of the contract, and the client of the administrative RPCs."""

    channel: grpc.Channel
    stub: LittleHorseStub
    admin: AdminClient
