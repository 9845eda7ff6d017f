"""The settings of a shop. Tests choose the database, further apps and the setting LITTLEHORSE by the environment."""

import json
import os

SECRET_KEY = "test"
TIME_ZONE = os.environ.get("SHOP_TIME_ZONE", "UTC")
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["littlehorse.django", "shop", *os.environ.get("SHOP_APPS", "").split()]

if "PGDATABASE" in os.environ:
    _database = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
else:
    _database = {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP_DATABASE"]}
DATABASES = {"default": _database | {"CONN_MAX_AGE": 0}}

LITTLEHORSE = {"HOOKS": ["shop.resources.noting"], "LIFESPAN": "shop.resources.bank"}
LITTLEHORSE |= json.loads(os.environ.get("SHOP_LITTLEHORSE", "{}"))

_backend = "littlehorse.django.task_backend.TaskBackend"
TASKS = {
    "default": {"BACKEND": _backend, "QUEUES": ["default", "bulk_mail"]},
    "patient": {"BACKEND": _backend, "QUEUES": [], "OPTIONS": {"retries": 2, "no_retry": ValueError}},
}
