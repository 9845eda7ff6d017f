"""Values of every kind, each with a question that its copy must answer as the original does, or refuse.

The test copies this file into a package of its own, as the code of an application.
"""

import dataclasses
import threading
from collections import OrderedDict
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import attrs
import httpx
import requests
import stripe
import vendor  # type: ignore[import-not-found]
from pydantic import BaseModel, SecretStr

from littlehorse.durable import register_type, task

CREDENTIAL = "planted-credential-4242"
"""Is only inside the objects of libraries, and must be stored nowhere."""

SECRET = "planted-secret-2424"
"""Is passed on purpose, and must be shown to no client."""


@task
def serve() -> None:
    """Makes this package the program's own, wherever it is installed."""


class Customer:
    def __init__(self, name: str) -> None:
        self.name = name


class Email(str):
    def domain(self) -> str:
        return self.partition("@")[2]


class Folded(dict[str, int]):
    def __getitem__(self, key: str) -> int:
        return super().__getitem__(key.lower())


class Ranking(OrderedDict[str, int]):
    def first(self) -> str:
        return next(iter(self))


@dataclasses.dataclass
class Line:
    price: Decimal


@attrs.define
class Parcel:
    grams: int


class Login(BaseModel):
    password: SecretStr


register_type(vendor.Identifier, str, vendor.Identifier)


class Sample(NamedTuple):
    value: object
    ask: Callable[[Any], object]
    must_arrive: bool = True


def _response() -> httpx.Response:
    request = httpx.Request("GET", f"https://shop.test/{CREDENTIAL}", headers={"Authorization": CREDENTIAL})
    return httpx.Response(200, headers={"X-Author": "ada", "Set-Cookie": f"id={CREDENTIAL}"}, request=request)


_INTENT = stripe.PaymentIntent.construct_from({"id": "pi_1", "object": "payment_intent", "amount": 5}, CREDENTIAL)
_REQUEST = requests.Request("POST", "https://shop.test/", data={"password": CREDENTIAL})

SAMPLES = {
    "decimal": Sample(Decimal("1.10"), repr),
    "time": Sample(datetime(2027, 7, 1, tzinfo=ZoneInfo("Europe/Berlin")), repr),
    "path": Sample(Path("invoice.pdf"), lambda path: path.suffix),
    "containers": Sample({7: (1, {2})}, repr),
    "dataclass": Sample(Line(Decimal(2)), lambda line: line.price),
    "attrs": Sample(Parcel(5), lambda parcel: parcel.grams),
    "plain class": Sample(Customer("ada"), lambda customer: getattr(customer, "name", "")),
    "own text": Sample(Email("ada@shop.test"), lambda email: email.domain()),
    "own dict": Sample(Folded(a=1), lambda folded: folded["A"]),
    "own ordered dict": Sample(Ranking(b=1, a=2), lambda ranking: ranking.first()),
    "registered": Sample(vendor.Identifier("7"), lambda identifier: identifier.text),
    "secret": Sample(Login(password=SecretStr(SECRET)), lambda login: login.password.get_secret_value()),
    "stripe": Sample(_INTENT, lambda intent: intent.amount),
    "httpx headers": Sample(httpx.Headers({"Retry-After": "9"}), lambda headers: headers.get("RETRY-AFTER")),
    "requests headers": Sample(requests.structures.CaseInsensitiveDict(Age="9"), lambda headers: headers.get("AGE")),
    "header": Sample(_response(), lambda response: response.headers.get("x-author")),
    "cookie": Sample(_response(), lambda response: response.headers.get("set-cookie"), must_arrive=False),
    "url": Sample(_response(), lambda response: response.url.path, must_arrive=False),
    "private credential": Sample(httpx.BasicAuth("a", CREDENTIAL), lambda auth: hasattr(auth, "auth_flow"), False),
    "public credential": Sample(requests.auth.HTTPBasicAuth("a", CREDENTIAL), lambda auth: auth.password, False),
    "request": Sample(_REQUEST, lambda request: request.data, must_arrive=False),
    "prepared request": Sample(_REQUEST.prepare(), lambda request: "password" in request.body, must_arrive=False),
    "library object": Sample(vendor.Account(CREDENTIAL), lambda account: getattr(account, "is_blocked", False), False),
    "library dict, present key": Sample(vendor.Folded(a=1), lambda folded: folded.get("a")),
    "library dict, other key": Sample(vendor.Folded(a=1), lambda folded: folded.get("A"), must_arrive=False),
    "library text": Sample(vendor.Html("<b>"), lambda html: html.upper()),
    "library operator": Sample(vendor.Html("<b>"), lambda html: html + "<", must_arrive=False),
    "lock": Sample(threading.Lock(), lambda lock: lock.locked(), must_arrive=False),
}
