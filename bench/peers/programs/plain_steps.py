"""Defines the steps of the order as plain functions, which every system calls in threads."""

from decimal import Decimal

from bench.peers.programs.business import Order


def reserve(order: Order) -> str:
    """Reserves the goods."""
    return f"reservation-{order.number}"


def release(reservation: str) -> None:
    """Compensates `reserve`."""


def charge(customer: str, amount: Decimal) -> str:
    """Takes the payment."""
    return f"receipt of {amount:.2f} for {customer}"


def ship(order: Order, reservation: str) -> str:
    """Returns a tracking number."""
    return f"parcel-{order.number}"


def send_mail(customer: str, receipt: str) -> None:
    """Sends the receipt."""


def book(number: int, amount: Decimal) -> str:
    """Enters the sale in the ledger."""
    return f"entry-{number}"
