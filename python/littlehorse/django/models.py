"""Defines the table of the outbox."""

from django.db import models


class OutboxRow(models.Model):
    """A start or an event that has not been sent yet. `littlehorse.outbox.delivery` explains the columns."""

    id = models.BigAutoField(primary_key=True)
    stream = models.CharField(max_length=32, db_index=True)
    title = models.CharField(max_length=255)
    message = models.TextField()
    due_ms = models.BigIntegerField(db_index=True)
    refusals = models.IntegerField(default=0)
    error = models.TextField(default="", blank=True)

    class Meta:
        db_table = "littlehorse_outbox"
        default_permissions = ()

    def __str__(self) -> str:
        return str(self.title)
