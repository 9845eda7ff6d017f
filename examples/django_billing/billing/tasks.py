"""The steps that change something. Each can be repeated safely, so each has retries."""

from datetime import date
from uuid import UUID

from django.core.mail import send_mail

from billing.models import Customer, Invoice
from littlehorse.durable import CONTEXT, task
from littlehorse.worker import WorkerContext

PRICE_CENTS = 900


class CardDeclined(Exception):
    """The bank has refused a payment."""


@task(retries=5)
def notify(customer_id: UUID, subject: str) -> None:
    send_mail(subject, "", "billing@example.com", [Customer.objects.get(id=customer_id).email])


@task(retries=5)
def create_invoice(customer_id: UUID, day: date) -> int:
    invoice, _ = Invoice.objects.get_or_create(customer_id=customer_id, date=day, defaults={"cents": PRICE_CENTS})
    return invoice.id


@task(retries=5, no_retry=CardDeclined)
def charge(invoice_id: int, context: WorkerContext = CONTEXT) -> None:
    # Call your bank here, and give it this key, so that a retry does not charge twice.
    Invoice.objects.filter(id=invoice_id).update(receipt=context.unique_idempotency_key)


@task(retries=5)
def set_status(customer_id: UUID, status: str) -> None:
    Customer.objects.filter(id=customer_id).update(status=status)
