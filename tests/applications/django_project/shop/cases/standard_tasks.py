"""The backend for `django.tasks` does what Django's documentation says of tasks and results (09/E-2532)."""

import itertools
import json
import logging
import threading
from datetime import datetime, timedelta

from asgiref.sync import sync_to_async
from django.db import transaction
from django.tasks import TaskResultStatus, default_task_backend, signals
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist, TaskResultMismatch
from django.test import override_settings
from django.utils import timezone

from littlehorse.config import LHConfig
from littlehorse.django import outbox
from littlehorse.django.task_backend import TaskBackend
from littlehorse.django.testing import TestCase
from littlehorse.durable import deploy
from littlehorse.model import PollTaskRequest
from shop import standard
from shop.models import Order, client, count_orders


class StandardTasks(TestCase):
    def setUp(self):
        logging.disable(logging.ERROR)  # some tasks fail on purpose
        self.addCleanup(logging.disable, logging.NOTSET)

    def finished(self, result, **period):
        self.lh_server.skip(**period)
        result.refresh()
        return result

    def test_a_result_from_its_enqueueing_to_its_end(self):
        result = standard.add.enqueue(2**70, second=1)
        self.assertEqual(standard.add.get_result(result.id), result)
        self.assertEqual((result.status, result.attempts, result.started_at), (TaskResultStatus.READY, 0, None))
        self.assertRaisesRegex(ValueError, "not finished", lambda: result.return_value)
        self.finished(result)
        self.assertEqual((result.status, result.return_value), (TaskResultStatus.SUCCESSFUL, {"sum": 2**70 + 1}))
        self.assertEqual((result.args, result.kwargs, result.attempts, result.errors), ([2**70], {"second": 1}, 1, []))
        times = [result.enqueued_at, result.started_at, result.last_attempted_at, result.finished_at]
        self.assertEqual(times, sorted(times))
        self.assertEqual(default_task_backend.get_result(result.id), result)

    async def test_the_asynchronous_methods(self):
        result = await standard.record.aenqueue("mail")
        await sync_to_async(self.lh_server.skip)()
        await result.arefresh()
        self.assertEqual((result.return_value, await Order.objects.acount()), (None, 1))
        self.assertEqual((await standard.record.aget_result(result.id)).task, standard.record)

    def test_errors(self):
        failed, unstorable = standard.parse.enqueue("{"), standard.return_object.enqueue()
        (error,) = self.finished(failed).errors
        self.assertEqual((failed.status, error.exception_class), (TaskResultStatus.FAILED, json.JSONDecodeError))
        self.assertIn("return json.loads(text)", error.traceback)
        self.assertRaisesRegex(ValueError, "Task failed", lambda: failed.return_value)
        self.assertIs(self.finished(unstorable).errors[0].exception_class, TypeError)
        self.assertRaises(TypeError, standard.add.enqueue, datetime.now())
        self.assertRaises(InvalidTask, standard.add.using, queue_name="unknown")

    def test_results_that_do_not_exist(self):
        other_job, result = outbox.run_task(count_orders), standard.add.enqueue(1)
        for _ in ("in the outbox", "on the server"):
            for id in ("unknown", "", "a/b", other_job):
                self.assertRaises(TaskResultDoesNotExist, default_task_backend.get_result, id)
            self.assertRaises(TaskResultMismatch, standard.parse.get_result, result.id)
            self.lh_server.skip()

    def test_a_cancelled_job_has_failed(self):
        result = self.finished(standard.add.using(run_after=timezone.now() + timedelta(days=1)).enqueue(1))
        client.run(result.id).cancel()
        self.assertEqual((self.finished(result).status, len(result.errors)), (TaskResultStatus.FAILED, 1))

    def test_run_after(self):
        run_after = timezone.now() + timedelta(days=3)
        result = standard.add.using(run_after=run_after).enqueue(1)
        self.assertEqual(self.finished(result, hours=71).status, TaskResultStatus.READY)
        self.assertGreaterEqual(self.finished(result, hours=2).started_at, run_after)
        self.assertEqual(default_task_backend.get_result(result.id).task.run_after, run_after)

    def test_context_and_retries(self):
        result = self.finished(standard.succeed_on_attempt.enqueue(3), minutes=1)
        self.assertEqual(result.return_value, [result.id, "RUNNING", 2])
        self.assertEqual((result.attempts, [error.exception_class for error in result.errors]), (3, [KeyError] * 2))

    def test_a_rollback_enqueues_nothing(self):
        with transaction.atomic():
            result = standard.add.enqueue(1)
            transaction.set_rollback(True)
        self.lh_server.skip()
        self.assertRaises(TaskResultDoesNotExist, result.refresh)

    def test_signals(self):
        seen = []

        def note(signal, sender, task_result):
            seen.append((signal, sender, task_result.status, len(task_result.errors)))

        all_signals = signals.task_enqueued, signals.task_started, signals.task_finished
        for signal in all_signals:
            signal.connect(note)
        self.finished(standard.parse.enqueue("1"))
        self.finished(standard.parse.enqueue("{"))
        statuses = ["READY", "RUNNING", "SUCCESSFUL", "READY", "RUNNING", "FAILED"]
        self.assertEqual(seen, list(zip(all_signals * 2, [TaskBackend] * 6, statuses, [0] * 5 + [1], strict=True)))

    def test_only_the_last_attempt_signals_its_end(self):
        seen = []

        def note(task_result, **_):
            seen.append((task_result.status, [error.exception_class for error in task_result.errors]))

        signals.task_finished.connect(note)
        self.finished(standard.succeed_on_attempt.enqueue(2), minutes=1)
        self.finished(standard.find_order.enqueue(7), minutes=1)
        self.finished(standard.find_order.enqueue("not retried"), minutes=1)
        expected = [("SUCCESSFUL", [KeyError]), ("FAILED", [Order.DoesNotExist] * 3), ("FAILED", [ValueError])]
        self.assertEqual(seen, expected)

    def test_priorities_order_a_queue(self):
        """The queue has no worker until all its tasks are there."""
        backend = {"BACKEND": "littlehorse.django.task_backend.TaskBackend", "QUEUES": ["new", "bulk_mail"]}
        with override_settings(TASKS={"default": backend}):
            queue = default_task_backend.task_of_queue("new")
            deploy(queue)
            results = [standard.record.using(queue_name="new", priority=n).enqueue("") for n in (0, -100, 100, 1)]
            self.lh_server.skip()
            polled = [take_one(queue.name) for _ in results]
        self.assertEqual(polled, [100, 1, 0, -100])

    def test_a_job_cannot_import_other_modules(self):
        details = json.dumps({"backend": "default", "queue_name": "default", "run_after": None})
        job = client.run_task("django-default", "this.s", "[[], {}]", 0, details)
        self.assertEqual(job.wait(30), "ERROR")
        self.assertIn("this is not part of an installed app", job.explain())


def take_one(task_def):
    """Takes the next task of a queue, and returns its priority."""
    request = PollTaskRequest(task_def_id={"name": task_def}, client_id="test")
    with LHConfig() as config:
        ended = threading.Event()
        responses = config.stub().PollTask(itertools.chain([request], iter(ended.wait, True)), timeout=30)
        variables = next(responses).result.variables
        ended.set()
    return next(variable.value.int for variable in variables if variable.var_name == "priority")
