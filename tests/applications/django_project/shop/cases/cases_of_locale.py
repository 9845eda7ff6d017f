"""Workflows with an active language or time zone do what they do as plain Python (09/E-2533)."""

import asyncio
from datetime import UTC, datetime

from asgiref.sync import async_to_sync
from django.test import override_settings
from django.utils import timezone, translation
from django.utils.html import format_html
from django.utils.text import format_lazy
from django.utils.translation import gettext, gettext_lazy, ngettext_lazy

from littlehorse.django import outbox
from littlehorse.django.testing import TestCase
from littlehorse.durable import task, workflow
from shop.models import client

FIRST_MONTH = gettext_lazy("January")


@task
def echo(text: str) -> str:
    assert type(text) is str
    return text


@task
def render(name: str) -> str:
    return format_html("<b>{}</b>", name)


@task
def month() -> str:
    return gettext_lazy("May")


async def remind_in(language: str | None) -> list[str]:
    with translation.override(language):
        return [await echo(gettext("January")), await echo(gettext("February")), await echo(FIRST_MONTH)]


@workflow
async def remind_all() -> list[str]:
    branches = await asyncio.gather(remind_in("de"), remind_in("fr"), remind_in(None))
    return [*(text for branch in branches for text in branch), await echo(gettext("March"))]


@workflow
async def activate_for_good() -> list[str]:
    translation.activate("de")
    timezone.activate("Asia/Tokyo")
    texts = [await echo("")]
    with timezone.override("America/Lima"):
        await echo("")
        texts.append(f"{timezone.localtime(datetime(2030, 1, 1, tzinfo=UTC)):%H}")
    texts += [await echo(gettext("May")), timezone.get_current_timezone_name()]
    translation.deactivate()
    timezone.deactivate()
    return [*texts, await echo(""), gettext("May"), timezone.get_current_timezone_name()]


@workflow
async def hold_lazy_strings() -> list[str]:
    subject = format_lazy("{}!", gettext_lazy("March"))
    size = ngettext_lazy("%(size)d byte", "%(size)d bytes", "size")
    markup = await render("<")
    with translation.override("de"):
        return [
            await echo(subject),
            await echo(format_html("{}", markup)),
            await month(),
            str(subject),
            size % {"size": 2},
        ]


class Locales(TestCase):
    def assert_result(self, function, expected):
        keys = [outbox.start(function) for _ in range(2)]
        self.lh_server.skip()
        self.assertEqual([client.run(key).result(timeout=0) for key in keys], [expected] * 2)

    def test_each_branch_keeps_its_language(self):
        expected = ["Januar", "Februar", "Januar", "janvier", "février", "janvier", "January", "February", "January"]
        self.assertEqual(async_to_sync(remind_all.function)(), [*expected, "March"])
        self.assert_result(remind_all, [*expected, "March"])
        with override_settings(LANGUAGE_CODE="en-gb"):  # Django then forgets the active languages
            self.assert_result(remind_all, [*expected, "March"])

    def test_activations_last_until_they_are_undone(self):
        self.assert_result(activate_for_good, ["", "19", "Mai", "Asia/Tokyo", "", "May", "UTC"])

    def test_lazy_strings_stay_lazy_until_they_are_passed(self):
        self.assert_result(hold_lazy_strings, ["März!", "&lt;b&gt;&amp;lt;&lt;/b&gt;", "May", "März!", "2 Bytes"])

    def test_a_caller_passes_its_own_translation(self):
        with translation.override("de"):
            key = outbox.run_task(echo, FIRST_MONTH)
        self.lh_server.skip()
        self.assertEqual(client.run(key).result(timeout=0), "Januar")
