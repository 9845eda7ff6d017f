"""Executes each authentic delivery once. The server decides what is a repetition, so the web process keeps no state.

A start or an event has an id that is derived from the delivery, and the server accepts each id once, as long as the run
or the event is stored.
"""

from __future__ import annotations

import asyncio
import hashlib
import time
from functools import lru_cache
from pathlib import Path
from typing import Any

from starlette.responses import Response

from littlehorse._process.loggers import logger_of
from littlehorse._values.converter import ValueMismatch
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.bodies import parse_json, process
from littlehorse._web.api.connection import CallerConnection, Metadata
from littlehorse._web.api.events import send_to_key
from littlehorse._web.api.interfaces import WorkflowInterface, fetch_event
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response
from littlehorse._web.api.starts import start_once
from littlehorse._web.settings.signatures import SignatureError
from littlehorse._web.settings.webhooks import MISSING, Rule, Webhook, find, load_webhooks
from littlehorse.client.errors import InvalidRequest, NotAllowed, NotFound
from littlehorse.client_interceptors import OAuthCredentialsProvider
from littlehorse.exceptions import OAuthException
from littlehorse.model import RunWfRequest, WfRun

logger = logger_of(__name__)

RETENTION_SECONDS_MIN = 3600
"""Least time for which a run or an event must be stored. It covers every replay of a signed time, and the first
retries of a sender whose response was lost."""

RELOAD_SECONDS = 1
"""How often the file and its secrets are read at most, so that they can be replaced without a restart."""

_Outcome = dict[str, Any]


class _SetupError(Exception):
    """The webhook cannot work until an operator changes something. The sender should repeat the delivery."""


@lru_cache(maxsize=1)
def _load(file: Path, period: int) -> dict[str, Webhook] | None:
    """Reads the webhooks; None if that fails. `period` only serves as a cache key, so that the cache expires."""
    try:
        return load_webhooks(file)
    except ValueError as error:
        logger.error("No inbound webhook works: %s", error)
        return None


def _find_webhook(call: Call) -> Webhook:
    file = call.services.webhooks
    webhooks = {} if file is None else _load(file, int(time.monotonic() // RELOAD_SECONDS))
    if webhooks is None:
        raise Problem(503, "The definitions of the webhooks cannot be read; the log of the web process has the cause")
    if call.path["webhook"] not in webhooks:
        raise Problem(404, f"There is no webhook {call.path['webhook']!r}")
    return webhooks[call.path["webhook"]]


async def _receive(call: Call) -> Response:
    webhook, headers = _find_webhook(call), call.request.headers
    provider = webhook.provider
    try:
        provider.verify(headers, call.body, webhook.keys, time.time())
    except SignatureError as error:
        raise Problem(401, str(error), {"WWW-Authenticate": "Signature"}) from error
    text = await process(call.body, lambda: provider.json_in(call.body))
    payload = await process(call.body, lambda: parse_json(text))
    try:
        delivery = provider.delivery_id(headers, text, payload)
    except ValueError as error:
        raise Problem(422, str(error)) from error
    rule = next((rule for rule in webhook.rules if rule.matches(payload)), None)
    if rule is None or provider.is_ping(payload):
        return json_response({"outcome": "ignored"})
    try:
        return json_response(await _execute(call, webhook, rule, delivery, payload))
    except (ValueMismatch, InvalidRequest) as error:
        # Only the sender gets the cause: the server's message may quote a value.
        logger.warning("Delivery %r of webhook %s does not fit its rule, and was refused", delivery, webhook.name)
        raise Problem(422, f"The payload does not fit {rule.workflow or rule.event}: {error}") from error
    except (_SetupError, NotAllowed, NotFound, OAuthException) as error:
        logger.warning("Webhook %s cannot execute delivery %r: %s", webhook.name, delivery, error)
        raise Problem(503, f"The webhook is not set up correctly: {error}") from error


async def _execute(call: Call, webhook: Webhook, rule: Rule, delivery: str, payload: Any) -> _Outcome:
    connection = call.services.connect(await _credentials(webhook), webhook.tenant)
    # The name separates the ids of senders. This id must be the same in every release.
    digest = hashlib.sha256(f"{webhook.name} {delivery}".encode(errors="surrogatepass")).hexdigest()
    if rule.event:
        return await _send(call, connection, rule, digest[:32], payload)
    return await _start(call, connection, rule, f"{webhook.name}-{digest[:32]}", payload)


async def _start(call: Call, connection: CallerConnection, rule: Rule, id: str, payload: Any) -> _Outcome:
    found = {name: find(payload, pointer) for name, pointer in rule.inputs.items()}
    given = {name: value for name, value in found.items() if value is not MISSING}

    async def start(workflow: WorkflowInterface) -> bool:
        _require_retention(f"runs of {rule.workflow}", workflow.retention_seconds)
        inputs = await process(call.body, lambda: workflow.read_payload(given))
        request = RunWfRequest(wf_spec_name=rule.workflow, id=id, variables=inputs)
        return isinstance(await start_once(connection.with_metadata(call.trace_context), request), WfRun)

    is_new = await call.services.workflows.use(connection, rule.workflow, start)
    return {"outcome": "started" if is_new else "duplicate", "run": id}


async def _send(call: Call, connection: CallerConnection, rule: Rule, id: str, payload: Any) -> _Outcome:
    key = find(payload, rule.key)
    content = None if rule.content is None else find(payload, rule.content)
    if type(key) not in (str, int) or not str(key).isprintable():
        raise ValueMismatch(f"it has no text or whole number at {rule.key}")
    if content is MISSING:
        raise ValueMismatch(f"it has nothing at {rule.content}")
    event = await fetch_event(connection, rule.event)
    config = event.definition.correlated_event_config
    if not event.definition.HasField("correlated_event_config"):
        raise _SetupError(f"no workflow waits for the event {rule.event} with a key")
    seconds = config.ttl_seconds if config.HasField("ttl_seconds") else None
    _require_retention(f"events {rule.event}", 0 if config.delete_after_first_correlation else seconds)
    value = await process(call.body, lambda: event.read_content(content, drops_unknown=True))
    sent, is_dropped = await send_to_key(connection, rule.event, str(key), value, id, by_id=True)
    if is_dropped:
        raise Problem(409, f"This key of {rule.event} takes only one event, and already has one with other content")
    return {"outcome": "sent" if sent else "duplicate"}


def _require_retention(what: str, seconds: int | None) -> None:
    if seconds is not None and seconds < RETENTION_SECONDS_MIN:
        raise _SetupError(
            f"{what} are deleted after {seconds} s, and a repeated delivery would then be executed again: "
            f"keep them for at least {RETENTION_SECONDS_MIN} s"
        )


@lru_cache(maxsize=64)
def _token_source(client: tuple[str, ...]) -> OAuthCredentialsProvider:
    return OAuthCredentialsProvider(*client)


async def _credentials(webhook: Webhook) -> Metadata:
    token = webhook.token
    if webhook.client is not None:
        token = (await asyncio.to_thread(_token_source(webhook.client).access_token)).token
    return (("authorization", f"Bearer {token}"),) if token else ()


_OUTCOME = {"type": "string", "enum": ["started", "sent", "duplicate", "ignored"]}

OPERATIONS = [
    Operation(
        "POST",
        "/webhooks/{webhook}",
        "receive_webhook",
        "Deliver a request with the signature of Standard Webhooks, GitHub or Stripe",
        _receive,
        {200: ("The delivery need not be repeated", schemas.object_of({"outcome": _OUTCOME}, {"run": schemas.TEXT}))},
        body={},
        is_signed=True,
    )
]
