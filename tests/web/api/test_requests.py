"""Hostile and damaged requests are refused with their cause, and start nothing."""

import gzip

import httpx
import pytest

from tests.web.api.conftest import ok, problem

START, JSON = "/workflows/anything/runs", {"Content-Type": "application/json"}
MANY = b",".join(b'"%d":0' % number for number in range(90_000))
BODIES = {
    "deep": (b'{"data":' + b"[" * 400_000 + b"]" * 400_000 + b"}", 400, "nested"),
    "just too deep": (b'{"data":' * 65 + b"1" + b"}" * 65, 400, "nested more than 64"),
    "large": (b" " * (3 * 2**20 + 1), 413, "3 MiB. Upload a larger file"),
    "name twice among many": (b'{"data":{' + MANY + b',"89999":1}}', 400, "'89999' twice"),
    "NaN": (b'{"data":{"a":NaN}}', 400, "no NaN"),
    "infinite": (b'{"data":{"a":1e999}}', 400, "too large"),
    "long number": (b'{"data":{"a":' + b"1" * 500_000 + b"}}", 400, "digits"),
    "65 bits": (b'{"data":{"a":9223372036854775808}}', 422, "64 bits"),
    "surrogate": (b'{"data":{"a":"\\ud800"}}', 422, "surrogate"),
    "surrogate in a name": (b'{"\\ud800":1}', 422, "has no field"),
    "Latin-1": ('{"data":{"a":"é"}}'.encode("latin-1"), 400, "not UTF-8"),
    "UTF-16": ('{"data":{}}'.encode("utf-16"), 400, "UTF-16"),
    "quotes removed by a shell": (b"{data:{}}", 400, "shell"),
    "no object": (b"[]", 422, "The body must be an object"),
    "empty": (b"", 422, "The body lacks data"),
}


@pytest.mark.parametrize("case", BODIES)
def test_bad_bodies_are_refused(api: httpx.Client, case: str) -> None:
    """With a cost that grew faster than their size, some would exceed the time limit of a test."""
    body, status, reason = BODIES[case]
    assert reason in problem(api.post(START, content=body, headers=JSON), status)


def test_large_deep_and_marked_bodies_are_read(api: httpx.Client) -> None:
    """Just within the limits, and with the byte-order mark of Windows."""
    for body in (b'{"data":{' + MANY + b"}}", b'{"data":' * 64 + b"1" + b"}" * 64, b'\xef\xbb\xbf{"data":{}}\r\n'):
        ok(api.post(START, content=body, headers=JSON), 201)


def test_a_union_that_contains_itself_is_read_once(api: httpx.Client) -> None:
    """The error is at the deepest level."""
    method: object = {"kind": "card", "number": 4}
    for _ in range(60):
        method = {"kind": "transfer", "fallback": method}
    assert "fallback.number must be text" in problem(api.post("/workflows/pay/runs", json={"method": method}), 422)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Origin": "https://evil.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": "http://127.0.0.1:1"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Sec-Fetch-Site": "same-site"}, 403),
        ({"Host": "rebound.example"}, 421),
    ],
)
def test_other_sites_cannot_use_a_browser(api: httpx.Client, headers: dict[str, str], status: int) -> None:
    """A start without inputs needs no body, so a plain form could send it."""
    for method, path in (("POST", "/workflows/parcel/runs"), ("GET", "/openapi.json")):
        response = api.request(method, path, headers=headers)
        problem(response, status)
        assert "access-control-allow-origin" not in response.headers


@pytest.mark.parametrize("path", [START, "/webhooks/shop"])
def test_a_compressed_body_is_named_as_the_cause(api: httpx.Client, path: str) -> None:
    """It would look like UTF-16, or like a wrong signature."""
    response = api.post(path, content=gzip.compress(b'{"data":{}}'), headers=JSON | {"Content-Encoding": "gzip"})
    assert "Content-Encoding" in problem(response, 415)
    assert response.headers["accept-encoding"] == "identity"


def test_only_json_is_read(api: httpx.Client) -> None:
    """Forms and plain text are what other sites can send. The dashboard's own pages may call the API."""
    assert "Content-Type" in problem(
        api.post(START, content='{"data":{}}', headers={"Content-Type": "text/plain"}), 415
    )
    own = {"Origin": f"http://{api.base_url.netloc.decode()}", "Sec-Fetch-Site": "same-origin"}
    ok(api.post(START, json={"data": {}}, headers=own), 201)


def test_head_is_answered_like_get(api: httpx.Client) -> None:
    """The run waits, so a stream of its events would keep the connection from answering the next request."""
    run = ok(api.post("/workflows/invoice/runs", json={"reference": "never paid"}), 201)["run"]
    assert api.head(f"/runs/{run}/follow").headers["content-type"] == "text/event-stream"
    for path in ("/openapi.json", f"/runs/{run}", "/runs/none", "/user-tasks?limit=0", f"/runs/{run}/cancel"):
        head, get = api.head(path), api.get(path)
        assert (head.status_code, head.headers["content-length"]) == (get.status_code, str(len(get.content)))


@pytest.mark.parametrize("name", ["Authorization", "Tenant-Id", "Origin", "Content-Type"])
def test_a_repeated_header_is_refused(api: httpx.Client, name: str) -> None:
    """A proxy may add its own after that of the client."""
    assert name in problem(api.get("/user-tasks", headers=[(name, "default"), (name.upper(), "other")]), 400)


def test_a_body_has_one_length(api: httpx.Client) -> None:
    """With two, the end of the body could be a further request that a proxy has not seen."""
    response = api.post(START, content=b"{}", headers=JSON | {"Content-Length": "2", "Transfer-Encoding": "chunked"})
    assert "Transfer-Encoding" in problem(response, 400)
    assert response.headers["connection"] == "close"


@pytest.mark.parametrize(
    ("address", "status"),
    [
        ("/person", 409),
        ("/person?name=anonymous", 404),
        (f"/person?name={'a' * 320}", 200),
        (f"/person?name={'a' * 321}", 400),
        ("/cases?bookmark=AA==", 400),
    ],
    ids=["no-caller", "no-person", "longest-name", "long-name", "padded-bookmark"],
)
def test_people_answer_400_only_to_what_the_document_forbids(api: httpx.Client, address: str, status: int) -> None:
    """This server does not know who is calling."""
    assert api.get(address).status_code == status
