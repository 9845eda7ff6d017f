"""Tests the subscription from its pages, on a server whose clock skips weeks. Run `python manage.py test`."""

from datetime import timedelta
from unittest import mock

from django import test
from django.core import mail
from django.db import transaction
from django.utils import timezone

from billing import tasks
from billing.models import Customer, Invoice
from billing.tasks import CardDeclined
from billing.workflows import subscription
from littlehorse.django.testing import TestCase
from littlehorse.testing import explore


class SubscriptionTests(TestCase):
    def setUp(self):
        self.client.post("/sign-up/", {"email": "ada@example.com"})
        self.customer = Customer.objects.get()

    def status(self):
        self.customer.refresh_from_db()
        return self.customer.status

    def test_a_customer_is_welcomed_once(self):
        self.client.post("/sign-up/", {"email": "ada@example.com"})
        self.lh_server.skip()
        self.assertEqual([message.subject for message in mail.outbox], ["Welcome to your trial"])

    def test_invoices_follow_the_trial(self):
        self.lh_server.skip(days=13)
        self.assertEqual((self.status(), Invoice.objects.count()), ("trial", 0))
        self.lh_server.skip(days=32)
        self.assertEqual((self.status(), Invoice.objects.exclude(receipt="").count()), ("paying", 2))
        self.assertLessEqual((timezone.localdate() - Invoice.objects.latest("date").date).days, 2)

    def test_a_cancelled_trial_is_free(self):
        self.lh_server.skip(days=3)
        self.client.post(f"/cancel/{self.customer.id}/")
        self.lh_server.skip(days=60)
        self.assertEqual((self.status(), Invoice.objects.count()), ("cancelled", 0))

    @mock.patch("billing.workflows.charge", side_effect=CardDeclined)
    def test_a_declined_card_is_tried_for_three_days(self, charge):
        self.lh_server.skip(days=20)
        self.assertEqual(self.status(), "unpaid")
        self.assertEqual(charge.await_args_list, [mock.call(Invoice.objects.get().id)] * 3)


class StoryTests(test.TestCase):
    @explore(faults=1)
    def test_a_month_has_one_invoice_and_one_payment(self, world):
        with transaction.atomic():
            customer = Customer.objects.create(email="ada@example.com")
            world.allow(tasks)
            world.may_raise(tasks.charge, CardDeclined())
            world.send_event("cancel", after=timedelta(days=20))
            run = world.start(subscription, customer.id)
            world.skip(days=30)
            counts = [Invoice.objects.count(), len({effect.key for effect in world.done(tasks.charge)})]
            self.assertIn(counts, [[0, 0], [1, 0], [1, 1]] if run.is_cancelled else [[1, 1]])
            transaction.set_rollback(True)  # each scenario begins with an empty database
