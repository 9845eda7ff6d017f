"""The outbox in Django's transactions, and test cases with workers."""

import contextlib
from datetime import timedelta
from io import StringIO
from unittest import mock

import django.test
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import connection, transaction
from django.test.utils import CaptureQueriesContext
from django.utils import timezone

from littlehorse.django import outbox, testing
from littlehorse.django.models import OutboxRow
from littlehorse.durable import Schedule, deploy, workflow
from littlehorse.outbox.delivery import Delivery
from littlehorse.outbox.sender import Sender
from shop.models import Order, client, count_orders
from shop.tasks import orders, queries
from shop.workflows import collect, label, sign_up


def notes():
    return sorted(Order.objects.values_list("note", flat=True))


@contextlib.contextmanager
def rolled_back():
    with contextlib.suppress(InterruptedError), transaction.atomic():
        yield
        raise InterruptedError


class WithWorkers(testing.TestCase):
    """09/E-2531."""

    def test_tasks_see_the_rows_of_the_test(self):
        Order.objects.create(note="uncommitted")
        key = outbox.run_task(count_orders)
        self.lh_server.skip()
        self.assertEqual(client.run(key).result(timeout=0), 1)

    def test_the_on_commit_of_a_task_fires_once(self):
        with self.captureOnCommitCallbacks() as left:
            transaction.on_commit(self.fail)
            outbox.run_task(orders.record_on_commit, "thread")
            outbox.run_task(orders.record_on_commit_in_loop, "loop")
            self.lh_server.skip()
        self.assertEqual((notes(), left), (["loop", "thread"], [self.fail]))

    def test_a_schedule_has_the_zone_of_the_project(self):
        """07/E-3210."""
        self.assertEqual(Schedule("nightly", "0 3 * * *").to_message().time_zone, timezone.get_default_timezone_name())

    def test_the_methods_of_celery_show_our_spelling(self):
        """09/E-3250."""
        self.assertRaisesMessage(AttributeError, "client.run_task(record, ...)", lambda: orders.record.delay("a"))
        self.assertRaisesMessage(AttributeError, "client.workflow(collect, delay=60)", lambda: collect.apply_async())
        self.assertFalse(hasattr(mock.create_autospec(orders.record), "delay"))

    def test_a_query_set_arrives_as_a_list(self):
        Order.objects.create(note="listed")
        self.assertEqual(client.run_task(queries.all_notes).result(timeout=30), ["listed"])

    def test_parallel_tasks_of_both_kinds(self):
        key = outbox.start(collect, 5)
        for note in "abcde":
            outbox.run(key).send_event("noted", note)
        self.lh_server.skip()
        self.assertEqual(client.run(key).result(timeout=0), list("abcde"))
        self.assertEqual("".join(notes()), "aabbccddee")

    def test_a_task_writes_to_the_outbox_at_the_time_of_the_server(self):
        """09/E-2504."""
        began = timezone.now()
        outbox.task(orders.record_later, delay=timedelta(days=1))("late")
        self.lh_server.skip(days=2)
        self.assertAlmostEqual(Order.objects.get().created, began + timedelta(hours=25), delta=timedelta(minutes=5))
        self.assertGreaterEqual(timezone.now(), began + timedelta(days=2))

    def test_atomic_above_a_task_surrounds_it(self):
        """09/E-2501."""
        key = outbox.run_task(orders.record_and_fail, "undone")
        with self.assertLogs("littlehorse"):
            self.lh_server.skip()
        self.assertEqual((client.run(key).status(), notes()), ("ERROR", []))

    def test_hooks_and_lifespan_of_the_settings(self):
        job = client.run_task(orders.surroundings)
        self.assertEqual(job.result(timeout=30), ["the bank", "surroundings"])

    def test_a_patch_inside_a_test(self):
        with mock.patch("shop.workflows.record") as record:
            outbox.start(sign_up, "mocked")
            self.lh_server.skip()
        outbox.start(sign_up, "real")
        self.lh_server.skip()
        record.assert_awaited_once_with("mocked")
        self.assertEqual(notes(), ["real"])


class WithPatchedHelpers(testing.TestCase):
    """09/E-2531."""

    def labelled(self):
        key = outbox.start(label, "tea")
        self.lh_server.skip()
        return client.run(key).result(timeout=30)

    @mock.patch("shop.workflows.prefix", return_value="mocked ")
    def test_a_decorator(self, prefix):
        self.assertEqual(client.start(label, "tea").result(timeout=30), "mocked tea")
        prefix.assert_called_with()

    def test_a_block(self):
        with mock.patch("shop.workflows.prefix", return_value="mocked "):
            self.assertEqual(self.labelled(), "mocked tea")
        self.assertEqual(self.labelled(), "real tea")


class WithHelpersPatchedInSetUp(testing.TestCase):
    def setUp(self):
        self.enterContext(mock.patch("shop.workflows.prefix", return_value="other "))

    def test_a_start_without_the_outbox(self):
        self.assertEqual(client.start(label, "tea").result(timeout=30), "other tea")


class AfterCommits(django.test.TransactionTestCase):
    """09/E-2521: with a server, but without workers that would send the rows."""

    def setUp(self):
        server = testing._server_of_process()
        self.enterContext(server.redirect_clients())
        server.forget_everything()
        deploy(sign_up)

    def started(self):
        return sorted(run.id for run in client.runs(sign_up))

    def test_only_committed_starts_are_sent(self):
        with rolled_back():
            outbox.start(sign_up, "", key="undone")
        with transaction.atomic():
            outbox.start(sign_up, "", key="kept")
            with rolled_back():
                outbox.start(sign_up, "", key="savepoint")
            self.assertEqual(self.started(), [])
        outbox.start(sign_up, "", key="without-transaction")
        self.assertEqual((self.started(), OutboxRow.objects.count()), (["kept", "without-transaction"], 0))

    def test_the_rows_of_a_transaction_are_sent_together(self):
        with mock.patch("littlehorse.outbox.delivery.AFTER_COMMIT_SECONDS", 60):
            # The deadline of each call is fixed when the connections are created.
            self.enterContext(mock.patch("littlehorse.django.transactions.delivery", return_value=Delivery()))
            queries = self.enterContext(CaptureQueriesContext(connection))
            with transaction.atomic():
                for _ in range(250):
                    outbox.start(sign_up, "")
        self.assertEqual(sum(query["sql"].startswith("DELETE") for query in queries), 3)
        self.assertEqual(len(self.started()), 250)

    def test_refused_rows_are_listed_sent_and_discarded(self):
        """09/E-2523."""

        @workflow
        async def late() -> None: ...

        def command(*words):
            call_command("lh_outbox", *words, stdout=output)

        with self.assertLogs("littlehorse.outbox", "ERROR"), transaction.atomic():
            outbox.start(late, key="late")
            outbox.workflow("never")()
        output = StringIO()
        self.assertRaisesRegex(CommandError, "Refused rows: 2", command)
        self.assertRegex(
            output.getvalue(), r"0 waiting, 2 refused\n +\d+  workflow 'late' for the key 'late'\n +NotFound"
        )
        self.assertRaisesRegex(CommandError, "no row 0", command, "--discard", "0")
        deploy(late)
        command("--send", "--discard", str(OutboxRow.objects.latest("id").id))
        self.assertEqual((client.run("late").wait(30), OutboxRow.objects.count()), ("COMPLETED", 0))


class WithoutServer(django.test.TransactionTestCase):
    def test_nothing_reaches_the_server_of_the_settings(self):
        """09/E-2531."""
        with mock.patch.object(Sender, "send") as send:
            outbox.start(sign_up, "", key="held")
        send.assert_not_called()
        self.assertEqual(str(OutboxRow.objects.get()), "workflow 'sign-up' for the key 'held'")

    def test_a_database_that_no_worker_reads_is_refused(self):
        self.assertRaisesRegex(ImproperlyConfigured, "OUTBOX_DATABASES", outbox.using, "other")

    def test_the_migration_matches_the_model(self):
        call_command("makemigrations", "littlehorse", "--check", "--dry-run", verbosity=0)
