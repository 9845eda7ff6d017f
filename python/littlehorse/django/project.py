"""The source that stands for a whole Django project in `lh work`, `lh deploy` and `lh dev`.

Importing it sets Django up by DJANGO_SETTINGS_MODULE, and makes the definitions of all apps variables of this module.
"""

import django

from littlehorse.django import discovery, processes, workers

django.setup()
processes.set_up_django_before_tasks()

_program = discovery.discover()
globals().update(_program.values)

_installed_applications = discovery.installed_applications()
TASKS = _program.listed
TASK_HOOKS = workers.hooks()
TASK_LIFESPAN = workers.lifespan
