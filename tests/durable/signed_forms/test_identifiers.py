"""Which values identify the matter of a form."""

from __future__ import annotations

import pytest

from littlehorse.durable.activation.signed_values.identifiers import Rank, mentions_in, rank_of

IDENTIFIERS: dict[Rank | None, dict[str, object]] = {
    Rank.INVOICE: {"invoice": 1, "invoice.number": "7", "row.invoiceNo": 7, "approval.invoice_id": 7},
    Rank.ORDER: {"order": "A7", "invoice.order_id": 7, "purchase_order.id": 7},
    Rank.OTHER: {"id": 1, "number": 4711, "shipment_id": 7, "item.reference": "a b", "rechnung": "R-2027/7"},
    Rank.PARTY: {"supplier": "Acme Ltd", "invoice.supplier.name": "Acme", "customer_id": 7},
    None: {
        "euros": 900, "invoice.amount": "900.00", "invoice_total": 900, "betrag": 900, "number": 2, "level": "L-2",
        "invoice": "Acme, 900 euros", "order": True, "step.order": 2, "approver.id": 7, "role": "director",
        "account_number": 4711, "konto": "DE02120300000000202051", "cost_center": "CC-7", "due": "2027-01-09",
        "comment": "Too much", "supplier": "",
    },
}  # fmt: skip


@pytest.mark.parametrize("rank", IDENTIFIERS)
def test_names_say_what_a_value_identifies(rank: Rank | None) -> None:
    """06/E-9125."""
    for path, value in IDENTIFIERS[rank].items():
        assert rank_of(tuple(path.split(".")), value) is rank, path


def test_notes_identify_by_numbers_that_are_no_amounts() -> None:
    """06/E-9125."""
    text = "Approve invoice 7, Order #A8 and (INV-9). Level 2: invoice 900 EUR, invoice 9.50, invoice: 800, ann 3"
    assert list(mentions_in(text)) == [(("invoice",), "7"), (("order",), "A8"), (("code",), "INV-9")]
