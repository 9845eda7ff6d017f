"""Each authentic delivery has its effect once. The signatures come from the providers' libraries and documents."""

import hmac
import json
import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import httpx
import pytest
import standardwebhooks
import stripe

from littlehorse._web.settings.signatures import PROVIDERS, SignatureError
from littlehorse._web.settings.webhooks import load_webhooks
from littlehorse.durable import deploy
from tests.docs.pages import blocks
from tests.support.driver import ServerProcess, eventually
from tests.web.api.conftest import client_of, config_of, ok, problem, serving
from tests.web.api.workflows import ORDER, checkout, invoice

GITHUB_SECRET = "It's a Secret to Everybody"
STANDARD_SECRET, OLD_SECRET = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "whsec_b2xkIHNlY3JldCBvZiB0aGUgc2hvcA=="
STRIPE_SECRET = "whsec_for_tests"
DEFINITIONS = """
[shop]
provider = "standard"
secret_file = "standard"
rules = [
  { when = { "/type" = "short" }, start = "fleeting" },
  { when = { "/type" = "consumed" }, event = "consumed", key = "/type" },
  { when = { "/type" = "kept" }, event = "kept", key = "/type", content = "/amount" },
  { when = { "/type" = "missing" }, start = "missing" },
  { start = "checkout", inputs = { customer = "/customer", order = "/order", count = "/count" } },
]

[hub]
provider = "github"
secret_file = "github"
rules = [{ when = { "/action" = ["opened", "reopened"] }, start = "anything", inputs = { data = "" } }]

[payments]
provider = "stripe"
secret_file = "stripe"

[[payments.rules]]
when = { "/type" = "invoice.paid", "/livemode" = true }
event = "paid"
key = "/data/lines/0/a~1b"
content = "/data/amount"
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """The definitions, with their secrets."""
    (tmp_path / "standard").write_text(f"{STANDARD_SECRET}\r\n{OLD_SECRET}\r\n")
    (tmp_path / "github").write_text(f"{GITHUB_SECRET}\n")
    (tmp_path / "stripe").write_text(STRIPE_SECRET)
    (tmp_path / "webhooks.toml").write_text(DEFINITIONS)
    return tmp_path / "webhooks.toml"


@pytest.fixture
def api(shop: ServerProcess, file: Path) -> Iterator[httpx.Client]:
    """A client of an API with these webhooks."""
    with serving(shop.address, file) as client:
        yield client


def standard(id: str, payload: Any, secret: str = STANDARD_SECRET, age: float = 0) -> dict[str, Any]:
    """Returns the arguments of a request that the library of Standard Webhooks has signed."""
    body, seconds = json.dumps(payload, ensure_ascii=False), int(time.time() - age)
    signature = standardwebhooks.Webhook(secret).sign(id, datetime.fromtimestamp(seconds, UTC), body)
    headers = {"webhook-id": id, "webhook-timestamp": str(seconds), "webhook-signature": f"v1a,AAAA {signature}"}
    return {"url": "/webhooks/shop", "content": body, "headers": headers}


def from_stripe(id: str, key: str, amount: float, age: float = 0, **fields: Any) -> dict[str, Any]:
    """Returns the arguments of a request that Stripe's library has signed, and accepts if it is recent."""
    data = {"lines": [{"a/b": key}], "amount": amount}
    body = json.dumps({"id": id, "type": "invoice.paid", "livemode": True, "data": data} | fields, indent=2)
    seconds = int(time.time() - age)
    signature = stripe.WebhookSignature._compute_signature(f"{seconds}.{body}", STRIPE_SECRET)
    header = f"t={seconds},v1={'0' * 64},v1={signature},v0={'1' * 64}"
    assert age or stripe.WebhookSignature.verify_header(body, header, STRIPE_SECRET, 300)
    return {"url": "/webhooks/payments", "content": body, "headers": {"Stripe-Signature": header}}


def from_github(api: httpx.Client, body: bytes, headers: dict[str, str] | None = None) -> httpx.Response:
    """Sends a delivery as GitHub does."""
    signature = "sha256=" + hmac.new(GITHUB_SECRET.encode(), body, "sha256").hexdigest()
    return api.post("/webhooks/hub", content=body, headers={"X-Hub-Signature-256": signature, **(headers or {})})


def runs_of(api: httpx.Client, customer: str) -> list[str]:
    """Returns the ids of a customer's runs."""
    return [each["run"] for each in ok(api.get("/workflows/checkout/runs", params={"var.customer": customer}))["runs"]]


def test_the_example_of_github_is_accepted() -> None:
    """The values are those of its page "Validating webhook deliveries"."""
    headers = {"x-hub-signature-256": "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"}
    PROVIDERS["github"].verify(headers, b"Hello, World!", [GITHUB_SECRET.encode()], 0)
    with pytest.raises(SignatureError):
        PROVIDERS["github"].verify(headers, b"Hello, World?", [GITHUB_SECRET.encode()], 0)


def test_a_delivery_starts_one_run(api: httpx.Client) -> None:
    """A retry has a new time, and may have another secret. Unknown fields are dropped, missing inputs get defaults."""
    payload = {"customer": "Zoë hook", "order": {**ORDER, "added_later": 2**70}}
    first = ok(api.post(**standard("msg_1", payload, age=100)))
    assert first["outcome"] == "started"
    assert ok(api.post(**standard("msg_1", payload, OLD_SECRET))) == first | {"outcome": "duplicate"}
    assert runs_of(api, "Zoë hook") == [first["run"]]
    assert ok(api.post(**standard("msg_2", payload)))["outcome"] == "started"
    assert "lacks order" in problem(api.post(**standard("msg_3", {"customer": "ann"})), 422)


def test_altered_and_old_deliveries_are_refused(api: httpx.Client) -> None:
    """Each signed part is changed in turn."""
    payload = {"customer": "forged", "order": ORDER}
    valid, paid = standard("msg_4", payload), from_stripe("evt_0", "forged", 1)
    changes = [
        {"webhook-id": "msg_5"},
        {"webhook-timestamp": str(int(valid["headers"]["webhook-timestamp"]) + 1)},
        {"webhook-signature": "v1,"},
        {"webhook-signature": "v1,é".encode()},
    ]
    requests = [
        *(valid | {"headers": valid["headers"] | change} for change in changes),
        valid | {"content": valid["content"] + " "},
        valid | {"headers": {}},
        standard("msg_4", payload, "whsec_b3RoZXI="),
        standard("msg_4", payload, age=900),
        standard("msg_4", payload, age=-900),
        from_stripe("evt_0", "forged", 1, age=900),
        paid | {"content": paid["content"].replace("evt_0", "evt_9")},
        paid | {"headers": {"Stripe-Signature": paid["headers"]["Stripe-Signature"].replace("v1", "v0")}},
        paid | {"headers": {"Stripe-Signature": paid["headers"]["Stripe-Signature"].replace("t=", "t=0")}},
        {"url": "/webhooks/hub", "content": "{}", "headers": {"X-Hub-Signature-256": "sha256="}},
    ]
    for request in requests:
        problem(api.post(**request), 401)
    assert runs_of(api, "forged") == []
    problem(api.post(**valid | {"url": "/webhooks/other"}), 404)


def test_github_is_identified_by_its_body(api: httpx.Client) -> None:
    """A replay with another delivery id or event name, which are not signed, has no effect."""
    text = '{"action":"opened","title":"1+1 = 2 & 100%"}'
    first = ok(from_github(api, urlencode({"payload": text}).encode(), {"X-GitHub-Delivery": "1"}))
    assert ok(api.get(f"/runs/{first['run']}?wait=50"))["result"] == json.loads(text)
    replay = from_github(api, text.encode(), {"X-GitHub-Delivery": "2", "X-GitHub-Event": "push"})
    assert ok(replay) == first | {"outcome": "duplicate"}
    assert ok(from_github(api, b'{"action":"reopened"}', {"X-GitHub-Delivery": "1"}))["outcome"] == "started"
    for ignored in (b'{"action":"closed"}', b'{"zen":"Keep it simple.","hook_id":1,"action":"opened"}'):
        assert ok(from_github(api, ignored)) == {"outcome": "ignored"}


def test_stripe_sends_a_correlated_event(api: httpx.Client) -> None:
    """It may arrive before the run. Each delivery is one event of its key (05/E-87)."""
    assert ok(api.post(**from_stripe("evt_1", "in_1", 5, livemode=1))) == {"outcome": "ignored"}
    deliveries = (("a", 7), ("a", 7), ("b", 7), ("d", 8), ("a", 7), ("a", 9))
    outcomes = [ok(api.post(**from_stripe(id, "in_1", amount))) for id, amount in deliveries]
    assert [each["outcome"] for each in outcomes] == ["sent", "duplicate", "sent", "sent", "duplicate", "duplicate"]
    assert ok(api.post("/workflows/invoice/runs?wait=50", json={"reference": "in_1"}), 201)["result"] == 7
    assert "/data/lines/0/a~1b" in problem(api.post(**from_stripe("c", "in_2", 7, data={})), 422)


def test_a_second_event_is_not_lost_silently(api: httpx.Client) -> None:
    """No Python workflow waits for this event, so its key takes one only. A provider reads only the status."""
    outcomes = [ok(api.post(**standard("a", {"type": "kept", "amount": amount}))) for amount in (7, 7, 9)]
    assert [each["outcome"] for each in outcomes] == ["sent", "duplicate", "duplicate"]
    assert "takes only one event" in problem(api.post(**standard("b", {"type": "kept", "amount": 8})), 409)
    assert "other content" in problem(api.post("/events/kept", json={"key": "kept", "content": 9}), 409)


@pytest.mark.parametrize(
    ("kind", "reason"), [("short", "deleted after 60 s"), ("consumed", "deleted after 0 s"), ("missing", "missing")]
)
def test_a_delivery_that_cannot_be_executed_once_is_postponed(api: httpx.Client, kind: str, reason: str) -> None:
    """The sender repeats it, until an operator has removed the cause."""
    assert reason in problem(api.post(**standard(kind, {"type": kind})), 503)


def test_once_with_several_processes_and_a_crash(file: Path, tmp_path: Path) -> None:
    """The server's own web process and another one get each delivery at the same time, before and after a kill."""
    server = ServerProcess(tmp_path / "data", "--shards", "2", "--inbound-webhooks", str(file))
    requests = [standard(f"msg_{number}", {"customer": "once", "order": ORDER}) for number in range(4)]
    requests += [from_stripe(f"evt_{number}", f"in_{number}", 1) for number in range(4)]

    def deliver(number: int) -> Counter[str]:
        url = eventually(lambda: re.findall(r"The dashboard is at (\S+)", server.log())[number:], "it listens")[0]
        with client_of(url) as own, serving(server.address, file) as other, ThreadPoolExecutor(16) as pool:
            sent = [pool.submit(api.post, **request) for request in requests for api in (own, other) * 2]
            outcomes = Counter(ok(each.result())["outcome"] for each in sent)
            assert len(runs_of(own, "once")) == 4
            return outcomes

    try:
        server.start()
        with config_of(server) as config:
            deploy(checkout, invoice, config=config)
        assert deliver(0) == {"started": 4, "sent": 4, "duplicate": 24}
        server.kill()
        server.start()
        assert deliver(1) == {"duplicate": 32}
    finally:
        server.kill()


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ('"stripe"\nsecret', '"paypal"\nsecret', "webhook payments: provider must be one of"),
        ("\ncontent =", "\ncontents =", "rule 1: there is no key contents"),
        ('"/data/amount"', '"data.amount"', "is not a JSON Pointer"),
        ('file = "stripe"', 'file = "github"', "hub and payments have the same secret"),
        ('file = "stripe"', 'file = "none"', "none cannot be read"),
        ('file = "stripe"', 'env = "LH_TEST_NOT_SET"', "LH_TEST_NOT_SET has no secret"),
        ('file = "standard"', 'file = "github"', "whsec_ and base64"),
        ("[hub]", "[hub", "is not TOML"),
    ],
)
def test_mistakes_in_the_file_are_named(file: Path, old: str, new: str, reason: str) -> None:
    """No message has a secret."""
    file.write_text(DEFINITIONS.replace(old, new))
    with pytest.raises(ValueError, match=reason) as raised:
        load_webhooks(file)
    assert GITHUB_SECRET not in str(raised.value)


def test_a_server_does_not_start_with_a_wrong_file(tmp_path: Path) -> None:
    """Otherwise the mistake would show only with the first delivery."""
    server = ServerProcess(tmp_path / "data", "--inbound-webhooks", str(tmp_path / "none.toml"))
    done = subprocess.run(server.command(), capture_output=True, text=True, timeout=60)
    assert done.returncode
    assert "none.toml cannot be read" in done.stderr


def test_the_example_of_the_manual_is_valid(repository: Path, tmp_path: Path) -> None:
    """Both of its rules are read."""
    (example,) = (
        each for each in blocks((repository / "docs/connect/http-api.md").read_text("utf-8")) if each.language == "toml"
    )
    (tmp_path / "webhooks.toml").write_text(example.text)
    (tmp_path / "stripe-secret.txt").write_text(STRIPE_SECRET)
    assert len(load_webhooks(tmp_path / "webhooks.toml")["payments"].rules) == 2
