"""A record keeps the value of a renamed field, also where only its type notes name its class."""

from __future__ import annotations

import sys
from dataclasses import field, make_dataclass
from decimal import Decimal
from typing import Any

import pytest
from pydantic import AliasChoices, Field, create_model

from littlehorse._values.boundaries import Boundary
from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.sending import Sender

Price: Any = None


def as_dataclass(name: str, former: str | None) -> type:
    metadata = {"formerly": former} if former else {}
    return make_dataclass("Price", [(name, Decimal, field(default=Decimal(0), metadata=metadata))], module=__name__)


def as_model(name: str, former: str | None) -> type:
    declared = Field(Decimal(0), validation_alias=AliasChoices(name, former)) if former else Decimal(0)
    return create_model("Price", __module__=__name__, **{name: (Decimal, declared)})


@pytest.mark.parametrize("release", [as_dataclass, as_model])
def test_a_record_without_an_annotation_follows_its_alias(release: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.modules[__name__], "Price", release("cents", None))
    sent = Sender(Any, "it", Boundary.TASK_RESULT).send({"prices": [Price(cents=Decimal("9.90"))]})
    monkeypatch.setattr(sys.modules[__name__], "Price", release("amount", "cents"))
    [price] = converter_for(Any).read_in_workflow(sent)["prices"]
    assert (type(price), vars(price)) == (Price, {"amount": Decimal("9.90")})
