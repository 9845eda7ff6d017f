"""Keeps the order of a long list from one page to the next, so that reading all pages is linear (06/U-95)."""

from __future__ import annotations

import threading
import time
from collections.abc import Hashable
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import SearchInboxResponse

ORDER_SECONDS = 10.0
"""How long an order waits for the request of its next page. A program asks sooner, and a person gets a fresh list."""
PLACES_MAX = 500_000
"""Maximum number of places in all orders. A typical place has 100 bytes."""


class Order(NamedTuple):
    """The sorted places of the tasks of a list, and a response with only its counts."""

    places: list[bytes]
    counts: SearchInboxResponse


class OrderCache:
    """Orders by the request that continues them. Each serves one request, so a repeated request reads afresh."""

    def __init__(self) -> None:
        self._orders: dict[Hashable, tuple[float, Order]] = {}
        """Each with the time at which it expires, the oldest first."""
        self._places = 0
        self._lock = threading.Lock()

    def take(self, request: Hashable) -> Order | None:
        """Removes and returns the order that a request continues."""
        with self._lock:
            self._drop_oldest()
            return self._pop(request)

    def put(self, request: Hashable, order: Order) -> None:
        """Stores an order for the request of its next page."""
        with self._lock:
            self._pop(request)
            self._orders[request] = time.monotonic() + ORDER_SECONDS, order
            self._places += len(order.places)
            self._drop_oldest()

    def _pop(self, request: Hashable) -> Order | None:
        if request not in self._orders:
            return None
        _, order = self._orders.pop(request)
        self._places -= len(order.places)
        return order

    def _drop_oldest(self) -> None:
        while self._orders:
            request, (expiry, _) = next(iter(self._orders.items()))
            if self._places <= PLACES_MAX and time.monotonic() < expiry:
                return
            self._pop(request)
