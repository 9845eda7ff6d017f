"""Defines the order as applications have it: with validators, bounds, enums and times."""

import enum
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Annotated, Literal, Self
from uuid import UUID

from pydantic import BaseModel, Field, field_validator, model_validator


class Shipping(enum.StrEnum):
    """The way in which an order is delivered."""

    STANDARD = "standard"
    EXPRESS = "express"


class Line(BaseModel):
    """A line of an order."""

    sku: Annotated[str, Field(min_length=1, max_length=40, pattern=r"^[a-z0-9-]+$")]
    quantity: Annotated[int, Field(gt=0, le=1000)]
    price: Annotated[Decimal, Field(ge=0, decimal_places=2)]


class Address(BaseModel):
    """The destination of an order."""

    street: str
    city: str
    country: Literal["DE", "FR", "NL"]


class Order(BaseModel):
    """The input of the real order. The fields that the plain one lacks have the same values in every run."""

    number: Annotated[int, Field(ge=0)]
    customer: str
    lines: Annotated[list[Line], Field(min_length=1)]
    discount: Annotated[Decimal, Field(ge=0, lt=1)]
    cart: UUID = UUID(int=7)
    address: Address = Address(street="Hauptstraße 1", city="Berlin", country="DE")
    shipping: Shipping = Shipping.EXPRESS
    placed: datetime = datetime(2026, 5, 4, 12, 30, tzinfo=UTC)
    deliver_by: date = date(2026, 5, 8)
    note: str | None = None

    @field_validator("customer")
    @classmethod
    def _normalize_customer(cls, customer: str) -> str:
        if "@" not in customer:
            raise ValueError("a customer is an e-mail address")
        return customer.lower()

    @model_validator(mode="after")
    def _check_dates(self) -> Self:
        if self.deliver_by < self.placed.date():
            raise ValueError("an order is delivered after it is placed")
        return self
