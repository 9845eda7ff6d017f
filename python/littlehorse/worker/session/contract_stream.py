"""Polls with the contract's RPC, for servers without sessions and for programs that create their own channels."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING

from littlehorse._connection.admin.key_proofs import CallOptions
from littlehorse._connection.admin.worker_views_pb2 import TaskDelivery
from littlehorse.model.service_pb2 import PollTaskRequest
from littlehorse.worker.concurrency.slots import PollStream

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

OnDeliveries = Callable[[PollStream, Sequence[TaskDelivery]], None]
"""Gets the responses of a stream. Each owns the slot of the oldest pending poll."""


class ContractStream(PollStream):
    """One call of PollTask. `poll` is the request of all its polls."""

    def __init__(self, client: LittleHorseAsyncStub, poll: PollTaskRequest, options: CallOptions) -> None:
        super().__init__()
        self._poll = poll
        self._unsent = 0
        self._has_news = asyncio.Event()
        self._is_aborted = False
        self._call = client.PollTask(self._requests(), **options)

    async def _requests(self) -> AsyncIterator[PollTaskRequest]:
        while not self.is_withdrawn:
            if self._unsent:
                self._unsent -= 1
                yield self._poll
            else:
                self._has_news.clear()
                await self._has_news.wait()

    async def serve(self, on_deliveries: OnDeliveries) -> None:
        """Passes on the responses until the stream ends or is aborted. Raises grpc.RpcError if it breaks."""
        try:
            async for response in self._call:
                on_deliveries(self, [TaskDelivery.FromString(response.SerializeToString())])
        except asyncio.CancelledError:  # an aborted stream raises this, too
            current = asyncio.current_task()
            if not self._is_aborted or (current is not None and current.cancelling()):
                raise
        finally:
            self.withdraw()
            self._call.cancel()

    def send_polls(self, count: int) -> None:
        """See `PollStream`."""
        self._unsent += count
        self._has_news.set()

    def withdraw(self) -> None:
        """See `PollStream`."""
        self.is_withdrawn = True
        self._has_news.set()

    def abort(self) -> None:
        """See `PollStream`."""
        self._is_aborted = True
        self._call.cancel()
