"""Defines the app, which gives its settings to all clients and workers of the process."""

from __future__ import annotations

from typing import Any

from django.apps import AppConfig
from django.conf import settings

from littlehorse._connection.client_settings import set_program_defaults
from littlehorse.django.conf import project_settings
from littlehorse.durable import schedule
from littlehorse.durable.applications import application_of, extend_application


class LittleHorseConfig(AppConfig):
    """The app "littlehorse.django"."""

    name = "littlehorse.django"
    label = "littlehorse"
    verbose_name = "LittleHorse"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # Not in `ready`, which comes after the import of models that may create a client.
        set_program_defaults(project_settings().connection, "the setting LITTLEHORSE")
        schedule.default_time_zone = settings.TIME_ZONE or ""
        # The apps that name no application belong to that of the settings (09/E-4230).
        name = application_of(settings.SETTINGS_MODULE or "")
        packages = [entry.partition(".apps.")[0] for entry in settings.INSTALLED_APPS]
        for module in (*packages, *project_settings().modules):
            extend_application(name, module)
