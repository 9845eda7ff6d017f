"""The exceptions of real libraries match by their real class, and keep what programs read of them (03/E-2220)."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from littlehorse.worker.calling.exception_details import describe
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.modules import main_with, module_of

STEP = "@task\nasync def step() -> None: pass\n"


def caught(source: str, clause: str, expression: str, folder: Path) -> Any:
    """Returns what a workflow reads from the exception of `fail`, one step after it has caught it."""
    body = f"try:\n    await fail()\nexcept {clause} as error:\n    await step()\n    return {expression}"
    return simulate(module_of(source + STEP + main_with(body), folder).main, mode=Mode.RELOADED)


MODELS = """
class Missing(Exception): pass
def model(name):
    error = type("DoesNotExist", (Missing,), {"__module__": __name__, "__qualname__": f"{name}.DoesNotExist"})
    return type(name, (), {"DoesNotExist": error, "__module__": __name__})
Customer, Coupon = model("Customer"), model("Coupon")
@task
async def fail() -> None: raise Coupon.DoesNotExist("no coupon")
"""


def test_classes_of_the_same_name_differ(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Django makes the exceptions of each model in this way."""
    body = """
    try:
        await fail()
    except Customer.DoesNotExist:
        return "customer"
    except Coupon.DoesNotExist:
        return "coupon"
    """
    module = module_of(MODELS + main_with(body), tmp_path)
    monkeypatch.setitem(sys.modules, "flows", module)
    assert simulate(module.main) == "coupon"


@pytest.mark.parametrize(
    ("field", "given", "message"),
    [
        ("EmailStr", "'nobody'", "value is not a valid email address"),
        ("Annotated[int, AfterValidator(lambda number: int('x'))]", "1", "Value error, invalid literal"),
        ("int", "'x' * 100_000", "Input should be a valid integer"),
    ],
)
def test_a_validation_error_is_caught(field: str, given: str, message: str, tmp_path: Path) -> None:
    source = f"""
from typing import Annotated
from pydantic import AfterValidator, EmailStr, ValidationError
class Form(BaseModel):
    answer: {field}
@task
async def fail() -> None: Form(answer={given})
"""
    place, text = caught(source, "ValidationError", "[error.errors()[0]['loc'], error.errors()[0]['msg']]", tmp_path)
    assert place == ("answer",)
    assert text.startswith(message)


def test_the_messages_of_django(tmp_path: Path) -> None:
    source = """
from django.core.exceptions import ValidationError
@task
async def fail() -> None: raise ValidationError({"age": [ValidationError("%(age)s is too low", params={"age": 3})]})
"""
    read = caught(source, "ValidationError", "[error.messages, error.message_dict]", tmp_path)
    assert read == [["3 is too low"], {"age": ["3 is too low"]}]


def test_a_declined_card_of_stripe(tmp_path: Path) -> None:
    source = """
import stripe
@task
async def fail() -> None:
    body = {"error": {"type": "card_error", "message": "Your card was declined.", "decline_code": "lost_card"}}
    raise stripe.CardError("Your card was declined.", None, "card_declined", http_status=402, json_body=body)
"""
    read = caught(source, "stripe.CardError", "[error.user_message, error.code, error.error.decline_code]", tmp_path)
    assert read == ["Your card was declined.", "card_declined", "lost_card"]


RESPONSE = """
import httpx
def failure() -> Exception:
    request = httpx.Request("POST", "https://ada:pw-1@bank.example/pay", headers={"Authorization": "Bearer pw-2"}, content="pw-3")
    headers = {"Retry-After": "7", "Set-Cookie": "id=pw-4"}
    response = httpx.Response(429, json={"error": "slow down"}, headers=headers, request=request)
    return httpx.HTTPStatusError("refused", request=request, response=response)
@task
async def fail() -> None: raise failure()
"""  # noqa: E501


def test_the_response_in_an_error_of_httpx(tmp_path: Path) -> None:
    parts = "[(got := error.response).status_code, got.text, got.json(), got.headers['Retry-After']]"
    status, text, data, delay = caught(RESPONSE, "httpx.HTTPStatusError", parts, tmp_path)
    assert (status, json.loads(text), data, delay) == (429, data, {"error": "slow down"}, "7")


def test_the_credentials_of_a_request_stay_in_the_task(tmp_path: Path) -> None:
    described = describe(module_of(RESPONSE, tmp_path).failure())
    assert b"slow down" in described
    assert b"pw-" not in described


def test_the_url_in_an_error_of_httpx(tmp_path: Path) -> None:
    source = """
import httpx
@task
async def fail() -> None:
    request = httpx.Request("GET", "https://ada:pw-1@bank.example:8443/pay/a%20b?key=pw-2")
    httpx.Response(404, request=request).raise_for_status()
"""
    parts = "[(url := error.request.url).path, url.host, url.port, url.scheme, str(url), error.response.url.path]"
    read = caught(source, "httpx.HTTPStatusError", parts, tmp_path)
    assert read == ["/pay/a b", "bank.example", 8443, "https", "https://bank.example:8443/pay/a%20b", "/pay/a b"]
    assert caught(source, "Exception", "error.request.url", tmp_path) == read[4]
    with pytest.raises(Failed, match=r"url\.params has not come with the exception"):
        caught(source, "httpx.HTTPStatusError", "error.request.url.params", tmp_path)


INVALID = """
class Form(BaseModel):
    answer: int
@task
async def fail() -> None: Form(answer="x")
"""


def test_a_validation_error_whose_class_the_workflow_does_not_name(tmp_path: Path) -> None:
    assert caught(INVALID, "Exception", "[error.errors()[0]['loc'], error.error_count()]", tmp_path) == [("answer",), 1]
    body = "[error] = await asyncio.gather(fail(), return_exceptions=True)\nawait step()\nreturn error.errors()"
    [found] = simulate(module_of(INVALID + STEP + main_with(body), tmp_path).main, mode=Mode.RELOADED)
    assert (found["type"], found["input"]) == ("int_parsing", "x")


def test_the_method_of_another_unnamed_class_advises_naming_it(tmp_path: Path) -> None:
    source = """
class Refused(Exception):
    def reasons(self): return ["late"]
@task
async def fail() -> None: raise Refused
"""
    with pytest.raises(Failed, match=r"Refused\.reasons has not come with the exception: name the class .*Refused in"):
        caught(source, "Exception", "error.reasons()", tmp_path)
    assert caught(source, "Refused", "error.reasons()", tmp_path) == ["late"]
