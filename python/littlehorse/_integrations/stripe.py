"""Registers the objects of Stripe's API. They arrive without their key, and use that of the receiving program."""

from __future__ import annotations

import json
from typing import Any

import stripe

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding
from littlehorse._values.registry.hooks import Hooks

_CREDENTIALS = ("api_key", "headers")


def _data(answer: stripe.StripeObject) -> dict[str, Any]:
    if isinstance(answer, dict):  # as in earlier releases, whose `to_dict` is deprecated and shallow
        return dict(json.loads(json.dumps(answer)))
    return answer.to_dict()


def _request_details(answer: stripe.StripeObject) -> dict[str, Any] | None:
    """Returns what further requests need: the connected account, and the filters for the next page of a list."""
    parameters = answer._retrieve_params if hasattr(answer, "auto_paging_iter") else {}
    filters = {name: value for name, value in parameters.items() if name not in _CREDENTIALS}
    return {"account": answer.stripe_account, "filters": filters} if answer.stripe_account or filters else None


def _answer(data: dict[str, Any], details: dict[str, Any] | None = None) -> Any:
    """Stripe chooses the class by the field `object`, from its own table."""
    details = details or {}
    return stripe.convert_to_stripe_object(
        data,
        stripe_account=details.get("account"),
        params=details.get("filters"),
        api_mode="V2" if str(data.get("object")).startswith("v2.") else "V1",
    )


def _error_attributes(value: object) -> dict[str, object] | None:
    """Returns a part of the answer, which the exception has as JSON anyway."""
    if not isinstance(value, stripe.StripeObject):
        return None
    return {name: value[name] for name in _data(value)}


HOOKS = Hooks(error_attributes=_error_attributes)
add_encoding(
    TypeEncoding(
        "stripe.StripeObject",
        stripe.StripeObject,
        _data,
        _answer,
        dict[str, Any],
        _request_details,
        serves_exceptions=False,
    )
)
