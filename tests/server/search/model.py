"""Random values and searches, and the scan in plain Python with which their results are compared."""

import operator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Any

from littlehorse.client import Range, RunFilters, Status
from tests.server.search import fourth_version, third_version
from tests.server.search.first_version import Invoice

NOON = datetime(2026, 12, 20, 12, tzinfo=UTC)
TIMES = [
    (NOON + timedelta(microseconds=later)).astimezone(timezone(timedelta(hours=offset)))
    for later in (0, 1, 3_600_000_000)
    for offset in (0, -5)
]
AMOUNTS = list(map(Decimal, ["120", "120.00", "1.2E+2", "9.9", "9.90", "0", "-0.0", "-5", "120.0000000000000000001"]))
VALUES: dict[str, list[Any]] = {
    "customer": ["ann", "bob", "Smith, Jo", "120"],
    "amount": AMOUNTS,
    "due": TIMES,
    "tags": ["gift", "rush", "bulk"],
    "turn": [0, 1, 2, 10],
    "invoice.total": [*AMOUNTS, None],
    "invoice.day": [date(2026, 2, 1), date(2026, 11, 30), date(2027, 1, 1)],
    "invoice.sent": TIMES,
    "invoice.weights": [0.1, 2.0, 2, 1e21],
    "region": ["eu", "us"],
    "invoice.balance": [*AMOUNTS, None],
    "invoice.currency": ["EUR", "USD"],
    "invoice.reviewer": ["kim", "null", None],
}
TEXTS = ("customer", "tags", "region", "invoice.currency", "invoice.reviewer")
ADDED_IN = {"region": 2, "invoice.balance": 3, "invoice.currency": 3, "invoice.reviewer": 3}
"""The first version with each name that the first one lacks."""
STATUSES: list[Status] = ["RUNNING", "COMPLETED", "EXCEPTION", "HALTED"]
BOUNDS = ("gt", "ge", "lt", "le")


@dataclass
class Inputs:
    customer: str
    amount: Decimal
    due: datetime
    tags: list[str]
    invoice: Invoice
    turn: int
    region: str | None
    """None in the first version."""
    currency: str | None = None
    """None before the third version."""
    reviewer: str | None = None
    has_weights: bool = True
    """False from the fourth version on."""

    @property
    def version(self) -> int:
        return 4 if not self.has_weights else 3 if self.currency else 2 if self.region else 1

    def upgrade(self, version: int) -> None:
        """Gives a run the defaults of a later version."""
        self.region = self.region or ("eu" if version >= 2 else None)
        self.currency = self.currency or ("EUR" if version >= 3 else None)
        self.has_weights = version < 4

    def value_of(self, name: str) -> Any:
        """Returns a value as the latest version that has its name reads it."""
        later = {
            "region": self.region or "eu",
            "invoice.balance": self.invoice.total,
            "invoice.currency": self.currency or "EUR",
            "invoice.reviewer": self.reviewer,
            "invoice.weights": self.invoice.weights if self.has_weights else [],
        }
        return later[name] if name in later else operator.attrgetter(name)(self)

    def argument(self, name: str) -> Any:
        """Returns an input with the classes of its version."""
        if name != "invoice" or self.currency is None:
            return getattr(self, name)
        kept = self.invoice.total, self.invoice.day, self.invoice.sent
        if self.has_weights:
            return third_version.Invoice(*kept, self.invoice.weights, self.currency, self.reviewer)
        return fourth_version.Invoice(*kept, self.currency, self.reviewer)


@dataclass
class ModelRun:
    id: str
    started: datetime
    inputs: Inputs
    status: Status = "RUNNING"
    is_migrated: bool = False


def random_inputs(random: Random, version: int) -> Inputs:
    drawn = {name: random.choice(values) for name, values in VALUES.items()}
    tags, weights = (random.sample(VALUES[name], random.randrange(3)) for name in ("tags", "invoice.weights"))
    invoice = Invoice(drawn["invoice.total"], drawn["invoice.day"], drawn["invoice.sent"], weights)
    region = drawn["region"] if version >= 2 else None
    inputs = Inputs(drawn["customer"], drawn["amount"], drawn["due"], tags, invoice, drawn["turn"], region)
    if version >= 3:
        inputs.currency, inputs.reviewer = drawn["invoice.currency"], drawn["invoice.reviewer"]
    inputs.has_weights = version < 4
    return inputs


def random_filters(random: Random, runs: list[ModelRun]) -> RunFilters:
    version = max(run.inputs.version for run in runs)
    names = [name for name in VALUES if ADDED_IN.get(name, 1) <= version]
    chosen = random.sample(names, random.choice([0, 1, 1, 1, 2, 2, 3]))
    filters = RunFilters(variables={name: _random_filter(random, name) for name in chosen})
    if random.random() < 0.5:
        filters["status"] = random.sample(STATUSES, random.randint(1, 3))
    if random.random() < 0.25:
        filters["earliest"] = random.choice(runs).started
    if random.random() < 0.25:
        filters["latest"] = random.choice(runs).started
    return filters


def _random_filter(random: Random, name: str) -> object:
    values = VALUES[name]
    if name not in TEXTS and random.random() < 0.35:
        limits = [value for value in values if value is not None]
        return Range(**{word: random.choice(limits) for word in random.sample(BOUNDS, random.randint(1, 2))})
    return random.sample(values, 2) if name != "tags" and random.random() < 0.3 else random.choice(values)


def bounds_of(wanted: Range) -> dict[str, object]:
    return {word: getattr(wanted, word) for word in BOUNDS if getattr(wanted, word) is not None}


def scan(runs: list[ModelRun], filters: RunFilters) -> list[ModelRun]:
    """Returns the matching runs, the oldest first."""
    variables = filters.get("variables") or {}
    return [
        run
        for run in sorted(runs, key=lambda run: (run.started, run.id))
        if run.status in (filters.get("status") or STATUSES)
        and (filters.get("earliest") or run.started) <= run.started <= (filters.get("latest") or run.started)
        and all(_matches(run.inputs.value_of(name), wanted) for name, wanted in variables.items())
    ]


def _matches(value: object, wanted: object) -> bool:
    if isinstance(value, list):
        return any(_matches(item, wanted) for item in value)
    if isinstance(wanted, Range):
        bounds = bounds_of(wanted).items()
        return value is not None and all(getattr(operator, word)(value, limit) for word, limit in bounds)
    return value in wanted if isinstance(wanted, list) else value == wanted
