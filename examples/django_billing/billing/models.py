"""Customers and their invoices."""

import uuid

from django.db import models


class Customer(models.Model):
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    email = models.EmailField(unique=True)
    status = models.CharField(max_length=20, default="trial")

    @property
    def subscription_key(self) -> str:
        """The key of the run that bills this customer."""
        return f"subscription-{self.id}"


class Invoice(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="invoices")
    date = models.DateField()
    cents = models.IntegerField()
    receipt = models.CharField(max_length=200, blank=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["customer", "date"], name="one_invoice_per_day")]
