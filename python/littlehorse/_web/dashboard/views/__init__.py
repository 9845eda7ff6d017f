"""Provides the data of each page, in one module per page, from calls of the contract.

A view is a function that takes a server client and a query, and returns JSON data. A new view needs an entry in
`_VIEWS`.
"""

from __future__ import annotations

from littlehorse._web.dashboard import conversation, diagram, forms
from littlehorse._web.dashboard.gaps import View, with_gaps
from littlehorse._web.dashboard.search import find, suggestions
from littlehorse._web.dashboard.views import (
    access,
    calls,
    colleague,
    compare,
    compare_versions,
    definitions,
    events,
    history,
    holds,
    inbox,
    notifications,
    numbers,
    overview,
    people,
    repairs,
    run,
    run_history,
    runs,
    saved_views,
    servers,
    signature_export,
    steps,
    tasks,
    workflows,
)

_VIEWS: dict[str, View] = {
    "history": history.view,
    "notifications": notifications.view,
    "saved-views": saved_views.view,
    "now": overview.view,
    "runs": runs.view,
    "run": run.view,
    "calls": calls.view,
    "log": calls.view_log,
    "step": run.view_step,
    "moment": run_history.view_moment,
    "holds": holds.view,
    "signature-export": signature_export.view,
    "signatures": run_history.view_signatures,
    "text": run.view_text,
    "diagram": diagram.view,
    "inputs": run.view_inputs,
    "start-form": forms.view_start_form,
    "event-form": forms.view_event_form,
    "compare": compare.view,
    "compare-versions": compare_versions.view,
    "repairs": repairs.view,
    "repair": repairs.view_one,
    "repair-plan": repairs.view_plan,
    "workflows": workflows.view,
    "workflow": workflows.view_one,
    "conversation": conversation.view,
    "steps": steps.view,
    "tasks": tasks.view,
    "servers": servers.view,
    "release": servers.view_release,
    "events": events.view,
    "me": inbox.view_profile,
    "inbox": inbox.view,
    "piece-of-work": inbox.view_one,
    "colleague": colleague.view,
    "person": people.view_person,
    "people": people.view_people,
    "cases": people.view_cases,
    "definitions": definitions.view,
    "definition": definitions.view_one,
    "numbers": numbers.view,
    "access": access.view,
    "tenants": access.view_tenants,
    "suggestions": suggestions.view,
    "find": find.view,
}
VIEWS = {name: with_gaps(view) for name, view in _VIEWS.items()}
