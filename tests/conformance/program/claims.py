"""The value that every row carries. `releases.py` edits this file to make a second release."""

from datetime import datetime
from decimal import Decimal

from pydantic import AliasChoices, BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

__all__ = ["SEARCHABLE", "AliasChoices", "Claim", "Field"]

SEARCHABLE = [
    "claim.number",
    "claim.customer",
    "claim.amount",
    "claim.filedAt",
    "claim.visitAt",
    "claim.adjuster",
    "claim.broker",
]


class Claim(BaseModel):
    """An insurance claim, with the aliases that the manual recommends for Java."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, serialize_by_alias=True)

    number: str
    customer: str
    amount: Decimal
    filed_at: datetime
    visit_at: datetime
    adjuster: str | None
    report: str
    scan: bytes
    broker: str = "nobody"
    fee: int = 0
