"""Sends messages to stored receivers until they are accepted, and stores each outcome with the receiver."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Collection, Iterator
from dataclasses import KW_ONLY, asdict, dataclass
from typing import Any, Self

from littlehorse._process.loggers import logger_of
from littlehorse._server.definitions import Kind, StoredDefinition
from littlehorse._server.delivery.errors import DeliveryRejected, ReceiverGone
from littlehorse._server.delivery.signature import Signature
from littlehorse._server.services import Services

logger = logger_of(__name__)

# Tenant and name of a receiver.
Key = tuple[str, str]

# Concurrent deliveries of one loop, each on a thread. An unresponsive receiver occupies one until its timeout.
DELIVERIES_MAX = 32
# A receiver may request a delay up to this one. A mistake in its header must not stop the messages for days.
DELAY_MS_MAX = 3_600_000
# Time of the next attempt for a receiver that is gone.
NEVER_MS = -1
ERROR_LENGTH_MAX = 300
# Failures in a row after which a receiver is a problem of the server.
PROBLEM_FAILURES = 10


@dataclass(frozen=True, slots=True)
class Backoff:
    """The delay after a failure. It doubles with each further one."""

    first_ms: int
    max_ms: int

    def delay_ms(self, failures: int) -> int:
        """Returns the delay after this number of failures in a row."""
        return min(self.first_ms << min(failures - 1, 20), self.max_ms)


@dataclass(slots=True)
class Receiver:
    """The stored state that webhooks and notification channels have in common."""

    name: str
    _: KW_ONLY
    signature: str = Signature.HEX
    # Deliveries that failed since the last success, the reason of the latest, and the time of the next attempt.
    failures: int = 0
    error: str = ""
    next_ms: int = 0

    @classmethod
    def from_json(cls, stored: StoredDefinition) -> Self:
        """Reads what `to_json` has written."""
        return cls(**json.loads(stored.value))

    def to_json(self) -> bytes:
        """Returns the stored form."""
        return json.dumps(asdict(self), sort_keys=True).encode()

    def fields_without(self, *hidden: str) -> dict[str, Any]:
        """Returns the values of all fields except `hidden`, by name."""
        return {name: value for name, value in asdict(self).items() if name not in hidden}


@dataclass(slots=True)
class _Delivery[R: Receiver]:
    """A message in flight, with the receiver as it was stored, and the outcome."""

    stored: StoredDefinition
    receiver: R
    on_accepted: Callable[[], None]
    on_rejected: Callable[[DeliveryRejected], DeliveryRejected | None]
    is_finished: bool = False
    warning: str = ""
    rejection: DeliveryRejected | None = None


class RetryLoop[R: Receiver]:
    """Delivers to the receivers of one kind in all tenants. Each step of its job calls `refresh`, then `start` for the
    receivers that are `due`. Only that thread accesses the metadata.

    Each message is sent on a thread of its own, so that a slow receiver delays neither others nor the server's stop. A
    message whose outcome is not recorded is sent again.
    """

    def __init__(self, services: Services, kind: Kind, receiver: type[R], noun: str, backoff: Backoff) -> None:
        self._services, self._kind, self._receiver, self._noun, self._backoff = services, kind, receiver, noun, backoff
        self._found: dict[Key, tuple[StoredDefinition, R]] = {}
        self._in_flight: dict[Key, _Delivery[R]] = {}
        # Increasing number of each receiver's last turn: the one that has waited longest is next.
        self._last_turns: dict[Key, int] = {}
        self._any_finished = threading.Event()
        self.problems: list[str] = []
        """Receivers that fail repeatedly or are gone."""

    @property
    def is_sending(self) -> bool:
        """Whether a message is in flight."""
        return bool(self._in_flight)

    @property
    def in_flight(self) -> set[Key]:
        """The receivers whose latest message has no recorded outcome."""
        return set(self._in_flight)

    def record_outcomes(self) -> Collection[Key]:
        """Stores the outcomes of finished deliveries; returns their receivers."""
        self._any_finished.clear()
        finished = [key for key, delivery in self._in_flight.items() if delivery.is_finished]
        for key in finished:
            self._record(key, self._in_flight.pop(key))
        return finished

    def load(self, key: Key) -> R | None:
        """Reads one receiver for `start`. A job with many receivers calls this instead of `refresh` and `due`."""
        stored = self._services.definitions.get(self._kind, *key)
        self._found = {} if stored is None else {key: (stored, self._receiver.from_json(stored))}
        return self._found[key][1] if self._found else None

    def refresh(self) -> dict[Key, R]:
        """Stores the outcomes of finished deliveries; returns all receivers."""
        self.record_outcomes()
        self._found = {
            (tenant, stored.name): (stored, self._receiver.from_json(stored))
            for tenant, stored in self._services.definitions.in_all_tenants(self._kind)
        }
        self._last_turns = {key: self._last_turns.get(key, 0) for key in self._found}
        receivers = {key: receiver for key, (_, receiver) in self._found.items()}
        self.problems = [problem for key, receiver in receivers.items() if (problem := self._problem(key, receiver))]
        return receivers

    def due(self) -> Iterator[Key]:
        """Yields the receivers that can get a message now, for as long as threads are available."""
        now_ms = self._services.clock_ms()
        for key in sorted(self._found.keys() - self._in_flight.keys(), key=lambda key: (self._last_turns[key], key)):
            if len(self._in_flight) >= DELIVERIES_MAX:
                return
            next_ms = self._found[key][1].next_ms
            # A delay above DELAY_MS_MAX means that the clock was set back, so the receiver counts as due.
            if next_ms != NEVER_MS and not now_ms < next_ms <= now_ms + DELAY_MS_MAX:
                self._last_turns[key] = 1 + max(self._last_turns.values())
                yield key

    def start(
        self,
        key: Key,
        send: Callable[[], str | None],
        on_accepted: Callable[[], None],
        on_rejected: Callable[[DeliveryRejected], DeliveryRejected | None] = lambda error: error,
    ) -> None:
        """Calls `send` on a new thread. It raises DeliveryRejected, or may return a warning about an accepted message.

        A later `refresh` calls `on_accepted` or `on_rejected`, which may change the receiver, and then stores it.
        `on_rejected` returns the failure to record, or None if the next message can follow at once.
        """
        delivery = _Delivery(*self._found[key], on_accepted, on_rejected)
        threading.Thread(target=self._send, args=(key, delivery, send), name=self._title(key), daemon=True).start()
        self._in_flight[key] = delivery

    def wait(self, seconds: float) -> None:
        """Waits until a delivery has finished, at most for this time."""
        self._any_finished.wait(seconds)

    def save(self, key: Key) -> None:
        """Stores the changes of a receiver that `refresh` has returned."""
        stored, receiver = self._found[key]
        self._services.definitions.replace_unread(stored, receiver.to_json())

    def _send(self, key: Key, delivery: _Delivery[R], send: Callable[[], str | None]) -> None:
        try:
            delivery.warning = send() or ""
        except DeliveryRejected as error:
            delivery.rejection = error
        except Exception:
            delivery.rejection = DeliveryRejected("an internal error occurred; the server's log describes it")
            logger.exception("sending to %s failed", self._title(key))
        delivery.is_finished = True
        self._any_finished.set()

    def _record(self, key: Key, delivery: _Delivery[R]) -> None:
        receiver = delivery.receiver
        if delivery.rejection is None:
            receiver.failures, receiver.error, receiver.next_ms = 0, delivery.warning[:ERROR_LENGTH_MAX], 0
            if delivery.warning:
                logger.warning("%s: %s", self._title(key), delivery.warning)
            delivery.on_accepted()
        elif failure := delivery.on_rejected(delivery.rejection):
            self._record_failure(key, receiver, failure)
        # If the receiver was changed meanwhile, its new settings take precedence.
        self._services.definitions.replace_unread(delivery.stored, receiver.to_json())

    def _record_failure(self, key: Key, receiver: R, failure: DeliveryRejected) -> None:
        receiver.failures, receiver.error = receiver.failures + 1, str(failure)[:ERROR_LENGTH_MAX]
        if isinstance(failure, ReceiverGone):
            receiver.error += f"; the server sends nothing until the {self._noun} is put again"
            receiver.next_ms = NEVER_MS
            logger.warning("%s: %s", self._title(key), receiver.error)
            return
        delay_ms = max(self._backoff.delay_ms(receiver.failures), min(failure.retry_after_ms, DELAY_MS_MAX))
        receiver.next_ms = self._services.clock_ms() + delay_ms
        if receiver.failures == 1:
            logger.warning("%s: %s; the server will try again", self._title(key), receiver.error)

    def _problem(self, key: Key, receiver: R) -> str:
        if receiver.next_ms == NEVER_MS:
            return f"{self._title(key)} has stopped: {receiver.error}"
        if receiver.failures >= PROBLEM_FAILURES:
            return f"{self._title(key)} has failed {receiver.failures} times in a row: {receiver.error}"
        return ""

    def _title(self, key: Key) -> str:
        return f"{self._noun} {key[1]} of tenant {key[0]}"
