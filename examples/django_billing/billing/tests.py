"""Tests the subscription from its pages, on a server whose clock skips weeks. Run `python manage.py test`."""

from unittest import mock

from django.core import mail
from django.utils import timezone

from billing.models import Customer, Invoice
from billing.tasks import CardDeclined
from littlehorse.django.testing import TestCase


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
